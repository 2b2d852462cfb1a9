"""A request with an invalid token counts as anonymous."""

import sys

import requests
from caveau.tests.support.peers import caveau_server

RECORD_BUDGETS = """
import runpy, sys
from caveau.server.http.body_budget import BodyBudget

def record(budget, *arguments, path=sys.argv.pop(1), hold=BodyBudget.hold, **options):
    with open(path, "a") as file:
        print(id(budget), file=file)
    return hold(budget, *arguments, **options)

BodyBudget.hold = record
runpy.run_module("caveau", run_name="__main__")
"""


def test_an_invalid_token_does_not_use_the_memory_of_users(tmp_path):
    with caveau_server(program=[sys.executable, "-c", RECORD_BUDGETS, str(tmp_path / "budgets")]) as server:
        body = b"otp=a&encoded_token=AA&" + b"\1" * 60_000 + b"=1"  # a warning repeats the name, with long escapes
        for path, token in (("tools/random", server.token), ("decode-token", ""), ("decode-token", "invalid")):
            headers = {"X-Vault-Token": token, "Content-Type": "application/x-www-form-urlencoded"}
            assert requests.post(f"{server.address}/v1/sys/{path}", body, headers=headers, timeout=120).ok
    user, anonymous, invalid = (tmp_path / "budgets").read_text().split()
    assert user != anonymous
    assert invalid == anonymous

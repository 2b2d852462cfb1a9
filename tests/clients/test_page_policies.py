"""The policy editor of the web UI."""

from dataclasses import replace

import pytest
from caveau.tests.support.api import Api

from .conftest import log_in

pytestmark = pytest.mark.slow


def _deny(path: str) -> str:
    return f'path "{path}" {{ capabilities = ["deny"] }}'


@pytest.mark.parametrize(
    ("path", "advice"), [("secret/config/*", "secret/data/config/*"), ("secret/data/*/pin", "Use +")]
)
def test_the_editor_asks_before_it_saves_a_denial_that_cannot_match(page, accessible, client, name, path, advice):
    page.run("location.hash = arguments[0]", f"#/policies/{name}")
    page.fill("Rules", _deny(path))
    page.click("Save")
    page.wait_for_text("Save a rule that denies nothing?")
    assert advice in page.run("return document.querySelector('dialog').innerText")
    accessible()
    page.click("Keep editing")
    assert name not in client.sys.list_acl_policies()["data"]["keys"]
    page.click("Save")
    page.click("Save anyway")
    page.wait_for_text("All changes saved.")
    assert client.sys.read_acl_policy(name)["data"]["policy"] == _deny(path)


def test_an_effective_denial_is_saved_without_a_question_or_warning(page, client, name):
    client.sys.create_or_update_acl_policy(name, _deny("secret/data/old"))
    page.run("location.hash = arguments[0]", f"#/policies/{name}")
    page.fill("Rules", _deny("secret/data/+/bank/*"))
    page.wait_for_text("Unsaved changes.")
    page.click("Save")
    page.wait_for_text("All changes saved.")
    assert page.warnings == ""


@pytest.mark.parametrize(
    "restriction",
    [
        'capabilities = ["deny"]',
        'capabilities = ["update"] control_group { factor "f" { identity { group_names = ["g"] } } }',
    ],
    ids=["denied", "held"],
)
def test_a_policy_is_saved_although_its_description_is_restricted(chromium, page_server, client, name, restriction):
    rules = f'path "sys/policies/acl/*" {{ policy = "write" }} path "sys/internal/acl/describe" {{ {restriction} }}'
    client.sys.create_or_update_acl_policy(f"{name}-author", rules)
    token = Api(page_server).log_in(name, token_policies=f"{name}-author")["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.run("location.hash = arguments[0]", f"#/policies/{name}")
    chromium.fill("Rules", _deny("secret/data/a"))
    chromium.click("Save")
    chromium.wait_for_text("All changes saved.")
    assert client.sys.read_acl_policy(name)["data"]["policy"] == _deny("secret/data/a")

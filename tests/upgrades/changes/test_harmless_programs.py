"""Harmless programs that have worked on release 0.8.0, and that a later change came close to breaking."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import requests
from caveau.tests.helm.rendered import CHART
from caveau.tests.support.peers import CAVEAU, free_port
from caveau.tests.support.tools import require
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.heavy]


@pytest.fixture
def package():
    """The directory with the source of the release."""
    return CHART.parents[1]


def test_a_suite_imports_its_totp_key_for_each_test(api):
    api.write("sys/mounts/totp", {"type": "totp"})
    for _ in range(2):
        api.write("totp/keys/ann", {"key": "JBSWY3DPEHPK3PXP", "period": 10**9})
        assert api.write("totp/code/ann", api.read("totp/code/ann")).data["valid"]
        api.require("DELETE", "totp/keys/ann")


def test_a_role_allows_an_unusual_name_explicitly(api):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    names = [".NET client", "ann@example.com@REALM"]
    role = {"key_type": "ec", "ttl": "1h", "enforce_hostnames": False}
    api.write("pki/roles/listed", role | {"allowed_domains": names, "allow_bare_domains": True})
    api.write("pki/roles/all", role | {"allowed_domains": "*", "allow_glob_domains": True})
    for path in ("pki/issue/listed", "pki/issue/all"):
        for name in names:
            api.write(path, {"common_name": name, "exclude_cn_from_sans": True})
        assert api.call("POST", path, {"common_name": ".other"}).ok == path.endswith("all")


def test_nobody_reads_the_output_of_a_dev_server():
    address = f"127.0.0.1:{free_port()}"
    flags = ["-dev", "-dev-root-token-id=root", "-dev-no-store-token", f"-dev-listen-address={address}"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*CAVEAU, "server", *flags], **pipes) as server, requests.Session() as session:
        session.headers["X-Vault-Token"] = "root"
        url = f"http://{address}/v1/cubbyhole//{'a' * 200}"  # Vault rejects the second slash.
        try:
            until(lambda: session.post(url, json={"a": "b"}, timeout=10).ok, ignoring=requests.ConnectionError)
            assert all(session.get(url, timeout=10).ok for _ in range(300))
        finally:
            server.kill()


PLUGIN_WITH_A_HELPER = """
from typing import Annotated
from caveau.framework import Field, Params
from caveau.server.access.policy.parameters import violation

class Setting(Params):
    value: Annotated[str, Field("A number.")] = ""

    def parse_value(self):
        return int(self.value)

rule = type("Rule", (), {"required": (), "denied": {}, "allowed": {"value": ("1",)}})
assert not violation(rule, {"value": "1"}, Setting) and violation(rule, {"value": "2"}, Setting)
"""


def test_the_parameters_of_a_plugin_have_their_own_helper(tmp_path):
    subprocess.run([sys.executable, "-c", PLUGIN_WITH_A_HELPER], cwd=tmp_path, check=True)


DATABASE_WITH_A_HELPER = """
import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock
from caveau.engines.database.sdk import DatabaseServer
from caveau.engines.database.static_roles import StaticRoleRoutes

class Shop(DatabaseServer):
    def __init__(self): ...
    verify = exists = can_log_in = create = extend = drop = set_credential = close = AsyncMock()

    async def is_root_user(self, username):
        return False

engine = Mock(connect=AsyncMock(return_value=(Mock(self_managed=False, details={}), Shop())))
role = SimpleNamespace(db_name="shop", username="web", password="", credential_type="password")
asyncio.run(StaticRoleRoutes.connect_for_role(engine, "web", role))
"""


def test_a_database_plugin_has_its_own_helper(tmp_path):
    subprocess.run([sys.executable, "-c", DATABASE_WITH_A_HELPER], cwd=tmp_path, check=True)


STRICT_NODE_SUITE = """
import { test } from "node:test";
import { caveau } from "%s";

console.warn = (message) => { throw new Error(message); };
test("a path that Vault rejects", () => caveau.request("POST", "cubbyhole//a", { a: "b" }));
test("a mocked service", (t) => t.mock.method(globalThis, "fetch", async () => Response.json({ id: 1 })));
"""


@pytest.mark.peer
def test_a_node_suite_mocks_fetch_and_forbids_warnings(package, tmp_path):
    require("node")
    (tmp_path / "it.test.mjs").write_text(STRICT_NODE_SUITE % (package / "testing/node/index.js"))
    variables = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    subprocess.run(["node", "--test"], cwd=tmp_path, env=variables, check=True)

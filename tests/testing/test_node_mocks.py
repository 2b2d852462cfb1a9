"""The Node fixture in a suite that replaces global functions."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from caveau import testing
from caveau.tests.support.tools import require

STRICT_NODE_SUITE = """
import { test } from "node:test";
import { caveau } from "%s";

console.warn = (message) => { throw new Error(message); };
test("a path that Vault rejects", () => caveau.request("POST", "cubbyhole//a", { a: "b" }));
test("a mocked service", (t) => t.mock.method(globalThis, "fetch", async () => Response.json({ id: 1 })));
"""


@pytest.mark.peer
def test_a_node_suite_mocks_fetch_and_forbids_warnings(tmp_path):
    require("node")
    (tmp_path / "it.test.mjs").write_text(STRICT_NODE_SUITE % (Path(testing.__file__).with_name("node") / "index.mjs"))
    variables = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    subprocess.run(["node", "--test"], cwd=tmp_path, env=variables, check=True)

"""Runs the examples in docs/testing.md for languages other than Python, as a reader would."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import caveau
import pytest
from caveau.tests.docs.page import File, parse_steps
from caveau.version import RELEASE

pytestmark = pytest.mark.peer

PAGE = Path(caveau.__file__).parent / "docs" / "testing.md"


NODE = ["node", "--test", "shop.test.mjs"]
JAVA = ["java", "ShopTest.java"]
# Compiling Go's standard library takes a minute.
GO = pytest.param(["go", "test", "shop_test.go"], marks=pytest.mark.long)


@pytest.fixture
def example(tmp_path):
    """A function that runs an example from the page with the given seeded password, and returns its status and
    output.
    """
    shutil.copytree(PAGE.parent / "examples" / "testing", tmp_path, dirs_exist_ok=True)
    for step in parse_steps(PAGE.read_text()):
        if isinstance(step, File):
            (tmp_path / step.name).write_text(step.content)

    def run(command: list[str], password: str, path: str = f"{Path(sys.executable).parent}:") -> tuple[int, str]:
        if password:
            (tmp_path / "seed.yaml").write_text(f"secret/shop/db:\n  password: {password}\n")
        if command[0] == "node":
            package = PAGE.parents[1] / "testing" / "node"
            subprocess.run(["npm", "install", "--offline", "--save-dev", package], cwd=tmp_path, check=True)
            test = tmp_path / "shop.test.mjs"
            test.write_text(test.read_text().replace('password: "hunter2"', f'password: "{password}"'))
        result = subprocess.run(
            command, cwd=tmp_path, env=os.environ | {"PATH": path + os.environ["PATH"]}, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, timeout=300,
        )  # fmt: skip
        return result.returncode, result.stdout

    return run


@pytest.mark.slow
@pytest.mark.parametrize("command", [NODE, JAVA, GO], ids=["node", "java", "go"])
@pytest.mark.parametrize("password", ["hunter2", "another"])
def test_an_example_passes_only_with_the_right_secret(example, command, password):
    status, output = example(command, password)
    assert (status == 0) == (password == "hunter2"), output


@pytest.mark.slow
@pytest.mark.parametrize("command", [JAVA, GO], ids=["java", "go"])
def test_example_reports_a_missing_seed_file(example, command):
    status, output = example(command, "")
    assert status
    assert "seed.yaml: no such file" in output
    assert "The server did not start" in output


@pytest.mark.slow
@pytest.mark.parametrize("command", [NODE, JAVA, GO], ids=["node", "java", "go"])
def test_example_reports_a_missing_binary(example, command, monkeypatch):
    directories = os.environ["PATH"].split(":")
    monkeypatch.setenv(
        "PATH", ":".join(directory for directory in directories if not Path(directory, "caveau").exists())
    )
    status, output = example(command, "hunter2", path="")
    assert status
    assert "caveau" in output
    assert re.search("not in the PATH|Cannot run program|executable file not found", output)


NODE_TEST = """
import assert from "node:assert";
import { once } from "node:events";
import { test } from "node:test";
import { caveau } from "caveau-testing";

const read = (path) => caveau.request("GET", path);

test("faults end with their function, and add up", async () => {
  await caveau.seed({ "secret/a b": { x: 1 } });
  await caveau.failing({ path: "secret/*", times: 2 }, async () => {
    await assert.rejects(read("secret/data/a%20b"), /503/);
    await caveau.failing({ status: 418, path: "sys/*" }, () => assert.rejects(read("sys/mounts"), /418/));
    await read("sys/mounts");
    await assert.rejects(read("secret/data/a%20b"), /503/);
    await read("secret/data/a%20b");
  });
});
test("every test finds the server like new", async () => {
  assert.deepEqual(await caveau.requests(), []);
  await assert.rejects(read("secret/data/a%20b"), /404/);
  const { auth } = await caveau.request("POST", "auth/token/create", { ttl: "1h" });
  await caveau.advance(3601);
  for (const token of [auth.client_token, await caveau.expiredToken()]) {
    const answer = await fetch(`${caveau.address}/v1/auth/token/lookup-self`, { headers: { "X-Vault-Token": token } });
    assert.equal(answer.status, 403);
  }
  await caveau.seal();
  await assert.rejects(read("sys/mounts"), /503/);
});
test("it is open again", () => read("sys/mounts"));
test("a fault takes the path that seed takes, and is reported if no request triggers it", async () => {
  await caveau.seed({ "/secret/shop/db": { x: 1 } });
  await caveau.failing({ path: "/secret/shop/db" }, () => assert.rejects(read("secret/data/shop/db"), /503/));
  const warned = once(process, "warning");
  await caveau.failing({ path: "secret/shop/bd" }, () => read("secret/data/shop/db"));
  assert.match((await warned)[0].message, /no request triggered the fault for 'secret.shop.bd'/);
});
test("changes to the environment are kept", async () => {
  caveau.environment.VAULT_FORMAT = "json";
  caveau.environment = { ...caveau.environment, VAULT_TOKEN: "other" };
  await caveau.unseal();
  assert.deepEqual(caveau.environment, { VAULT_ADDR: caveau.address, VAULT_TOKEN: "other", VAULT_FORMAT: "json" });
});
"""


@pytest.mark.slow
def test_the_fixture_for_node(example, tmp_path):
    (tmp_path / "shop.test.mjs").write_text(NODE_TEST)
    status, output = example(NODE, "hunter2")
    assert status == 0, output


def test_scenarios_have_at_most_ten_lines():
    text = PAGE.read_text() + (PAGE.parent / "examples/testing/scenarios.test.mjs").read_text()
    scenarios = re.findall(r"^(?:def test_|test\().*\n(?: .*\n)+", text, re.M)
    assert len(scenarios) >= 12
    assert max(scenario.count("\n") for scenario in scenarios) <= 10


@pytest.mark.slow
def test_the_scenarios_for_node(example):
    status, output = example(["node", "--test", "--test-reporter=tap", "scenarios.test.mjs", "env.test.mjs"], "")
    assert (status, "# pass 13" in output) == (0, True), output


JEST_WITH_TLS = """
const { readFileSync } = require("node:fs");
const https = require("node:https");
process.env.CAVEAU_FLAGS = "-dev-tls";
const { caveau } = require("caveau-testing/jest-env");

jest.useFakeTimers({ doNotFake: ["nextTick"] });

test("a client trusts the CA", async () => {
  await caveau.seed({ "secret/a": { b: "c" } });
  const { VAULT_ADDR, VAULT_TOKEN, VAULT_CACERT } = process.env;
  const options = { ca: readFileSync(VAULT_CACERT), headers: { "X-Vault-Token": VAULT_TOKEN }, agent: false };
  const response = await new Promise((resolve) => https.get(`${VAULT_ADDR}/v1/secret/data/a`, options, resolve));
  expect(response.resume().statusCode).toBe(200);
  await caveau.failing({}, () => caveau.expiredToken().then(() => caveau.request("GET", "sys/mounts").catch(() => {})));
});
test("the server is reset", () => expect(caveau.request("GET", "secret/data/a")).rejects.toThrow("404"));
"""


def for_jest(module: str) -> str:
    """Replace the imports of an example for ``node --test``, as the manual tells a user of Jest to."""
    module = module.replace('import { test } from "node:test";', "").replace("-testing/env", "-testing/jest-env")
    module = module.replace('"caveau-testing"', '"caveau-testing/jest"')
    return re.sub(
        r'import (".*");', r"require(\1);", re.sub(r'import (.*) from (".*");', r"const \1 = require(\2);", module)
    )


@pytest.mark.slow
def test_the_examples_run_in_jest_from_the_packed_fixture(example, tmp_path, monkeypatch):
    status, output = example(["npm", "pack", "--json", str(PAGE.parents[1] / "testing" / "node")], "")
    assert status == 0, output
    install = ["npm", "install", "--no-audit", "jest@29.7.0", f"./caveau-testing-{RELEASE}.tgz"]
    subprocess.run(install, cwd=tmp_path, check=True)
    for name in ("scenarios", "env"):
        (tmp_path / f"{name}.spec.js").write_text(for_jest((tmp_path / f"{name}.test.mjs").read_text()))
    (tmp_path / "tls.spec.js").write_text(JEST_WITH_TLS)
    (tmp_path / "my tools").mkdir()
    (tmp_path / "my tools" / "env").symlink_to("/usr/bin/env")
    command = [str(tmp_path / "my tools" / "env"), "A=it's", sys.executable, "-m", "caveau"]
    monkeypatch.setenv("CAVEAU_COMMAND", shlex.join(command))
    monkeypatch.setenv(
        "PATH", ":".join(each for each in os.environ["PATH"].split(":") if not Path(each, "caveau").exists())
    )
    jest = ["npx", "jest", "-i", "--testTimeout=120000", "--json", "--outputFile=result.json", "spec.js"]
    status, output = example(jest, "", path="")
    assert (status, json.loads((tmp_path / "result.json").read_text())["numPassedTests"]) == (0, 16), output
    (tmp_path / "wrong.spec.js").write_text('require("caveau-testing");')
    status, output = example(["npx", "jest", "wrong.spec.js"], "")
    assert (status, 'Import "caveau-testing/jest"' in output) == (1, True), output


VITEST_WITH_FAKE_TIMERS = """
import { expect, test, vi } from "vitest";
import { caveau } from "caveau-testing/vitest";

vi.useFakeTimers();

test("a test stores a secret", () => caveau.seed({ "secret/a": { b: "c" } }));
test("the server is reset", () => expect(caveau.request("GET", "secret/data/a")).rejects.toThrow("404"));
"""


def for_vitest(module: str) -> str:
    """Replace the imports of an example for ``node --test``, as the manual tells a user of Vitest to."""
    module = module.replace('"node:test"', '"vitest"').replace("-testing/env", "-testing/vitest-env")
    return module.replace('"caveau-testing"', '"caveau-testing/vitest"')


@pytest.mark.slow
@pytest.mark.parametrize("is_copied", [False, True], ids=["linked", "copied"])  # Vitest transforms only a linked one
def test_the_examples_run_in_vitest(example, tmp_path, is_copied):
    package = PAGE.parents[1] / "testing" / "node"
    install = ["npm", "install", "--no-audit", f"--install-links={str(is_copied).lower()}"]
    subprocess.run([*install, "vitest@5.1.2", package], cwd=tmp_path, check=True)
    for name in ("env",) if is_copied else ("scenarios", "env"):
        (tmp_path / f"{name}.spec.mjs").write_text(for_vitest((tmp_path / f"{name}.test.mjs").read_text()))
    (tmp_path / "timers.spec.mjs").write_text(VITEST_WITH_FAKE_TIMERS)
    wrong = ("caveau-testing", "caveau-testing/env", "caveau-testing/jest", "caveau-testing/jest-env")
    for number, name in enumerate(wrong):
        (tmp_path / f"wrong{number}.spec.mjs").write_text(f'import "{name}";')
    options = "--maxWorkers=1", "--testTimeout=120000", "--reporter=json", "--outputFile=result.json"
    _, output = example(["npx", "vitest", "run", *options, "spec.mjs"], "")
    result = json.loads((tmp_path / "result.json").read_text())
    assert (result["numPassedTests"], result["numFailedTests"]) == (4 if is_copied else 16, 0), output
    errors = [file["message"] for file in result["testResults"] if file["status"] == "failed"]
    assert ['Import "caveau-testing/vitest"' in error for error in errors] == [True] * len(wrong), errors

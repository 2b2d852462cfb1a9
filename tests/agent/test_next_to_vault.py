"""Vault's agent and Caveau's get the same configurations, and differ only as ``docs/details/agent.md`` says.

Set ``CAVEAU_AGENT_RELEASE`` to a key of ``RELEASES`` to compare that release instead.
"""

import contextlib
import os
import sys
from pathlib import Path

import pytest
from caveau.tests.support import released
from caveau.tests.support.tools import find, require

from .side_by_side import Run

pytestmark = [
    pytest.mark.peer,
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:Vault would reject"),
]


def pki_cert(name, body, *arguments):
    quoted = " ".join(f'"{argument}"' for argument in (f"common_name={name}", *arguments))
    return f'{{{{ with pkiCert "pki/issue/web" {quoted} -}}}}\n{body}{{{{ end }}}}'


def secret(arguments, body):
    return f"{{{{ with secret {arguments} }}}}{body}{{{{ end }}}}"


LOGIN = "{{ .Data.username }} {{ .Data.password }}"
ALL = "{{ .Cert }}{{ .CA }}{{ .Key }}"
WRITE = '{{{{ .{0} | writeToFile "extra.{0}" "" "" "0600" }}}}'
YAML = "cert: |\n{{ .Cert | indent 2 }}\nca: |\n{{ .CA | indent 2 }}\nkey: |\n{{ .Key | indent 2 }}\n"
JSON = '{"cert": {{ .Cert | toJSON }}, "ca": {{ .CA | toJSON }}, "key": {{ .Key | toJSON }} }'
ISSUE = '"pki/issue/web" "common_name=secret"'
APPLICATIONS = {
    "bundle": {"bundle.pem": pki_cert("bundle", ALL)},
    "chain": {
        "chain.pem": pki_cert(
            "chain", "{{ .Key }}{{ .Cert }}{{ range .CAChain }}{{ . }}{{ end }}",
            "private_key_format=pkcs8", "remove_roots_from_chain=true",
        )
    },
    "split": {f"split.{part}": pki_cert("split", f"{{{{ .{part} }}}}") for part in ("CA", "Cert", "Key")},
    "encoded": {
        "encoded.pem": pki_cert("encoded", "{{ .Cert }}{{ .Key }}"),
        "encoded.json": pki_cert("encoded", '{"ca": {{ .CA | toJSON }} }'),
    },
    "yaml": {"yaml.yaml": pki_cert("yaml", YAML)},
    "json": {"json.json": pki_cert("json", JSON)},
    "extra": {"extra-cache": pki_cert("extra", ALL + "".join(map(WRITE.format, ("Cert", "CA", "Key"))))},
    "secret": {
        "secret.crt": secret(ISSUE, "{{ .Data.certificate }}\n{{ .Data.issuing_ca }}"),
        "secret.key": secret(ISSUE, "{{ .Data.private_key }}"),
    },
    "current": {"current-ca": secret('"pki/cert/ca"', "{{ .Data.certificate }}")},  # which no certificate may adopt
    "static": {"static.login": secret('"db/static-creds/app"', LOGIN)},
    "long": {"long.login": secret('"db/creds/long"', LOGIN)},
}  # fmt: skip
SHORT_LEASE = {"short": {"short.login": secret('"db/creds/short"', LOGIN)}}

NEW_PROCESS_OR_TOKEN = ("login", "restart", "restart with the new CA", "restart in an outage")
INTENDED = {
    "Several templates call `pkiCert` with the same arguments": lambda step, name: name in ("split", "encoded"),
    "A certificate is rendered into YAML or JSON": lambda step, name: (
        name in ("yaml", "json") and step in NEW_PROCESS_OR_TOKEN
    ),
    "Someone rotates a static role ahead of its schedule": lambda step, name: (
        name == "static" and step in ("rotation", "login")
    ),
}
"""The rows of the manual's table, and the outcomes that each explains."""


@pytest.fixture
def agents(caveau, postgresql, tmp_path):
    """Return a function that prepares Vault's agent and Caveau's for some applications."""
    require("openssl")
    release = os.environ.get("CAVEAU_AGENT_RELEASE")
    programs = {
        "vault": [find("vault")],
        "caveau": released.command(release) if release else [sys.executable, "-m", "caveau"],
    }
    with contextlib.ExitStack() as stack:

        def prepare(applications):
            runs = [
                Run(program, caveau, postgresql, tmp_path / name, applications) for name, program in programs.items()
            ]
            for run in runs:
                stack.callback(run.stop)
            return runs

        yield prepare


def step(runs, name, action):
    for run in runs:
        action(run)
    for run in runs:
        run.settle()
        run.record(name)


def restart(run):
    run.stop()
    run.start()


def log_in_again(run):
    token = run.read("token")
    run.write("auth/token/revoke", token=token)
    run.wait(lambda: run.read("token") != token)


def interrupt_server(server, runs, action):
    """Seal the server, and run ``action``. No file may have changed when the agents have noticed the outage."""

    def contents(run):
        return {file: run.read(file) for files in run.applications.values() for file in files}

    before = [(contents(run), run.read("log").count("sealed")) for run in runs]
    server.seal()
    for run, (files, errors) in zip(runs, before, strict=True):
        action(run)
        run.wait(lambda run=run, errors=errors: run.read("log").count("sealed") > errors + 1)
        assert contents(run) == files
    server.unseal()


def differences(vault, ours):
    return {
        key: (str(theirs), str(ours.outcomes[key]))
        for key, theirs in vault.outcomes.items()
        if theirs != ours.outcomes[key]
    }


def expected(step, name):
    """Return the outcome for Caveau's agent, which matters most where Vault's is no guide."""
    if (step, name) in (("start", "static"), ("rotation", "static"), ("start", "current"), ("new CA", "current")):
        return "new, 1 run, 0 issued"
    if step == "start" or (step in NEW_PROCESS_OR_TOKEN and name in ("secret", "long")):
        return "new, 1 run, 1 issued"
    return "same, 0 run, 0 issued"


def test_certificates_and_passwords(agents, caveau):
    runs = vault, ours = agents(APPLICATIONS)
    step(runs, "start", Run.start)
    step(runs, "rotation", lambda run: (run.write("db/rotate-role/app"), run.settle()))
    step(runs, "login", log_in_again)
    step(runs, "restart", restart)
    interrupt_server(caveau, runs, lambda _: None)
    step(runs, "outage", lambda _: None)
    step(runs, "new CA", lambda run: (run.replace_ca(), run.settle()))
    step(runs, "restart with the new CA", restart)
    interrupt_server(caveau, runs, restart)
    step(runs, "restart in an outage", lambda _: None)

    faults = {key: str(outcome) for key, outcome in ours.outcomes.items() if str(outcome) != expected(*key)}
    found = differences(vault, ours)
    unintended = {key: pair for key, pair in found.items() if not any(covers(*key) for covers in INTENDED.values())}
    assert (faults, unintended) == ({}, {})
    manual = (Path(__file__).parents[2] / "docs/details/agent.md").read_text()
    for row, covers in INTENDED.items():
        assert f"| {row}" in manual
        assert any(covers(*key) for key in found), f"Vault's agent no longer differs: {row}"

    step(runs, "deleted file", lambda run: (run.home / "bundle.pem").unlink())
    assert {str(run.outcomes["deleted file", "bundle"]) for run in runs} == {"same, 1 run, 0 issued"}


def test_a_ca_that_no_file_has_as_plain_pem_and_the_commands_of_templates(agents):
    runs = agents({"encoded": APPLICATIONS["encoded"]})
    step(runs, "start", Run.start)
    step(runs, "restart", restart)
    seen = [(run.outcomes["restart", "encoded"].works, "[ERROR]" in run.read("log")) for run in runs]
    assert seen == [(True, False)] * 2


def test_a_bundle_keeps_its_ca_next_to_a_file_with_the_new_one(agents):
    runs = vault, ours = agents({name: APPLICATIONS[name] for name in ("bundle", "current")})
    step(runs, "start", Run.start)
    step(runs, "new CA", lambda run: (run.replace_ca(), run.settle()))
    step(runs, "restart", restart)
    assert differences(vault, ours) == {}
    assert str(ours.outcomes["restart", "bundle"]) == "same, 0 run, 0 issued"


def test_the_files_of_release_0_9_are_reused_and_repaired(caveau, postgresql, tmp_path):
    require("openssl")
    applications = {
        name: APPLICATIONS[name] for name in ("bundle", "chain", "split", "encoded", "yaml", "json", "extra")
    }
    run = Run(released.command(released.V0_9), caveau, postgresql, tmp_path / "agent", applications)
    try:
        step([run], "start", Run.start)
        step([run], "restart", restart)
        run.program = [sys.executable, "-m", "caveau"]
        step([run], "upgrade", restart)
    finally:
        run.stop()
    assert [name for name in applications if not run.outcomes["restart", name].works] == ["yaml"]
    after = [run.outcomes["upgrade", name] for name in applications]
    assert {(outcome.works, outcome.issued) for outcome in after} == {(True, 0)}


def test_a_lease_outlasts_a_slow_command_and_is_replaced_after_its_expiry(agents):
    def lease(run):
        ids = run.list("sys/leases/lookup/db/creds/short")
        return (
            run.write("sys/leases/lookup", lease_id=f"db/creds/short/{ids[0]}") if ids else {"last_renewal": "too late"}
        )

    def expire(run):
        old = run.read("short.login")
        run.write("sys/leases/revoke-prefix/db/creds/short")
        return old

    runs = vault, ours = agents(SHORT_LEASE)
    for run in runs:
        (run.home / "hold").touch()
        run.start()
    for run in runs:
        run.wait(lambda run=run: run.read("commands") and lease(run)["last_renewal"])
    step(runs, "slow command", lambda run: (run.home / "hold").unlink())
    for run, old in [(run, expire(run)) for run in runs]:
        run.wait(lambda run=run, old=old: run.read("short.login") != old)
    step(runs, "expiry", lambda _: None)
    assert set(map(str, ours.outcomes.values())) == {"new, 1 run, 1 issued"}
    assert differences(vault, ours) == {}

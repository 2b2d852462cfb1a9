"""``caveau run`` passes secrets to a child process and detects when they change."""

import subprocess
import sys
from pathlib import Path

from caveau.testing import Server
from caveau.tests.agent.conftest import Home, run_process
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.waiting import until

SCRIPT = """
import os, signal, sys, time
def note(*_):
    open("$HOME/seen", "a").write(open(os.environ["password_FILE"]).read() + "\\n")
signal.signal(signal.SIGHUP, note)
note()
time.sleep(60)
"""


def build_command(*arguments: str) -> list[str]:
    return [str(Path(sys.executable).parent / "caveau"), "run", *arguments]


def environment(server: Server) -> dict[str, str]:
    return clean_environment(Path.home()) | {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}


def run_command(server: Server, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        build_command(*arguments), env=environment(server), capture_output=True, text=True, check=False
    )


def test_fields_become_variables_and_the_exit_code_is_kept(caveau: Server) -> None:
    caveau.seed({"secret/app": {"USER": "ann", "PORTS": [1, 2]}, "secret/db": {"password": "a b\n"}})
    script = 'printf "$USER $PORTS $PW"; exit 7'
    result = run_command(caveau, "-secret=secret/app", "-env=PW=secret/db#password", "--", "sh", "-c", script)
    assert (result.returncode, result.stdout, result.stderr) == (7, "ann [1, 2] a b\n", "")


def test_nothing_runs_without_its_secrets(caveau: Server) -> None:
    caveau.seed({"secret/app": {"USER": "ann"}})
    for source, reason in (
        ("-secret=secret/none", "no secret exists"),
        ("-env=A=secret/app#b", "field b does not exist"),
    ):
        result = run_command(caveau, source, "--", "echo", "ran")
        assert (result.returncode, result.stdout) == (1, "")
        assert reason in result.stderr


def test_a_secret_cannot_inject_code_into_the_child(caveau: Server) -> None:
    """A user who can write a secret chooses its field names, but must not control what runs on its readers'
    machines.
    """
    function, script = "() { echo owned; }", "echo owned >&2"
    caveau.seed({"secret/app": {"USER": "ann", "BASH_FUNC_echo%%": function, "BASH_ENV": f"$({script})", "a=b": "x"}})
    program = ("--", "bash", "-c", 'echo "$USER"; env')
    result = run_command(caveau, "-secret=secret/app", *program)
    assert (result.returncode, result.stdout.splitlines()[0]) == (0, "ann")
    assert "owned" not in result.stdout + result.stderr
    left_out = "'BASH_ENV' (affects shells), 'BASH_FUNC_echo%%' (invalid variable name), 'a=b' (invalid variable name)"
    remedy = "To set one anyway, use -env=NAME=secret/app#FIELD"
    assert result.stderr == f"Skipped fields of secret/app: {left_out}. {remedy}\n"
    chosen = run_command(caveau, "-env=BASH_ENV=secret/app#BASH_ENV", *program)
    assert "owned" in chosen.stderr


def test_a_chosen_variable_has_priority_over_the_fields_of_secrets(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"PW": "other"}, "secret/db": {"password": "mine"}})
    arguments = ("-secret=secret/app", "-env=PW=secret/db#password", "-interval=100ms")
    script = f'echo "$PW $NEW" >>{home.directory}/seen; exec sleep 60'
    with run_process(build_command(*arguments, "--", "sh", "-c", script), env=environment(caveau)):
        until(lambda: home.read("seen") == "mine \n")
        caveau.seed({"secret/app": {"PW": "newer", "NEW": "1"}})
        until(lambda: home.read("seen") == "mine \nmine 1\n")


def test_a_change_restarts_the_child(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"PW": "first"}})
    script = f'echo "$PW" >>{home.directory}/seen; exec sleep 60'
    arguments = build_command("-secret=secret/app", "-interval=100ms", "--", "sh", "-c", script)
    with run_process(arguments, env=environment(caveau)):
        until(lambda: home.read("seen") == "first\n")
        caveau.seed({"secret/app": {"PW": "second"}})
        until(lambda: home.read("seen") == "first\nsecond\n")


def test_a_change_of_a_file_can_be_signalled(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"password": "first"}})
    program = home.write("program.py", SCRIPT.replace("$HOME", str(home.directory)))
    options = ("-secret=secret/app", "-files", "-signal=HUP", "-interval=100ms")
    with run_process(build_command(*options, "--", sys.executable, str(program)), env=environment(caveau)):
        until(lambda: home.read("seen") == "first\n")
        caveau.seed({"secret/app": {"password": "second"}})
        until(lambda: home.read("seen") == "first\nsecond\n")


def test_a_lease_is_renewed_and_a_token_needs_no_default_policy(caveau: Server, home: Home) -> None:
    caveau.seed({"leased/db": {"ttl": "2s", "data": {"password": "x"}}})
    rules = 'path "leased/db" { capabilities = ["read"] } path "sys/leases/renew" { capabilities = ["update"] }'
    caveau.write("sys/policies/acl/app", {"policy": rules})
    token = caveau.client.auth.token.create(policies=["app"], no_default_policy=True)["auth"]["client_token"]
    command = build_command("-secret=leased/db", "--", "sleep", "60")
    with run_process(command, env=environment(caveau) | {"VAULT_TOKEN": token}):
        until(lambda: "PUT sys/leases/renew" in caveau.requests)


def test_without_a_machine_a_secret_can_still_configure_compose(caveau: Server) -> None:
    caveau.seed({"secret/app": {"COMPOSE_PROJECT_NAME": "first"}})
    caveau.seed({"secret/app": {"COMPOSE_PROJECT_NAME": "second"}})
    assert run_command(caveau, "-secret=secret/app?version=1", "printenv", "COMPOSE_PROJECT_NAME").stdout == "first\n"

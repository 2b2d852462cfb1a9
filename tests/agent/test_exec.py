"""The agent runs a child process with secrets in its environment."""

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from caveau.agent.config import ExecConfig
from caveau.agent.supervisor import Supervisor
from caveau.testing import Server
from caveau.tests.agent.conftest import Home, run_process
from caveau.tests.support.peers import bao_binary, clean_environment
from caveau.tests.support.waiting import until

CONFIG = """
vault {{ address = "{address}" }}
auto_auth {{
  method "token_file" {{ config = {{ token_file_path = "$HOME/token" }} }}
}}
template_config {{ static_secret_render_interval = "100ms" }}
env_template "PASSWORD" {{
  contents = "{{{{ with secret \\"secret/data/app\\" }}}}{{{{ .Data.data.password }}}}{{{{ end }}}}"
}}
exec {{
  command = {command}
  {more}
}}
"""
SCRIPT = """
import os, signal, sys, time
def end(number, frame):
    open("$HOME/ended", "a").write(f"{os.environ['PASSWORD']} {number}\\n")
    sys.exit(0)
signal.signal(signal.SIGUSR1, end)
open("$HOME/begun", "a").write(os.environ["PASSWORD"] + "\\n")
time.sleep(60)
"""


def make_config(server: Server, home: Home, command: str, more: str = "") -> str:
    home.write("token", server.token)
    server.seed({"secret/app": {"password": "first"}})
    return CONFIG.format(address=server.address, command=command, more=more)


def write_script(home: Home, text: str) -> str:
    home.write("program.py", text.replace("$HOME", str(home.directory)))
    return f'["{sys.executable}", "$HOME/program.py"]'


def test_the_child_is_restarted_when_its_secret_changes(caveau: Server, home: Home) -> None:
    text = make_config(caveau, home, write_script(home, SCRIPT), 'restart_stop_signal = "SIGUSR1"')
    with home.agent(text):
        until(lambda: home.read("begun") == "first\n")
        caveau.seed({"secret/app": {"password": "second"}})
        until(lambda: home.read("begun") == "first\nsecond\n")
        assert home.read("ended") == f"first {int(signal.SIGUSR1)}\n"
    assert home.read("ended").endswith(f"second {int(signal.SIGUSR1)}\n")


def test_the_child_is_not_restarted_with_a_missing_value(caveau: Server, home: Home, caplog) -> None:
    with home.agent(make_config(caveau, home, write_script(home, SCRIPT))):
        until(lambda: home.read("begun") == "first\n")
        caveau.seed({"secret/app": {"user": "shop"}})
        until(lambda: "cannot render" in caplog.text)
        caveau.seed({"secret/app": {"password": "second"}})
        until(lambda: home.read("begun") == "first\nsecond\n")


def test_the_child_is_not_restarted_if_restarts_are_disabled(
    caveau: Server, home: Home, caplog: pytest.LogCaptureFixture
) -> None:
    text = make_config(caveau, home, write_script(home, SCRIPT), 'restart_on_secret_changes = "never"')
    caplog.set_level("INFO", "caveau")
    with home.agent(text):
        until(lambda: home.read("begun") == "first\n")
        caveau.seed({"secret/app": {"password": "second"}})
        until(lambda: "the child process is not restarted" in caplog.text)
        assert home.read("begun") == "first\n"


SLOW_EXIT_SCRIPT = """
import os, signal, sys, time
def end(number, frame):
    open("$HOME/ending", "w").close()
    while not os.path.exists("$HOME/may-end"):
        time.sleep(0.01)
    sys.exit(0)
signal.signal(signal.SIGTERM, end)
open("$HOME/begun", "a").write(os.environ["PASSWORD"] + "\\n")
time.sleep(60)
"""


@pytest.mark.parametrize("stops", [True, False])
def test_updates_that_arrive_while_the_child_exits_apply_before_the_restart(
    home: Home, caplog: pytest.LogCaptureFixture, stops: bool
) -> None:
    caplog.set_level("INFO", "caveau")
    home.write("program.py", SLOW_EXIT_SCRIPT.replace("$HOME", str(home.directory)))
    supervisor = Supervisor(ExecConfig(command=(sys.executable, f"{home.directory}/program.py")), lambda code: None)

    def update(password: str) -> None:
        supervisor.variables["PASSWORD"] = password
        supervisor.update()

    with ThreadPoolExecutor() as threads:
        threads.submit(supervisor.run)
        update("first")
        until(lambda: home.read("begun") == "first\n")
        update("second")
        until(lambda: (home.directory / "ending").exists())
        update("third")
        if stops:
            stopped = threads.submit(supervisor.stop)
            until(lambda: supervisor._updates.qsize() == 2)
        home.write("may-end", "")
        if stops:
            stopped.result()
        else:
            until(lambda: home.read("begun") == "first\nthird\n")
            supervisor.stop()
    assert caplog.text.count("started the child process") == (1 if stops else 2)


def run_agent(command: list[str], folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*command, "agent", "-config=agent.hcl"], cwd=folder, env=clean_environment(folder), check=False,
        capture_output=True, text=True,
    )  # fmt: skip


@pytest.mark.peer
def test_the_agent_passes_on_the_childs_output_and_exit_code_like_bao(caveau: Server, home: Home) -> None:
    text = make_config(caveau, home, '["echo \\"<$PASSWORD>\\"; exit 7"]')
    home.write("agent.hcl", text.replace("$HOME", str(home.directory)))
    ours, theirs = (
        run_agent(command, home.directory) for command in ([sys.executable, "-m", "caveau"], [bao_binary()])
    )
    assert (ours.returncode, ours.stdout) == (7, "<first>\n")
    assert theirs.returncode == 7
    assert "<first>\n" in theirs.stdout


def test_no_child_is_started_with_exit_after_auth(caveau: Server, home: Home) -> None:
    text = "exit_after_auth = true\n" + make_config(caveau, home, '"touch $HOME/begun"')
    with home.agent(text) as agent:
        assert agent.exit_codes.get(timeout=120) == 0
    assert not (home.directory / "begun").exists()


def test_the_agent_exits_if_the_command_does_not_exist(caveau: Server, home: Home) -> None:
    with home.agent(make_config(caveau, home, '["/does/not/exist"]')) as agent:
        assert agent.exit_codes.get(timeout=120) == 1


@pytest.mark.advisory("GHSA-444v-8vxr-p36h")
def test_an_agent_that_fails_on_a_deleted_secret_prints_no_other_secret(
    caveau: Server, home: Home, caplog, capfd
) -> None:
    caplog.set_level(1, "caveau.agent")
    other = 'env_template "OTHER" { contents = "{{ with secret \\"secret/data/other\\" }}{{ .Data.data.x }}{{ end }}" }'
    text = make_config(caveau, home, write_script(home, SCRIPT)).replace(
        '"100ms"', '"100ms"\n exit_on_retry_failure = true'
    )
    text = text.replace("vault {", "vault {\n retry { num_retries = -1 }\n")
    caveau.seed({"secret/app": {"password": "hunter2"}, "secret/other": {"x": "y"}})
    with home.agent(text + other) as agent:
        until(lambda: home.read("begun") == "hunter2\n")
        caveau.write("secret/delete/other", {"versions": [1]})
        assert agent.exit_codes.get(timeout=120) == 1
    output = str([vars(record) for record in caplog.records]) + "".join(capfd.readouterr())
    assert "secret/data/other" in output
    assert "hunter2" not in output


def test_sigterm_also_stops_the_child(caveau: Server, home: Home) -> None:
    text = make_config(caveau, home, '"echo $$ >$HOME/pid; exec sleep 60"')
    home.write("agent.hcl", text.replace("$HOME", str(home.directory)))
    command = [sys.executable, "-m", "caveau", "agent", f"-config={home.directory}/agent.hcl"]
    with run_process(command, env=clean_environment(home.directory), stderr=subprocess.DEVNULL) as process:
        pid = int(until(lambda: home.read("pid").endswith("\n") and home.read("pid")))
        process.terminate()
        assert process.wait(120) == 0
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


def test_a_generated_configuration_passes_on_all_values_below_a_path(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/shop/db": {"user": "ann", "pass-word": "x"}, "secret/shop/eu/db": {"user": "eva"}})
    caveau.seed({"secret/shop/deleted": {"user": "eve"}, "secret/shop/ld": {"preload": "/tmp/x.so"}})
    caveau.client.delete("secret/data/shop/deleted")
    command = [sys.executable, "-m", "caveau", "agent"]
    options = ["-type=env-template", "-path=secret/shop/*", "-exec=env"]
    environment = clean_environment(home.directory)
    home.write(".vault-token", caveau.token)
    result = subprocess.run(
        [*command, "generate-config", f"-address={caveau.address}", *options], cwd=home.directory, env=environment,
        check=True, capture_output=True, text=True,
    )  # fmt: skip
    assert result.stderr.startswith("Skipped fields of secret/shop/ld: 'LD_PRELOAD' (affects the dynamic loader).")
    variables = run_agent([sys.executable, "-m", "caveau"], home.directory).stdout.splitlines()
    assert {"DB_USER=ann", "DB_PASS_WORD=x", "SECRET_SHOP_EU_DB_USER=eva"} <= set(variables)
    assert "LD_PRELOAD=/tmp/x.so" not in variables


def test_a_signal_for_log_rotation_reaches_the_child(caveau: Server, home: Home) -> None:
    home.write("agent.hcl", make_config(caveau, home, write_script(home, SCRIPT)).replace("$HOME", str(home.directory)))
    command = [sys.executable, "-m", "caveau", "agent", f"-config={home.directory}/agent.hcl"]
    with run_process(command, env=clean_environment(home.directory), stderr=subprocess.DEVNULL) as process:
        until(lambda: home.read("begun") == "first\n")
        process.send_signal(signal.SIGUSR1)
        assert (process.wait(120), home.read("ended")) == (0, f"first {int(signal.SIGUSR1)}\n")

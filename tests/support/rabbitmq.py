"""A RabbitMQ node for tests, on loopback. It is slow to start, so all tests share it."""

import base64
import contextlib
import json
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote

from caveau.tests.support.peers import clean_environment, free_port, wait_for_ports, wait_for_start
from caveau.tests.support.tools import find

ROOT, PASSWORD = "admin", "first"
# An idle Erlang scheduler yields the CPU in a loop. On a busy machine, each yield delays the start by a time slice.
_NO_BUSY_WAITING = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none"


@dataclass(frozen=True, slots=True)
class RabbitMq:
    """A running node. ``uri`` is the address of its management API."""

    uri: str

    def __call__(self, method: str, path: str, body: Any = None, user: str = ROOT, password: str = PASSWORD) -> Any:
        """Send a management API request and return the decoded response. Raises HTTPError on an error status."""
        credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.uri}/api/{path}", data, headers, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.loads(response.read() or b"null")

    def users(self) -> list[str]:
        """Return the user names, except for the administrators that tests created themselves."""
        names = [user["name"] for user in self("GET", "users?columns=name")]
        return sorted(name for name in names if not name.startswith("admin"))

    def create_admin(self, name: str, password: str = PASSWORD, tags: str = "administrator") -> None:
        """Create an administrator. ``name`` must start with ``create_admin``."""
        self("PUT", f"users/{quote(name, safe='')}", {"password": password, "tags": tags})

    def login(self, user: str, password: str) -> bool:
        """Return whether the password is correct."""
        try:
            self("GET", "whoami", user=user, password=password)
        except HTTPError as error:
            return "Not management user" in error.read().decode()
        return True


@contextlib.contextmanager
def rabbitmq_node() -> Iterator[RabbitMq]:
    """Run a node."""
    program, epmd = find("rabbitmq-server"), find("epmd")
    with tempfile.TemporaryDirectory(prefix="caveau-rabbitmq-") as name, contextlib.ExitStack() as stack:
        home, api, internal = Path(name), free_port(), free_port()
        (home / "enabled_plugins").write_text("[rabbitmq_management].")
        (home / "advanced.config").write_text(
            f'[{{rabbit, [{{tcp_listeners, [{{"127.0.0.1", {api + 1}}}]}}, {{loopback_users, []}},'
            f'            {{default_user, <<"{ROOT}">>}}, {{default_pass, <<"{PASSWORD}">>}}]}},'
            f' {{rabbitmq_management, [{{tcp_config, [{{ip, "127.0.0.1"}}, {{port, {api}}}]}}]}}].'
        )
        environment = clean_environment(home) | {
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(internal),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(home / "advanced.config"),
            "RABBITMQ_BASE": str(home),
            "RABBITMQ_CONF_ENV_FILE": "/dev/null",
            "RABBITMQ_CONFIG_FILE": str(home / "none"),
            "RABBITMQ_DIST_PORT": str(internal + 1),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(home / "enabled_plugins"),
            "RABBITMQ_LOG_BASE": str(home / "log"),
            "RABBITMQ_MNESIA_BASE": str(home / "data"),
            "RABBITMQ_NODENAME": "caveau@localhost",
            "RABBITMQ_PID_FILE": str(home / "pid"),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"-kernel inet_dist_use_interface {{127,0,0,1}} {_NO_BUSY_WAITING}",
            "detached": "true",  # The script then execs the server instead of waiting for it.
        }
        log = home / "out"
        port_mapper = stack.enter_context(
            _run_process([epmd, "-address", "127.0.0.1", "-port", str(internal)], log, environment)
        )
        wait_for_ports(port_mapper, log, internal)  # Otherwise Erlang starts its own, which outlives the tests.
        process = stack.enter_context(_run_process([program], log, environment))
        node = RabbitMq(f"http://127.0.0.1:{api}")
        _wait_until_ready(node, process, log)
        yield node


@contextlib.contextmanager
def _run_process(argv: list[str], log: Path, environment: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("ab") as out:
        process = subprocess.Popen(argv, stdout=out, stderr=out, stdin=subprocess.DEVNULL, env=environment)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def _wait_until_ready(node: RabbitMq, process: subprocess.Popen[bytes], log: Path) -> None:
    wait_for_start(process, log, lambda: node("GET", "whoami"))

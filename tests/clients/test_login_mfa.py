"""Login MFA with TOTP codes, using the ``bao`` and ``caveau`` commands against both servers."""

import os
import pty
import re
import select
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import hvac
import orjson
import pytest
from caveau.framework.totp import Totp
from caveau.tests.support.peers import Server, bao_binary, clean_environment

TIMEOUT_SECONDS = 60.0  # seconds
PROMPT = r":(\x1b\[0m)? "  # bao's is in colour


@dataclass(frozen=True, slots=True)
class User:
    """A user whose logins at the auth mount ``path`` need a TOTP code from ``app``.

    ``method`` and ``name`` are the ID and the name of the MFA method.
    """

    path: str
    method: str
    name: str
    app: Totp

    @property
    def code(self) -> str:
        return self.app.code(self.app.counter(time.time()))


@pytest.fixture
def user(root: hvac.Client, name: str) -> User:
    path = f"{name}-people"
    root.sys.enable_auth_method("userpass", path=path)
    root.auth.userpass.create_or_update_user("ann", password="p", mount_point=path)
    accessor = root.sys.list_auth_methods()["data"][f"{path}/"]["accessor"]
    entity = root.secrets.identity.create_or_update_entity(name)["data"]["id"]
    root.secrets.identity.create_or_update_entity_alias("ann", entity, accessor)
    response = root.write_data("identity/mfa/method/totp", data={"method_name": name, "issuer": "i"})
    method = response["data"]["method_id"]
    ids = {"method_id": method, "entity_id": entity}
    url = root.write_data("identity/mfa/method/totp/admin-generate", data=ids)["data"]["url"]
    enforcement = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
    root.write_data(f"identity/mfa/login-enforcement/{name}", data=enforcement)
    return User(path, method, name, Totp(parse_qs(urlsplit(url).query)["secret"][0]))


@pytest.fixture(
    params=[pytest.param("bao", marks=pytest.mark.peer), pytest.param("caveau", marks=pytest.mark.own_client)]
)
def command(request: pytest.FixtureRequest) -> list[str]:
    return [bao_binary()] if request.param == "bao" else [sys.executable, "-m", "caveau"]


@pytest.fixture
def environment(dev_server: Server, tmp_path: Path) -> dict[str, str]:
    return clean_environment(tmp_path) | {"VAULT_ADDR": dev_server.address, "BAO_ADDR": dev_server.address}


def test_login_prompts_for_the_code(
    command: list[str], environment: dict[str, str], user: User, tmp_path: Path
) -> None:
    controller, terminal = pty.openpty()
    arguments = ["login", "-method=userpass", f"-path={user.path}", "-field=token", "username=ann", "password=p"]
    with subprocess.Popen([*command, *arguments], stdin=terminal, stdout=terminal, stderr=terminal, env=environment,
                          cwd=tmp_path, start_new_session=True) as process:  # fmt: skip
        os.close(terminal)
        try:
            assert "totp" in read_until(controller, PROMPT)
            os.write(controller, user.code.encode() + b"\n")
            assert re.search(r"(hvs|s)\.[\w-]{24}", read_until(controller, "\x04"))
            assert process.wait(TIMEOUT_SECONDS) == 0
        finally:
            process.kill()
            os.close(controller)


def read_until(terminal: int, end: str) -> str:
    """Read from a terminal until the output ends with a match of ``end``, the terminal closes or the timeout
    expires.
    """
    output, deadline = "", time.monotonic() + TIMEOUT_SECONDS
    while not re.search(rf"{end}\Z", output) and time.monotonic() < deadline:
        if select.select([terminal], [], [], 0.1)[0]:
            try:
                chunk = os.read(terminal, 4096)
            except OSError:  # The other side of the terminal has been closed.
                break
            if not chunk:
                break
            output += chunk.decode()
    return output


def test_login_in_one_request(command: list[str], environment: dict[str, str], user: User, tmp_path: Path) -> None:
    def log_in(code: str) -> subprocess.CompletedProcess[str]:
        arguments = ["login", f"-mfa={user.name}:{code}", "-method=userpass", f"-path={user.path}", "-token-only",
                     "username=ann", "password=p"]  # fmt: skip
        return subprocess.run([*command, *arguments], capture_output=True, text=True, env=environment, cwd=tmp_path)

    code = user.code
    assert log_in(code).stdout.startswith(("hvs.", "s."))
    assert "permission denied" in log_in(code).stderr


def test_login_in_two_requests(command: list[str], environment: dict[str, str], user: User, tmp_path: Path) -> None:
    def write(path: str, body: str) -> dict:
        result = subprocess.run([*command, "write", "-format=json", path, "-"], input=body,
                              capture_output=True, text=True, env=environment, cwd=tmp_path)  # fmt: skip
        return orjson.loads(result.stdout)["auth"]

    requirement = write(f"auth/{user.path}/login/ann", '{"password": "p"}')["mfa_requirement"]
    expected_method = {"type": "totp", "id": user.method, "uses_passcode": True, "name": user.name}
    assert requirement["mfa_constraints"] == {user.name: {"any": [expected_method]}}
    body = {"mfa_request_id": requirement["mfa_request_id"], "mfa_payload": {user.method: [user.code]}}
    assert write("sys/mfa/validate", orjson.dumps(body).decode())["metadata"] == {"username": "ann"}

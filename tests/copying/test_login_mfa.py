"""``operator copy``: a login that requires MFA on the old server is never possible without MFA on the new one."""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from caveau.cli.http.client import Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.framework.totp import Totp
from caveau.tests.support.peers import Server, bao_server, caveau_server

from ..cli.conftest import Runner

pytestmark = pytest.mark.slow

Start = Callable[..., AbstractContextManager[Server]]
RULES = "identity/mfa/login-enforcement"
DUO = {"api_hostname": "api.example", "integration_key": "a", "secret_key": "b"}


@pytest.fixture
def raw_storage_flag(tmp_path: Path) -> str:
    """A ``-config`` flag that enables the raw storage endpoint."""
    (tmp_path / "raw.hcl").write_text("raw_storage_endpoint = true\n")
    return f"-config={tmp_path}/raw.hcl"


@pytest.fixture
def connect(monkeypatch: pytest.MonkeyPatch) -> Callable[[Server, Server], tuple[Client, Client]]:
    """A function that points ``operator copy`` from one server to another, and returns a client for each."""

    def connect(old: Server, new: Server) -> tuple[Client, Client]:
        for name, value in (("ADDR", new.address), ("TOKEN", new.token), ("FROM_TOKEN", old.token)):
            monkeypatch.setenv(f"VAULT_{name}", value)
        first, second = (Client(Settings(parse_address(server.address), token=server.token)) for server in (old, new))
        return first, second

    return connect


def write_data(client: Client, path: str, data: dict[str, Any]) -> dict[str, Any]:
    return response_data(client.write(path, data))


def set_up_mfa(old: Client) -> Totp:
    """Set up MFA: ann needs a password and TOTP, and members of a group also need Duo. Return ann's authenticator."""
    old.write("sys/auth/userpass", {"type": "userpass"})
    old.write("auth/userpass/users/ann", {"password": "pw"})
    accessor = response_data(old.read("sys/auth"))["userpass/"]["accessor"]
    ann = write_data(old, "identity/entity", {"name": "ann"})["id"]
    old.write("identity/entity-alias", {"name": "ann", "canonical_id": ann, "mount_accessor": accessor})
    group = write_data(old, "identity/group", {"name": "admins"})["id"]
    phone = write_data(old, "identity/mfa/method/totp", {"method_name": "phone", "issuer": "Shop"})["method_id"]
    duo = write_data(old, "identity/mfa/method/duo", {"method_name": "duo", **DUO})["method_id"]
    key = write_data(old, "identity/mfa/method/totp/admin-generate", {"method_id": phone, "entity_id": ann})
    old.write(f"{RULES}/people", {"mfa_method_ids": [phone], "auth_method_accessors": [accessor]})
    old.write(f"{RULES}/admins", {"mfa_method_ids": [duo], "identity_group_ids": [group]})
    return Totp(parse_qs(urlsplit(key["url"]).query)["secret"][0])


@pytest.mark.peer
@pytest.mark.parametrize("start", [bao_server, caveau_server])
def test_users_log_in_with_their_existing_authenticator(
    start: Start, caveau: Runner, connect: Any, raw_storage_flag: str
) -> None:
    with start(raw_storage_flag) as old_server, caveau_server() as new_server:
        old, new = connect(old_server, new_server)
        app = set_up_mfa(old)
        result = caveau("operator", "copy", f"-from={old_server.address}")
        assert result.code == 2
        (problem,) = result.err.splitlines()[2:]
        assert "the API does not return its integration_key and secret_key" in problem

        login = new.write("auth/userpass/login/ann", {"password": "pw"})
        assert login is not None
        assert not login["auth"]["client_token"]
        request = login["auth"]["mfa_requirement"]["mfa_request_id"]
        payload = {"phone": [app.code(app.counter(time.time()))]}
        validated = new.write("sys/mfa/validate", {"mfa_request_id": request, "mfa_payload": payload})
        assert validated is not None
        assert validated["auth"]["client_token"]

        again = caveau("operator", "copy", f"-from={old_server.address}")
        assert (again.code, again.err, again.out.splitlines()[-1]) == (0, "", "Success! Everything is copied.")
        rule = response_data(new.read(f"{RULES}/admins"))
        assert response_data(new.read(f"identity/mfa/method/duo/{rule['mfa_method_ids'][0]}"))["name"] == "duo"
        assert response_data(new.read(f"identity/group/id/{rule['identity_group_ids'][0]}"))["name"] == "admins"


@pytest.mark.peer
def test_an_auth_method_is_not_copied_without_its_login_enforcement(
    caveau: Runner, connect: Any, raw_storage_flag: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with bao_server(raw_storage_flag) as old_server, caveau_server() as new_server:
        old, new = connect(old_server, new_server)
        set_up_mfa(old)
        result = caveau("operator", "copy", f"-from={old_server.address}", "auth/userpass")
        assert result.code == 2
        assert "the new server lacks the group admins" in result.err
        assert f"auth/userpass: its logins could bypass MFA, because {RULES}/admins was not copied" in result.err
        assert new.read("auth/userpass/users/ann") is None

        everything = 'path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }'
        old.write("sys/policies/acl/some", {"policy": everything + 'path "identity/mfa/*" { capabilities = ["deny"] }'})
        response = old.write("auth/token/create", {"policies": ["some"]})
        assert response is not None
        monkeypatch.setenv("VAULT_FROM_TOKEN", response["auth"]["client_token"])
        result = caveau("operator", "copy", f"-from={old_server.address}")
        assert "auth/userpass: its logins could bypass MFA, because identity/mfa was not copied\n" in result.err
        assert new.read("auth/userpass/users/ann") is None


@pytest.mark.peer
def test_a_target_that_cannot_import_totp_keys_needs_new_ones(
    caveau: Runner, connect: Any, raw_storage_flag: str
) -> None:
    with caveau_server(raw_storage_flag) as old_server, bao_server() as new_server:
        old, new = connect(old_server, new_server)
        set_up_mfa(old)
        result = caveau("operator", "copy", f"-from={old_server.address}")
        assert "Create new ones for 1 users with identity/mfa/method/totp/admin-generate" in result.err
        login = new.write("auth/userpass/login/ann", {"password": "pw"})
        assert login is not None
        assert login["auth"]["mfa_requirement"]


@pytest.mark.peer
@pytest.mark.parametrize("start", [bao_server, caveau_server])
def test_self_enrollment_is_copied_or_reported(start: Start, caveau: Runner, connect: Any) -> None:
    with caveau_server() as old_server, start() as new_server:
        old, new = connect(old_server, new_server)
        old.write("sys/auth/userpass", {"type": "userpass"})
        old.write("identity/mfa/require", {"mount_accessor": response_data(old.read("sys/auth/userpass"))["accessor"]})
        result = caveau("operator", "copy", f"-from={old_server.address}")
        copied = response_data(new.read(f"{RULES}/two-factor-required")).get("self_enrollment", False)
        assert (copied, "cannot set one up during their login" in result.err) == (start is caveau_server, not copied)

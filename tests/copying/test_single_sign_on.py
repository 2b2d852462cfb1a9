"""``operator copy`` with passkeys, and with OIDC clients whose IDs were chosen."""

import pytest
from caveau.cli.http.client import Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.peers import bao_server, caveau_server

from .test_login_mfa import RULES, connect, raw_storage_flag, write_data  # noqa: F401

pytestmark = pytest.mark.slow

OWN = "identity/mfa/self/passkeys"


def require_passkey(admin, address):
    """Make a new passkey the only second factor of ann, who has the password pw."""
    auth = admin.write("auth/userpass/login/ann", {"password": "pw"})["auth"]
    admin.write(f"identity/entity/id/{auth['entity_id']}", {"name": "ann"})
    ann, device = Client(Settings(parse_address(address), token=auth["client_token"])), Authenticator()
    ann.write(f"{OWN}/add", {"credential": device.create(write_data(ann, f"{OWN}/options", {"password": "pw"}))})
    ann.write(f"{OWN}/require", {"current_passkey": device.sign(write_data(ann, f"{OWN}/challenge", {}))})


@pytest.mark.peer
@pytest.mark.parametrize("start", [bao_server, caveau_server])
def test_passkeys_are_reported_and_a_chosen_client_id_changes_nothing_else(start, caveau, connect, raw_storage_flag):  # noqa: F811
    with caveau_server(raw_storage_flag) as old_server, start() as new_server:
        old, new = connect(old_server, new_server)
        old.write("sys/auth/userpass", {"type": "userpass"})
        old.write("auth/userpass/users/ann", {"password": "pw", "token_policies": "deny-wiki"})
        old.write("identity/oidc/key/apps", {"algorithm": "ES256", "allowed_client_ids": "wiki"})
        old.write("identity/oidc/client/wiki", {"client_id": "wiki", "key": "apps"})
        old.write("identity/passkey/config", {"origins": ORIGIN})
        require_passkey(old, old_server.address)
        if start is caveau_server:
            old.write(f"{RULES}/passkeys", {"mfa_method_ids": "passkey", "auth_method_types": "userpass"})

        result = caveau("operator", "copy", f"-from={old_server.address}")
        assert result.code == 2
        assert "identity/passkey/config: " in result.err
        assert "identity/entity/name/ann: this command does not copy passkeys" in result.err
        assert "The user has no authenticator app" in result.err
        assert not new.write("auth/userpass/login/ann", {"password": "pw"})["auth"]["client_token"]

        assert response_data(new.read("auth/userpass/users/ann"))["token_policies"] == ["deny-wiki"]
        client_id = response_data(new.read("identity/oidc/client/wiki"))["client_id"]
        assert (client_id == "wiki") == (start is caveau_server)
        assert response_data(new.read("identity/oidc/key/apps"))["allowed_client_ids"] == [client_id]

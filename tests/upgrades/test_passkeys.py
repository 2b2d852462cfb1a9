"""A release without passkeys keeps requiring a second factor from the users whose second factor is a passkey."""

from __future__ import annotations

import hvac
import pytest
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.peers import CAVEAU, server_at
from caveau.tests.support.released import OLDEST, python

pytestmark = pytest.mark.long

CONFIG = """
storage "file" { path = "$HOME/data" }
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}
"""


def test_earlier_releases_issue_no_token_for_the_password_alone(releases, tmp_path):
    with server_at(tmp_path, CAVEAU, CONFIG) as server:
        root = hvac.Client(server.address)
        keys = root.sys.initialize(1, 1)
        root.sys.submit_unseal_key(keys["keys"][0])
        root.token = keys["root_token"]
        root.sys.enable_auth_method("userpass")
        root.write("identity/passkey/config", origins=[ORIGIN])
        for name in ("ann", "bob"):
            root.auth.userpass.create_or_update_user(name, "p")
        bob = root.auth.userpass.login("bob", "p", use_token=False)["auth"]["entity_id"]
        root.write("identity/mfa/login-enforcement/strict", mfa_method_ids=["passkey"], identity_entity_ids=[bob])
        ann, device, own = hvac.Client(server.address), Authenticator(), "identity/mfa/self/passkeys"
        ann.auth.userpass.login("ann", "p")
        ann.write(f"{own}/add", credential=device.create(ann.write(f"{own}/options", password="p")["data"]))
        ann.write(f"{own}/require", current_passkey=device.sign(ann.write(f"{own}/challenge")["data"]))

    # The oldest release does not unseal with the enforcement of self-service 2FA, whose fields it does not know.
    for directory in (directory for release, directory in releases.items() if release != OLDEST):
        with server_at(tmp_path, [*python(directory), "-m", "caveau"], CONFIG) as server:
            client = hvac.Client(server.address)
            client.sys.submit_unseal_key(keys["keys"][0])
            for name in ("ann", "bob"):
                auth = client.auth.userpass.login(name, "p", use_token=False)["auth"]
                assert not auth["client_token"]
                requirement = auth["mfa_requirement"]
                payload = {
                    method["id"]: [] for rule in requirement["mfa_constraints"].values() for method in rule["any"]
                }
                with pytest.raises(hvac.exceptions.Forbidden):
                    client.write("sys/mfa/validate", mfa_request_id=requirement["mfa_request_id"], mfa_payload=payload)

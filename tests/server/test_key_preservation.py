"""Requests that create a key do not replace one that is in use, even if they are repeated.

As in Vault 2.0.1, the second request is rejected or leaves the key unchanged. Only requests that explicitly generate a
new key, such as rotations, replace one.
"""

from contextlib import suppress
from typing import Any

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.harness import Server

TRANSIT = {"exportable": True, "allow_plaintext_backup": True}
ROOT = {"common_name": "Home", "key_type": "ec"}


async def read_key(server: Server, path: str, field: str) -> Any:
    """Return the key as a client reads it: a field of the response, or the whole body if ``field`` is empty."""
    response = await server.call("read", path)
    value = orjson.loads(orjson.dumps(response.data))[field] if field else response.body
    assert value
    return value


@pytest.mark.parametrize(("mount", "path", "first", "others", "where", "field"), [
    ("mounts/ssh", "ssh/config/ca", {"key_type": "ed25519"}, [{}, {"generate_signing_key": True}],
     "ssh/public_key", ""),
    ("mounts/transit", "transit/keys/a", TRANSIT, [TRANSIT, {}, {"type": "ed25519"}],
     "transit/export/encryption-key/a", "keys"),
    ("mounts/pki", "pki/root/generate/internal", ROOT, [ROOT, {**ROOT, "issuer_name": "next"}],
     "pki/cert/ca", "certificate"),
    ("mounts/pki", "pki/issuers/generate/root/internal", ROOT, [ROOT], "pki/cert/ca", "certificate"),
    ("auth/approle", "auth/approle/role/a", {}, [{}, {"token_ttl": "1h"}], "auth/approle/role/a/role-id", "role_id"),
    ("", "identity/oidc/client/a", {"key": "default"}, [{"key": "default"}, {"id_token_ttl": "1h"}],
     "identity/oidc/client/a", "client_secret"),
    ("", "identity/oidc/role/a", {"key": "default"}, [{"key": "default"}, {"ttl": "1h"}],
     "identity/oidc/role/a", "client_id"),
])  # fmt: skip
async def test_a_second_request_keeps_the_key(server, mount, path, first, others, where, field):
    if mount:
        await server.call("update", f"sys/{mount}", {"type": mount.partition("/")[2]})
    await server.call("update", path, first)
    before = await read_key(server, where, field)
    for again in others:
        with suppress(InvalidRequest):
            await server.call("update", path, again)
        assert await read_key(server, where, field) == before


async def test_applications_still_trust_a_signing_key_that_is_written_again(server):
    await server.call("update", "identity/oidc/key/a", {"algorithm": "ES256"})
    await server.call("update", "identity/oidc/role/user", {"key": "a"})  # only keys in use are published
    before = await read_key(server, "identity/oidc/.well-known/keys", "keys")
    for again in {"algorithm": "ES256"}, {"rotation_period": "48h"}:
        await server.call("update", "identity/oidc/key/a", again)
        assert await read_key(server, "identity/oidc/.well-known/keys", "keys") == before


async def test_a_backup_replaces_a_transit_key_only_by_force(server):
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/a", TRANSIT)
    backup = (await server.call("read", "transit/backup/a")).data["backup"]
    await server.call("update", "transit/keys/a/rotate")
    for path in "transit/restore", "transit/restore/a":
        with pytest.raises(InvalidRequest, match="already exists"):
            await server.call("update", path, {"backup": backup})
    assert len(await read_key(server, "transit/export/encryption-key/a", "keys")) == 2
    await server.call("update", "transit/restore/a", {"backup": backup, "force": True})
    assert len(await read_key(server, "transit/export/encryption-key/a", "keys")) == 1


async def test_the_authenticator_app_of_a_person_stays_valid(server):
    entity = (await server.call("update", "identity/entity", {"name": "ann"})).data["id"]
    method = await server.call("update", "identity/mfa/method/totp", {"issuer": "Home", "method_name": "app"})
    ids = {"method_id": method.data["method_id"], "entity_id": entity}
    generate = "identity/mfa/method/totp/admin-generate"
    assert (await server.call("update", generate, ids)).data["url"]
    before = await server.plain()
    again = await server.call("update", generate, ids)
    assert not again.data
    assert "already has a secret" in again.warnings[0]
    assert await server.plain() == before

"""PGP-encrypted shares and root tokens, and the backup of encrypted shares."""

import base64

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.seal.init import initialize
from caveau.server.seal.rekey import rotate_status
from caveau.storage.encryption import pgp

from .conftest import Node, PgpUser


async def test_init(node: Node, alice: PgpUser, bob: PgpUser) -> None:
    response = await initialize(
        node.core,
        secret_shares=2,
        secret_threshold=2,
        pgp_keys=[alice.public, bob.public],
        root_token_pgp_key=alice.public,
    )
    for person, message, encoded in zip((alice, bob), response["keys"], response["keys_base64"], strict=True):
        assert base64.b64decode(encoded).hex() == message
        share = person.read(bytes.fromhex(message))
        assert len(share) == 66
        status = await node.core.unseal(share)
    assert not status["sealed"]
    assert alice.read(base64.b64decode(response["root_token"])) == node.tokens[0]


async def test_rekey_with_backup(node: Node, alice: PgpUser, bob: PgpUser) -> None:
    keys = await node.open()
    status = await node.rekey.init(
        secret_shares=3,
        secret_threshold=2,
        pgp_keys=[alice.public, bob.public, alice.public],
        backup=True,
    )
    assert status["pgp_fingerprints"] == [alice.fingerprint, bob.fingerprint, alice.fingerprint]
    assert rotate_status(status)["backup"] is True
    for key in keys[:2]:
        response = await node.rekey.update(key, status["nonce"])
    a, b, c = response["keys"]
    stored = await node.store.get("core/rekey-backup")
    assert stored is not None
    assert alice.fingerprint.encode() not in stored
    backup = await node.rekey.backup()
    assert backup["nonce"] == status["nonce"]
    assert backup["keys"] == {alice.fingerprint: [a, c], bob.fingerprint: [b]}
    assert backup["keys_base64"][bob.fingerprint] == [response["keys_base64"][1]]
    await node.core.seal()
    await node.core.unseal(alice.read(bytes.fromhex(a)))
    assert not (await node.core.unseal(bob.read(bytes.fromhex(b))))["sealed"]
    await node.rekey.delete_backup()
    with pytest.raises(InvalidRequest, match="no backed-up keys found"):
        await node.rekey.backup()


async def test_backup_is_there_before_verification(node: Node, alice: PgpUser) -> None:
    keys = await node.open()
    status = await node.rekey.init(
        secret_shares=1, secret_threshold=1, pgp_keys=[alice.public], backup=True, require_verification=True
    )
    for key in keys[:2]:
        response = await node.rekey.update(key, status["nonce"])
    assert (await node.rekey.backup())["keys"] == {alice.fingerprint: response["keys"]}
    share = alice.read(bytes.fromhex(response["keys"][0]))
    assert (await node.rekey.verify(share, response["verification_nonce"]))["complete"]


async def test_generate_root(node: Node, alice: PgpUser) -> None:
    keys = await node.open()
    attempt = await node.root.init(pgp_key=alice.public)
    assert (attempt["pgp_fingerprint"], attempt["otp"]) == (alice.fingerprint, "")
    for key in keys[:2]:
        done = await node.root.update(key, attempt["nonce"])
    assert done["pgp_fingerprint"] == alice.fingerprint
    assert alice.read(base64.b64decode(done["encoded_token"])) == node.tokens[-1]


@pytest.mark.parametrize("use", ["shares", "root token", "rekey", "generate-root"])
async def test_the_cost_of_every_key_is_checked(node: Node, alice: PgpUser, monkeypatch, use: str) -> None:
    def reject(keys):
        assert keys == [base64.b64decode(alice.public).hex()]
        raise InvalidRequest("too slow")

    monkeypatch.setattr(pgp, "_run_trial", reject)
    one_share, key = {"secret_shares": 1, "secret_threshold": 1}, alice.public
    operations = {
        "shares": lambda: initialize(node.core, **one_share, pgp_keys=[key]),
        "root token": lambda: initialize(node.core, **one_share, root_token_pgp_key=key),
        "rekey": lambda: node.rekey.init(**one_share, pgp_keys=[key]),
        "generate-root": lambda: node.root.init(pgp_key=key),
    }
    if use in ("rekey", "generate-root"):
        await node.open()
    with pytest.raises(InvalidRequest, match="too slow"):
        await operations[use]()


async def test_the_delivery_of_encrypted_shares_is_verified_without_decrypting_them(node: Node, alice: PgpUser) -> None:
    keys = await node.open()
    status = await node.rekey.init(secret_shares=2, secret_threshold=2, pgp_keys=[alice.public] * 2, backup=True)
    for key in keys[: status["required"]]:
        result = await node.rekey.update(key, status["nonce"], verify_delivery=True)
    with pytest.raises(InvalidRequest, match="no backed-up keys"):  # they are not valid yet
        await node.rekey.backup()
    for message in result["keys"]:
        verified = await node.rekey.verify(message, result["verification_nonce"])
    assert verified["complete"]
    assert list((await node.rekey.backup())["keys"].values()) == [result["keys"]]
    await node.core.seal()
    for message in result["keys"]:
        status = await node.core.unseal(alice.read(bytes.fromhex(message)))
    assert not status["sealed"]

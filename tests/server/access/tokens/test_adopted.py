"""Batch tokens that Vault or OpenBao issued before the data was adopted."""

import base64
import os

import pytest
from caveau.server.access.tokens import adopted
from caveau.tests.support.adopting import protobuf
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KEY = bytes(range(32))
POLICIES, PATH, CREATED, TTL, NAMESPACE, NO_IDENTITY_POLICIES = 4, 5, 9, 10, 16, 21


async def old_token(server, fields, key=KEY):
    """Adopt ``KEY`` as the old server's key of term 1, and return a token that is encrypted with ``key``."""

    async def store_keys(txn):
        txn.put(adopted.batch_keys(server.tenant.namespace.prefix), adopted.dump_keys({1: KEY}))

    await server.tenant.store.run(store_keys)
    usual = {POLICIES: ["default"], PATH: "auth/token/create", CREATED: int(server.clock.time()), TTL: 60 * 10**9}
    nonce = os.urandom(12)
    sealed = b"\0\0\0\1\2" + nonce + AESGCM(key).encrypt(nonce, protobuf(usual | fields), None)
    return "hvb." + base64.urlsafe_b64encode(sealed).decode().rstrip("=")


async def test_an_old_batch_token_is_valid_until_it_expires(server):
    token = await old_token(server, {NAMESPACE: "root"})
    assert (await server.lookup(token))["policies"] == ("default",)
    server.clock.advance(61)
    assert not await server.alive(token)


@pytest.mark.parametrize(("fields", "key"), [
    ({}, bytes(32)), ({NAMESPACE: "team1"}, KEY), ({NO_IDENTITY_POLICIES: 1}, KEY),
], ids=["another key", "another namespace", "a restriction that cannot be enforced"])  # fmt: skip
async def test_an_old_batch_token_is_denied(server, fields, key):
    assert not await server.alive(await old_token(server, fields, key))

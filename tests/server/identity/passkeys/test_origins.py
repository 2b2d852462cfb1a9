"""Passkeys without explicit origins follow the server's public address."""

import pytest
from caveau.common.errors import CaveauError
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN

CONFIG = "identity/passkey/config"


async def move(server, address):
    """Set the public address, and return the origins at which passkeys then work."""
    await server.call("update", "sys/config/address", {"address": address})
    return list((await server.call("read", "identity/passkey/status")).data["origins"])


async def test_explicit_origins_take_precedence(server):
    assert await move(server, "https://other.example") == [ORIGIN]


async def test_a_passkey_survives_a_move_within_its_domain(server):
    device = await server.add_passkey()
    await move(server, f"{ORIGIN}:443/sub")
    await server.call("update", CONFIG, {"origins": []})
    assert (await server.call("read", CONFIG)).data == {"origins": (), "rp_id": "vault.example.com"}
    assert (await server.passkey_login(device))["client_token"]

    moved = "https://new.vault.example.com:8200"
    assert await move(server, moved) == [moved]
    assert (await server.send(await server.signed(device, origin=moved)))["client_token"]
    with pytest.raises(CaveauError):
        await server.passkey_login(device)


@pytest.mark.parametrize(("address", "has_passkeys"), [("https://other.example", True), ("https://10.0.0.1", False)])
async def test_a_move_to_another_domain_never_waives_the_second_factor(server, address, has_passkeys):
    device = await server.add_passkey()
    await server.require_passkey(device)
    await move(server, ORIGIN)
    await server.call("update", CONFIG, {"origins": []})
    assert await move(server, address) == [address] * has_passkeys
    assert not (await server.password_login())["client_token"]
    await move(server, ORIGIN)
    assert (await server.passkey_login(device))["client_token"]

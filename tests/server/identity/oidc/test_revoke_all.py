"""``operator repair -revoke-tokens`` also revokes the tokens that do not depend on a service token."""

import asyncio

from caveau.server.damage.lost_writes import LostWrites
from caveau.storage.damage.alarm import ALARM_FILE_NAME, Alarm
from caveau.storage.location import Location
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import add_user, allow, log_in


async def authorize(provider):
    server = provider.server
    await provider.register("wiki", client_id="wiki", key="fast", refresh_token_ttl=86400)
    provider.id = await add_user(server, "ann", allow("identity/self/*"))
    await server.call("update", "auth/userpass/users/ann", {"token_ttl": "1h"})
    provider.ada = await log_in(server, "ann")
    return await provider.tokens()


async def revoke_all(server, tmp_path):
    location = Location(tmp_path, is_raft=True)
    await asyncio.to_thread(Alarm(revoke_tokens=True).save, location.side_file(ALARM_FILE_NAME))
    server.core.lost_writes = LostWrites(location, server.core.storage_health)
    await server.core.lost_writes.load()
    await server.seal()
    await server.unseal()
    server.root = await server.tenant.create_root_token()


async def test_batch_tokens_and_refresh_tokens_are_revoked(provider, tmp_path):
    server = provider.server
    tokens = await authorize(provider)
    server.clock.advance(7200)  # the session has expired, so only its refresh token is left
    await server.reap()
    tokens = await provider.refresh(tokens)
    batch = await server.token(["default"], type="batch", no_parent=True)

    await revoke_all(server, tmp_path)
    new_batch = await server.token(["default"], type="batch", no_parent=True)

    for _ in range(2):  # before and after a restart
        assert (await provider.refresh(tokens)).get("error") == "invalid_grant"
        assert (await provider.userinfo(tokens["access_token"])).status == 401
        assert (await server.alive(batch), await server.alive(new_batch)) == (False, True)
        await server.seal()
        await server.unseal()


async def damage_session_index(server):
    (key,) = await server.keys_stored("namespaces/root/identity/refresh-session/")
    await damage(server, key)


async def test_a_damaged_index_of_refresh_tokens_does_not_prevent_the_unseal(provider, tmp_path):
    await authorize(provider)
    await damage_session_index(provider.server)
    await revoke_all(provider.server, tmp_path)
    assert not await provider.server.alive(provider.ada)

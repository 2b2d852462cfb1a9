"""``operator repair -revoke-tokens`` also revokes the tokens that do not depend on a service token."""

import asyncio

from caveau.server.lost_writes import LostWrites
from caveau.storage.repair.alarm import ALARM_FILE_NAME, Alarm
from caveau.storage.repair.location import Location
from caveau.tests.server.identity.accounts import add_user, allow, log_in


async def test_batch_tokens_and_refresh_tokens_are_revoked(provider, tmp_path):
    server = provider.server
    await provider.register("wiki", client_id="wiki", key="fast", refresh_token_ttl=86400)
    provider.id = await add_user(server, "ann", allow("identity/self/*"))
    await server.call("update", "auth/userpass/users/ann", {"token_ttl": "1h"})
    provider.ada = await log_in(server, "ann")
    tokens = await provider.tokens()
    server.clock.advance(7200)  # the session has expired, so only its refresh token is left
    await server.reap()
    tokens = await provider.refresh(tokens)
    batch = await server.token(["default"], type="batch", no_parent=True)

    location = Location(tmp_path, is_raft=True)
    await asyncio.to_thread(Alarm(revoke_tokens=True).save, location.side_file(ALARM_FILE_NAME))
    server.core.lost_writes = LostWrites(location, server.core.storage_health)
    await server.core.lost_writes.load()
    await server.seal()
    await server.unseal()
    server.root = await server.tenant.create_root_token()
    new_batch = await server.token(["default"], type="batch", no_parent=True)

    for _ in range(2):  # before and after a restart
        assert (await provider.refresh(tokens)).get("error") == "invalid_grant"
        assert (await provider.userinfo(tokens["access_token"])).status == 401
        assert (await server.alive(batch), await server.alive(new_batch)) == (False, True)
        await server.seal()
        await server.unseal()

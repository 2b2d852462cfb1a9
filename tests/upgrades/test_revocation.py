"""A downgrade revives no revoked token, even before the tokens have been deleted."""

from __future__ import annotations

import asyncio
import contextlib
import time

import pytest
from caveau.storage.sqlite import SqliteStore
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, log_in
from caveau.tests.server.identity.test_session_revocations import revoke_all, without_cleanup
from caveau.tests.support.peers import server_at
from caveau.tests.support.released import RELEASES, parameter, python

from .changes.comparison import Api

CONFIG = """
storage "sqlite" { path = "$HOME/data" }
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
}
"""


async def fill(path):
    """Return the unseal key, the revoked tokens and the valid ones. The cleanup of the user "late" is unfinished."""
    store = SqliteStore(path)
    await store.open()
    server, revoked, valid = Server(store), [], []
    server.clock.advance(time.time() - server.clock.time())
    await server.start()

    async def log_in_twice(name):
        for kind in ("service", "batch"):
            await server.call("update", f"auth/userpass/users/{name}", {"token_type": kind})
            yield await log_in(server, name)

    for name, cleanup in (("done", contextlib.nullcontext()), ("late", without_cleanup())):
        entity = await add_user(server, name)
        revoked += [token async for token in log_in_twice(name)]
        with cleanup:
            await revoke_all(server, entity)
            if name == "done":
                await server.reap()
                valid += [token async for token in log_in_twice(name)]
            else:
                await server.core.stop()
    await store.close()
    return server.keys[0], revoked, valid


@pytest.mark.slow
@pytest.mark.parametrize("release", [*map(parameter, RELEASES)])
def test_an_earlier_release_rejects_the_revoked_tokens(releases, release, tmp_path):
    key, revoked, valid = asyncio.run(fill(tmp_path / "data"))
    with server_at(tmp_path, [*python(releases[release]), "-m", "caveau"], CONFIG) as server:
        api = Api(server)
        api.write("sys/unseal", {"key": key})
        assert [api.accepts(token) for token in (*revoked, *valid)] == [False] * 4 + [True] * 2

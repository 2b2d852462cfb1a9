"""Conformance tests that every database plugin must pass.

A subclass provides the fixtures ``settings`` (connection settings), ``server`` and ``create`` (creation statements).
"""

import asyncio
import contextlib
import time

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.engines.database.servers import Credential, DatabaseFailed, DatabaseServer, Refused
from caveau.tests.engines.database.dropping_proxy import DroppingProxy
from caveau.tests.server.harness import Server

HOUR = 3600.0
SPECIAL_STRINGS = ["""a"b'c""", "a\\", "a;--", "a b", "{{password}}", "$$", "ä"]
"""User-controlled names and passwords that contain SQL metacharacters."""


class Conformance:
    impossible: frozenset[str] = frozenset()
    """Strings that the database does not accept as names."""
    plugin: str
    change: bytes
    """A regular expression that matches a password change in the bytes sent to the database."""

    async def test_user_lifecycle(self, server, create):
        await server.verify()
        assert not await server.exists("someone")
        await server.create(create, "someone", Credential("First-password"), time.time() + HOUR)
        assert await server.exists("someone")
        assert await server.can_log_in("someone", "First-password")
        assert not await server.can_log_in("someone", "Other-password")
        await server.set_credential((), "someone", Credential("Other-password"))
        assert await server.can_log_in("someone", "Other-password")
        assert not await server.can_log_in("someone", "First-password")
        await server.extend((), "someone", time.time() + 2 * HOUR)
        await server.drop((), "someone")
        assert not await server.exists("someone")
        assert not await server.can_log_in("someone", "Other-password")
        await server.drop((), "someone")  # as after a crash

    @pytest.mark.parametrize("text", SPECIAL_STRINGS)
    async def test_special_characters_are_escaped(self, server, create, text):
        password, other = f"{text}-Password", f"Another-{text}"
        if text in self.impossible:
            with pytest.raises((DatabaseFailed, InvalidRequest)):
                await server.create(create, text, Credential(password), time.time() + HOUR)
            return
        await server.create(create, text, Credential(password), time.time() + HOUR)
        assert await server.can_log_in(text, password)
        await server.set_credential((), text, Credential(other))
        assert await server.can_log_in(text, other)
        await server.drop((), text)
        assert not await server.exists(text)

    async def test_a_creation_that_fails_can_be_undone(self, server, create):
        with pytest.raises((DatabaseFailed, InvalidRequest)) as failed:
            await server.create(
                [*create, "NONSENSE '{{password}}' {{password}}"], "half", Credential("hunter2"), time.time() + HOUR
            )
        assert "hunter2" not in str(failed.value)
        await server.drop((), "half")  # the engine does this too, because not every database rolls back statements
        assert not await server.exists("half")

    async def test_only_existing_users_get_passwords(self, server):
        with pytest.raises(Refused) as failed:
            await server.set_credential((), "nobody", Credential("hunter2"))
        assert "hunter2" not in str(failed.value)
        assert not await server.exists("nobody")

    @pytest.mark.parametrize("path", ["rotate-role/app", "rotate-root/db"])
    async def test_password_survives_a_lost_response(self, settings, server, create, path):
        """The connection drops after the change is sent, and the database receives it much later."""
        caveau = await Server().start(("database",))
        first, root = "First-password", (settings["username"], settings["password"])
        await server.create(create, "kept", Credential(first), time.time() + HOUR)

        async def check_logins() -> DatabaseServer:
            """Log in with the stored passwords of the root user and the static user, and return the connection."""
            await caveau.call("update", "database/reset/db")
            _, connected = await caveau.tenant.router.get("database/").engine.connect("db")
            creds = (await caveau.call("read", "database/static-creds/app")).data
            assert await connected.can_log_in("kept", creds["password"])
            return connected

        async with DroppingProxy(settings, self.change) as proxy:
            connection = {"plugin_name": self.plugin, "allowed_roles": "*", **proxy.settings}
            await caveau.call("update", "database/config/db", connection)
            role = {"db_name": "db", "username": "kept", "rotation_period": "24h"}
            role |= {"password": first, "skip_import_rotation": True}
            await caveau.call("update", "database/static-roles/app", role)
            proxy.cutting = True
            with pytest.raises(CaveauError):
                await caveau.call("update", f"database/{path}")
            await wait_for_retry(caveau)
            await proxy.deliver()
            await check_logins()
            caveau.clock.advance(900)
            await caveau.reap()
            root_connection = await check_logins()
            assert not await root_connection.can_log_in(*(("kept", first) if path == "rotate-role/app" else root))
            await root_connection.set_credential((), root[0], Credential(root[1]))  # other tests need it
            await caveau.seal()
        await server.drop((), "kept")


class ConformanceWithStatements(Conformance):
    """For databases whose passwords are changed by statements, which can be wrong."""

    harmless = "SELECT 1"
    """A statement that changes nothing."""

    async def test_wrong_statements_do_not_lock_the_root_user_out(self, settings, server):
        with pytest.raises(Refused, match="check root_rotation_statements"):
            await server.set_credential([self.harmless], settings["username"], Credential("Other-password"))
        assert await server.can_log_in(settings["username"], settings["password"])
        await server.close()
        await server.verify()


async def wait_for_retry(caveau: Server) -> None:
    """Wait until Caveau has retried the interrupted work at least once."""
    with contextlib.suppress(NotFound):  # no intents are left
        while True:
            intents = (await caveau.call("list", "sys/intents")).data["key_info"]
            if all(intent["failures"] for intent in intents.values()):
                return
            await asyncio.sleep(0.01)

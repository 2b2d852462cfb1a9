"""Tests that users of a real database keep working after roles are migrated from Vault or OpenBao."""

import time
from datetime import UTC, datetime

import pytest
from caveau.framework import Lease
from caveau.tests.engines.database.conftest import CREATE, PLUGIN, Databases
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount
from caveau.tests.support.postgresql import Cluster

HOUR = 3600
NANOSECONDS = 10**9


def go_timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat().replace("+00:00", "123Z")


class OldDatabase(Databases):
    """A server without mounts, and a database with a root user and the user ``app``. ``now`` is the server's time."""

    async def start(self) -> OldDatabase:
        self.now = self.server.clock.now = time.time()
        await self.server.start()
        self.app = self.root.replace("root", "app")
        await self.sql(f"CREATE ROLE {self.root} LOGIN CREATEROLE PASSWORD 'first'")
        await self.sql(f"CREATE ROLE {self.app} LOGIN PASSWORD 'of-app'")
        await self.sql(f"GRANT {self.app} TO {self.root} WITH ADMIN OPTION")
        return self

    async def adopt(self, **entries):
        url = self.cluster.url("postgres", "{{username}}", "{{password}}")
        connection = {
            "plugin_name": PLUGIN, "plugin_version": "", "allowed_roles": ["*"], "password_policy": "",
            "connection_details": {"connection_url": url, "username": self.root, "password": "first"},
            "root_credentials_rotate_statements": [], "skip_static_role_import_rotation": True,
            "rotation_period": 24 * HOUR * NANOSECONDS, "disable_automated_rotation": False,
        }  # fmt: skip
        stored = {"config/shop": connection, "static-role/app": self.static_role(), **entries}
        return await adopt_mount(self.server, "database", stored)

    def static_role(self, password: str = "of-app"):
        account = {
            "username": self.app, "password": password, "private_key": None, "revoke_user_on_delete": False,
            "last_vault_rotation": go_timestamp(self.now - 23 * HOUR), "rotation_period": 24 * HOUR * NANOSECONDS,
        }  # fmt: skip
        return {
            "db_name": "shop", "statements": {}, "default_ttl": 0, "max_ttl": 0, "credential_type": 0,
            "credential_config": None, "static_account": account,
        }  # fmt: skip


@pytest.fixture
async def old(postgresql: Cluster):
    harness = await OldDatabase(Server(), postgresql, f"root{time.monotonic_ns()}").start()
    yield harness
    await harness.server.core.stop()


async def test_a_static_role_keeps_its_password_until_its_rotation_is_due(old):
    assert not (await old.adopt()).warnings
    creds = await old("read", "static-creds/app")
    assert (creds["username"], creds["password"], creds["rotation_period"]) == (old.app, "of-app", 24 * HOUR)
    assert HOUR - 60 <= creds["ttl"] <= HOUR
    connection = await old("read", "config/shop")
    assert (connection["rotation_period"], connection["skip_static_role_import_rotation"]) == (24 * HOUR, True)
    old.server.clock.advance(HOUR + 1)
    await old.server.reap()
    assert (await old("read", "static-creds/app"))["password"] != "of-app"
    assert await old.works("app")


async def test_a_password_whose_change_was_interrupted(old):
    await old.sql(f"ALTER ROLE {old.app} PASSWORD 'new-of-app'")
    change = {
        "credential_type": 0, "new_password": "new-of-app", "new_public_key": None, "new_private_key": None,
        "role_name": "app", "username": old.app, "last_vault_rotation": go_timestamp(old.now - 23 * HOUR),
    }  # fmt: skip
    log = {"type": "staticRotationKey", "data": change, "created_at": int(old.now)}
    await old.adopt(**{"wal/1": log})
    assert await old.works("app")
    await old.server.reap()
    assert await old.works("app")


async def test_a_root_password_whose_change_was_interrupted(old):
    await old.sql(f"ALTER ROLE {old.root} PASSWORD 'second'")
    change = {"ConnectionName": "shop", "UserName": old.root, "NewPassword": "second", "OldPassword": "first"}
    await old.adopt(**{"wal/1": {"type": "rotateRootWALKey", "data": change, "created_at": int(old.now)}})
    await old("update", "rotate-role/app")
    assert await old.works("app")


async def test_roles_create_users_and_old_leases_remove_theirs(old):
    role = {
        "db_name": "shop", "statements": {"creation": [CREATE], "revocation": ['DROP ROLE "{{name}}"']},
        "default_ttl": HOUR * NANOSECONDS, "max_ttl": 24 * HOUR * NANOSECONDS, "credential_type": 0,
        "credential_config": None, "static_account": None,
    }  # fmt: skip
    assert not (await old.adopt(**{"role/web": role})).warnings
    creds = (await old.server.call("read", "database/creds/web")).data
    assert await old.login(creds["username"], creds["password"])
    engine = old.server.tenant.router.get("database/").engine
    internal = {
        "secret_type": "creds", "username": creds["username"], "role": "web", "db_name": "shop",
        "revocation_statements": None,
    }  # fmt: skip
    kind, internal = engine.adopted_lease("creds", internal)
    await engine.revoke(None, Lease(kind, internal=internal))
    assert not await old.login(creds["username"], creds["password"])


async def test_unknown_plugin_is_reported_but_kept(old):
    other = {"plugin_name": "oracle-database-plugin", "connection_details": {"username": "x", "password": "made-up"}}
    report = await old.adopt(**{"config/other": other})
    assert [item.path for item in report.warnings] == ["database/config/other"]
    assert (await old("read", "config/other"))["plugin_name"] == "oracle-database-plugin"

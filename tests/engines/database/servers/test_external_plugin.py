"""Tests for external database plugins. The test plugin stores each user as a file that contains the password."""

import asyncio
import os
import signal
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest
import pytest_asyncio
from caveau.common.errors import InvalidRequest
from caveau.engines.database.connection_routes import ConnectionRoutes
from caveau.engines.database.credential_types import CREDENTIAL_TYPES, to_database_credential
from caveau.engines.database.servers import DatabaseFailed, PluginRolledBack
from caveau.tests.engines.database.certificates import credential_config
from caveau.tests.plugins.building import rooms
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.waiting import eventually

# The plugin takes half a second to start, so the tests share it.
pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]

_numbers = count()


@pytest.fixture(scope="module")
def program():
    return replace(rooms("database"), name="folder")


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(program):
    """A server that all tests share, so that the plugin starts only once."""
    path = Path(program.path)
    server = await Server(plugin_directory=str(path.parent)).start()
    registration = {"command": path.name, "sha256": program.sha256, "args": ["database"]}
    await server.call("update", "sys/plugins/catalog/database/folder", registration)
    process = await programs(server).acquire(program)
    yield server
    await programs(server).release(process)
    await server.seal()


def programs(server):
    return server.tenant.namespaces.plugins.process_pool


class Files:
    """Test harness for the server and the file-based database. Each test gets its own mount."""

    def __init__(self, server, folder):
        self.server, self.folder, self.point = server, folder, f"files{next(_numbers)}"

    async def __call__(self, op, path, **data):
        return await self.server.call(op, f"{self.point}/{path}", data)

    async def users(self):
        """Return the credentials of all users except the root user."""

        def read():
            return {file.name: file.read_text() for file in self.folder.iterdir() if file.name not in ("root", "hung")}

        return await asyncio.to_thread(read)

    async def revoke_leases(self):
        await self.server.call("update", f"sys/leases/revoke-prefix/{self.point}", {"sync": True})


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "root").write_text("first")
    return tmp_path


@pytest_asyncio.fixture(loop_scope="module")
async def files(server, folder):
    harness = Files(server, folder)
    await server.call("update", f"sys/mounts/{harness.point}", {"type": "database"})
    root = {"username": "root", "password": "first"}
    await harness("update", "config/files", plugin_name="folder", allowed_roles="*", folder=str(folder), **root)
    await harness("update", "roles/app", db_name="files")
    return harness


async def test_user_exists_until_its_lease_is_revoked(files):
    response = await files("read", "creds/app")
    user = response.data
    assert user["username"].startswith("app-root-")
    assert await files.users() == {user["username"]: user["password"]}
    await files.server.call("update", "sys/leases/renew", {"lease_id": response.lease.id})
    await files.server.call("update", "sys/leases/revoke", {"lease_id": response.lease.id, "sync": True})
    assert not await files.users()


async def test_plugin_validates_its_settings(files):
    with pytest.raises(InvalidRequest, match="folder is required"):
        await files("update", "config/other", plugin_name="folder", verify_connection=False)
    wrong = {"folder": str(files.folder), "username": "root", "password": "hunter2"}
    with pytest.raises(InvalidRequest, match="may not log in") as refused:
        await files("update", "config/other", plugin_name="folder", **wrong)
    assert "hunter2" not in str(refused.value)
    others = {"port": 6379, "ratio": 1.5, "tls": False, "note": "", "hosts": ["a", None, {"b": True}]}
    await files("update", "config/other", plugin_name="folder", verify_connection=False, **wrong, **others)
    details = (await files("read", "config/other")).data["connection_details"]
    del wrong["password"]
    assert details == {**wrong, **others, "supported_credential_types": [*CREDENTIAL_TYPES]}


async def test_users_are_created_while_the_root_password_changes(files):
    await asyncio.gather(files("update", "rotate-root/files"), *(files("read", "creds/app") for _ in range(8)))
    assert len(await files.users()) == 8
    await files.revoke_leases()
    assert not await files.users()


async def test_a_static_role(files):
    await files("update", "static-roles/web", db_name="files", username="web", rotation_period="1h")
    first = (await files("read", "static-creds/web")).data["password"]
    assert await files.users() == {"web": first}
    await files("update", "rotate-role/web")
    second = (await files("read", "static-creds/web")).data["password"]
    assert first != second == (await files.users())["web"]


async def test_unverifiable_password_is_accepted(files):
    settings = {"db_name": "files", "username": "web", "rotation_period": "1h", "skip_import_rotation": True}
    assert not (await files("update", "static-roles/web", password="known", **settings)).warnings
    assert (await files("read", "static-creds/web")).data["password"] == "known"


async def test_keys_instead_of_passwords(files):
    key = {"db_name": "files", "credential_type": "rsa_private_key"}
    await files("update", "roles/key", **key)
    user = (await files("read", "creds/key")).data
    assert (await files.users())[user["username"]] == to_database_credential(
        "rsa_private_key", user["rsa_private_key"]
    ).public_key
    await files("update", "static-roles/web", username="web", rotation_period="1h", **key)
    private = (await files("read", "static-creds/web")).data["rsa_private_key"]
    assert (await files.users())["web"] == to_database_credential("rsa_private_key", private).public_key


@pytest.fixture
def authority(tmp_path_factory):
    return credential_config(CertificateAuthority(tmp_path_factory.mktemp("authority")))


async def test_certificates_instead_of_passwords(files, authority):
    config = {**authority, "common_name_template": "{{.RoleName}}"}
    kind = {"credential_type": "client_certificate", "credential_config": config}
    await files("update", "roles/certified", db_name="files", **kind)
    user = (await files("read", "creds/certified")).data
    assert (await files.users())[user["username"]] == "CN=certified"


async def test_external_plugin_overrides_builtin_for_new_connections(files, program):
    name = "redis-database-plugin"
    builtin_settings = {"host": REFUSING_ADDRESS, "username": "root", "password": "first", "verify_connection": False}
    await files("update", "config/old", plugin_name=name, **builtin_settings)
    registration = {"command": Path(program.path).name, "sha256": program.sha256, "args": ["database"]}
    await files.server.call("update", f"sys/plugins/catalog/database/{name}", {**registration, "version": "1.0.0"})
    await files("update", "config/old", plugin_name=name, **builtin_settings)
    assert not (await files("read", "config/old")).data["plugin_version"]
    await files("update", "config/new", plugin_name=name, folder=str(files.folder))
    config = (await files("read", "config/new")).data
    assert (config["plugin_version"], config["running_plugin_version"]) == ("v1.0.0", "v1.0.0")


async def test_rejected_statement_leaves_no_intent(files):
    await files("update", "roles/app", creation_statements="refuse")
    with pytest.raises(PluginRolledBack, match=r"syntax error near \.\.\."):
        await files("read", "creds/app")
    assert not await files.server.tenant.intents.all()


def kill_plugin(server):
    """Kill the plugin process."""
    (process,) = programs(server)._shared.values()
    os.kill(process._process.pid, signal.SIGKILL)


async def interrupt_rotation(files, path):
    """Start a rotation, kill the plugin before it responds, and wait for the recovery."""
    change = asyncio.create_task(files("update", path))
    await eventually(lambda: asyncio.to_thread((files.folder / "hung").exists))
    kill_plugin(files.server)
    with pytest.raises(DatabaseFailed, match="exited before it responded"):
        await change
    await files.server.wait_for_intents()


async def test_a_root_password_whose_change_was_interrupted_is_found(files):
    await files("update", "config/files", root_rotation_statements="hang once")
    await interrupt_rotation(files, "rotate-root/files")
    assert await asyncio.to_thread((files.folder / "root").read_text) != "first"
    await files("read", "creds/app")


async def test_a_rejected_root_password_is_not_stored_if_the_plugin_never_verifies(files):
    await files("update", "config/files", root_rotation_statements="refuse", never_verify=True)
    with pytest.raises(PluginRolledBack, match="too simple"):
        await files("update", "rotate-root/files")
    await files.server.wait_for_intents()
    await files("update", "reset/files")
    await files("read", "creds/app")


async def test_an_interrupted_change_of_a_password_is_completed(files):
    settings = {"db_name": "files", "username": "web", "rotation_period": "1h"}
    await files("update", "static-roles/web", **settings)
    before = await files.users()
    await files("update", "static-roles/web", rotation_statements="hang once")
    await interrupt_rotation(files, "rotate-role/web")
    after = await files.users()
    assert before != after == {"web": (await files("read", "static-creds/web")).data["password"]}


async def test_orphaned_user_with_unknown_name_is_logged(files, caplog):
    await files("update", "roles/app", creation_statements="hang")
    creation = asyncio.create_task(files("read", "creds/app"))
    await eventually(files.users)
    kill_plugin(files.server)
    with pytest.raises(DatabaseFailed, match="exited before it responded"):
        await creation
    await eventually(lambda: "may have an orphaned user of the role app" in caplog.text)
    await files("update", "roles/app", creation_statements="")
    await files("read", "creds/app")  # the plugin is restarted


@pytest.mark.parametrize(("path", "data"), [("database/folder", {}), ("backend", {"plugin": "folder"})])
async def test_connections_are_reset_when_their_plugin_is_reloaded(files, path, data, monkeypatch):
    closed = []
    monkeypatch.setattr(ConnectionRoutes, "_close_all", lambda _, name: closed.append(name))
    assert not (await files.server.call("update", f"sys/plugins/reload/{path}", data)).warnings
    assert "files" in closed


async def test_plugin_gets_the_rollback_statements(files):
    await files("update", "roles/app", creation_statements=["roll back"], rollback_statements=["undo"])
    with pytest.raises(PluginRolledBack, match=r"rolled back with \[undo\]"):
        await files("read", "creds/app")

"""Tests for database connections: only working settings are stored, and passwords are never returned."""

import asyncio
import contextlib
import itertools
from functools import partial

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.connection import Connection
from caveau.tests.engines.database.conftest import PLUGIN
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS


async def test_a_password_from_a_file_that_ends_in_a_newline(databases):
    await databases.configure("saved", password="first\n")
    await databases("update", "rotate-root/saved")


async def test_settings_are_shown_as_they_were_written(databases):
    """Terraform and Salt compare them with the desired state, and would otherwise rewrite them on every run."""
    written = {"max_open_connections": 3, "max_idle_connections": 2, "max_connection_lifetime": "5s"}
    response = await databases.server.call("update", "database/config/pg", written)
    assert not response.warnings
    assert written.items() <= (await databases("read", "config/pg"))["connection_details"].items()
    details = {"tls_ca": "a", "tls_certificate": "b", "private_key": "c", "tls_certificate_key": "d", "pem_bundle": "e"}
    details_read = Connection(details=details).wire()["connection_details"]
    assert details_read == {"tls_ca": "a", "tls_certificate": "b", "tls_certificate_key": "d"}


async def test_a_password_with_the_escapes_of_a_url(databases):
    await databases.sql(f"ALTER ROLE {databases.root} PASSWORD 'a@b%c'")
    await databases.configure(password="a%40b%25c", disable_escaping=True)
    await databases("update", "config/pg", allowed_roles="*")
    await databases("update", "rotate-root/pg")
    await databases("update", "reset/pg")


async def test_a_connection_is_shown_without_its_password(databases):
    config = await databases("read", "config/pg")
    assert config["plugin_name"] == PLUGIN
    assert config["connection_details"]["username"] == databases.root
    assert "first" not in str(config)
    assert await databases("list", "config") == {"keys": ["pg"]}


async def test_after_a_rotation_only_the_server_knows_the_root_password(databases):
    await databases("update", "rotate-root/pg")
    assert not await databases.login(databases.root, "first")
    await databases("update", "reset/pg")
    await databases("update", "rotate-root/pg")
    assert await databases("update", f"reload/{PLUGIN}") == {"connections": ["pg"], "count": 1}
    await databases("update", "reset/pg")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"password": "hunter2"}, "password authentication failed"),
        ({"plugin_name": "x"}, "plugin not found in the catalog: x"),
        ({"connection_url": f"postgres://a:hunter2@{REFUSING_ADDRESS}/x"}, "error verifying connection"),
        ({"username_template": "{{foo}}"}, "unable to initialize username template"),
        (
            {
                "plugin_name": "mssql-database-plugin",
                "connection_url": f"sqlserver://a:b@{REFUSING_ADDRESS}?tlsmin=1.3",
            },
            "tlsmin is not supported",
        ),
    ],
)
async def test_failing_settings_are_not_stored(databases, settings, message):
    before = await databases("read", "config/pg")
    with pytest.raises(InvalidRequest, match=message) as refused:
        await databases("update", "config/pg", settings)
    assert "hunter2" not in str(refused.value)
    assert await databases("read", "config/pg") == before


async def test_unknown_settings_are_reported(databases):
    response = await databases.server.call("update", "database/config/pg", {"max_open_conections": 8})
    assert response.warnings == ["Endpoint ignored these unrecognized parameters: [max_open_conections]"]


async def test_a_connection_that_is_not_verified_may_lack_its_password(databases):
    """This happens when an export, which contains no secrets, is applied."""
    url = f"postgres://{{{{username}}}}:{{{{password}}}}@{REFUSING_ADDRESS}/x"
    connection = {"plugin_name": PLUGIN, "connection_url": url, "username": "a", "verify_connection": False}
    response = await databases.server.call("update", "database/config/other", connection)
    assert response.warnings == ["password is missing: the database cannot be used without it"]
    assert (await databases.server.call("read", "database/config/other")).data["verify_connection"] is False


async def test_changes_are_verified_as_the_connection_was(databases):
    url = f"postgres://a@{REFUSING_ADDRESS}/x"
    await databases("update", "config/other", plugin_name=PLUGIN, connection_url=url, verify_connection=False)
    await databases("update", "config/other", allowed_roles="*")
    with pytest.raises(InvalidRequest, match="error verifying connection"):
        await databases("update", "config/other", verify_connection=True)


async def test_a_password_in_the_url_cannot_be_rotated(databases):
    url = databases.cluster.url("postgres", databases.root, "first")
    response = await databases.server.call("update", "database/config/pg", {"connection_url": url})
    assert "use a templated url" in response.warnings[0]
    with pytest.raises(InvalidRequest, match="unable to rotate root credentials"):
        await databases("update", "rotate-root/pg")
    assert "first" not in str(await databases("read", "config/pg"))


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("root:hunter@2@tcp(db:3306)/", "root:xxxxx@tcp(db:3306)/"),
        ("{{username}}:{{password}}@tcp(db:3306)/", "{{username}}:{{password}}@tcp(db:3306)/"),
        ("postgres://a:hunter@2@db/x", "postgres://a:xxxxx@db/x"),
        (
            "postgres://a@db/x?sslpassword=hunter2&sslmode=require",
            "postgres://a@db/x?sslpassword=xxxxx&sslmode=require",
        ),
        ("postgres://db/x?user=a&password={{password}}", "postgres://db/x?user=a&password={{password}}"),
        ("a=b:hunter2@tcp(db:3306)/", "a=b:xxxxx@tcp(db:3306)/"),
        ("host=db password=x:hunter@2 user=a", "host=db password=xxxxx user=a"),
        (r"password = 'hunter\' user=2' host=db", "password = xxxxx host=db"),
        ("host=db user=a password='{{password}}'", "host=db user=a password='{{password}}'"),
        ("server=db;user id=sa;password=hunter 2;port=1433", "server=db;user id=sa;password=xxxxx;port=1433"),
        ("server=db;Password=hunter2;", "server=db;Password=xxxxx;"),
    ],
)
def test_passwords_in_urls_are_hidden(url, shown):
    assert Connection(details={"connection_url": url}).wire()["connection_details"] == {"connection_url": shown}


ODD_VALUES = [
    "",
    "x" * 5000,
    "a\0b",
    10**30,
    -1,
    True,
    None,
    [],
    ["a", 1],
    {"a": {"b": 10**30}},
    "{{",
    "postgres://[",
]


SETTINGS = ("connection_url", "username", "password", "username_template", "tls_ca", "max_open_connections",
            "allowed_roles", "something_else")  # fmt: skip


async def test_odd_values_are_stored_or_rejected(databases):
    settings = {
        "plugin_name": PLUGIN,
        "connection_url": "postgres://{{username}}:{{password}}@" + REFUSING_ADDRESS + "/x",
        "username": "a",
        "verify_connection": False,
    }
    for setting, value in itertools.product(SETTINGS, ODD_VALUES):
        with contextlib.suppress(InvalidRequest):
            await databases("update", "config/odd", {**settings, setting: value})
            await databases("read", "config/odd")


async def test_deleting_a_connection_logs_the_root_user_out(databases):
    sessions = f"SELECT 1 FROM pg_stat_activity WHERE usename = '{databases.root}'"
    await databases("update", "reset/pg")
    assert await databases.sql(sessions)
    await databases("delete", "config/pg")
    async with asyncio.timeout(120):
        while await databases.sql(sessions):
            pass


async def test_a_namespace_learns_nothing_about_the_files_of_the_server(tmp_path):
    """A namespace can pass a certificate as text, or the path of a file that the operator allows."""
    ca = await asyncio.to_thread(CertificateAuthority, tmp_path)
    pair = await asyncio.to_thread(ca.issue, "client")
    texts = [await asyncio.to_thread(path.read_text) for path in (ca.pem, pair.cert, pair.key)]
    server = await Server(namespace_files_directory=str(tmp_path)).start(("database",))
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/mounts/database", {"type": "database"}, namespace="team/")

    async def configure(namespace: str, *files: object) -> None:
        settings = {
            "plugin_name": "elasticsearch-database-plugin", "url": f"https://{REFUSING_ADDRESS}", "username": "a",
            "password": "b", "verify_connection": False,
            **dict(zip(("ca_cert", "client_cert", "client_key"), map(str, files), strict=False)),
        }  # fmt: skip
        await server.call("update", "database/config/search", settings, namespace=namespace)

    messages = set()
    for path in ("/etc/passwd", "/nonexistent", "/", tmp_path / "missing", f"{tmp_path}/../{tmp_path.name}/ca.pem"):
        with pytest.raises(InvalidRequest) as refused:
            await configure("team/", path)
        messages.add(str(refused.value))
    assert len(messages) == 1
    await configure("team/", ca.pem, pair.cert, pair.key)
    await configure("team/", *texts)
    details = (await server.call("read", "database/config/search", namespace="team/")).data["connection_details"]
    assert (details["client_cert"], "client_key" in details) == (texts[1], False)
    await configure("", f"{tmp_path}/../{tmp_path.name}/ca.pem")
    await server.seal()


async def test_an_unverified_connection_can_be_reset_while_its_database_is_down():
    server = await Server().start(("database",))
    settings = {"plugin_name": PLUGIN, "connection_url": f"postgres://root@{REFUSING_ADDRESS}/x"}
    await server.call("update", "database/config/pg", settings | {"verify_connection": False})
    assert (await server.call("update", "database/reset/pg")).data is None
    await server.seal()


@pytest.mark.parametrize("setting", ["tls_certificate_key", "tls_certificate"])
async def test_only_a_caller_who_may_update_a_private_key_reads_it(databases, setting):
    key = "-----BEGIN PRIVATE KEY-----"
    stored = Connection(plugin_name="mysql-database-plugin", details={setting: key, "tls_ca": "public"})
    await databases.server.tenant.router.get("database/").engine.system.transact(partial(_put_connection, stored))
    for rule, expected in (
        ('capabilities = ["read"]', {}),
        ('capabilities = ["read", "update"]\nallowed_parameters = { allowed_roles = [] }', {}),
        ('capabilities = ["read", "update"]', {setting: key}),
    ):
        await databases.server.policy("reader", f'path "database/config/*" {{ {rule} }}')
        response = await databases.server.call(
            "read", "database/config/a", token=await databases.server.token(["reader"])
        )
        assert response.data["connection_details"] == {"tls_ca": "public", **expected}


async def _put_connection(connection, view):
    view.put("config/a", connection.dump())

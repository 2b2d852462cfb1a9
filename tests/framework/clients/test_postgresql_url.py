"""libpq parameters in the connection URL: each one takes effect, is safely ignored, or is rejected."""

import asyncio
import logging
import ssl
from pathlib import Path
from urllib.parse import quote, urlencode

import asyncpg
import pytest
from caveau.common.errors import InvalidRequest
from caveau.common.trust import client_context
from caveau.framework.clients import postgresql_url
from caveau.framework.clients.postgresql_url import Url
from caveau.framework.server_files import ServerFiles
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.postgresql import Cluster

PARAMETERS = {
    "application_name": "mine",
    "channel_binding": "prefer",
    "client_encoding": "UTF8",
    "connect_timeout": "10",
    "default_query_exec_mode": "simple_protocol",
    "fallback_application_name": "other",
    "gssencmode": "disable",
    "keepalives": "1",
    "keepalives_count": "5",
    "keepalives_idle": "60",
    "keepalives_interval": "20",
    "load_balance_hosts": "random",
    "options": "-c geqo=off",
    "sslmode": "prefer",
    "sslsni": "1",
    "target_session_attrs": "any",
    "tcp_user_timeout": "30000",
}


async def test_all_parameters_together(postgresql: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    database = await asyncio.to_thread(postgresql.create_database)
    store = PostgresqlStore(f"{postgresql.url(database)}?{urlencode(PARAMETERS)}")
    await store.open()
    assert store._writer is not None
    connection = await store._writer.connected()
    for setting, value in {
        "application_name": "mine", "geqo": "off", "tcp_keepalives_idle": "60", "tcp_keepalives_interval": "20",
        "tcp_keepalives_count": "5", "tcp_user_timeout": "30000",
    }.items():  # fmt: skip
        assert (setting, await connection.fetchval(f"SHOW {setting}")) == (setting, value)
    await store.close()
    assert "load_balance_hosts in the connection_url has no effect" in caplog.text


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ("channel_binding=always", "channel_binding is not supported, only disable and prefer"),
        ("port=99999", "port must be 0-65535"),
        ("service=unknown", "the service 'unknown' is not defined"),
        ("gssencmode=require", "gssencmode is not supported"),
        ("require_auth=scram-sha-256", "require_auth is not supported"),
        ("krbspn=db", "krbspn is not supported"),
        ("hostaddr=10.0.0.1", "hostaddr is not supported"),
        ("connect_timeout=soon", "connect_timeout must be a number, not 'soon'"),
        ("keepalives_idle=-1", "keepalives_idle must be a number"),
        ("sslmode", "NAME=VALUE"),
        ("sslrootcert=/nowhere/ca.pem", "sslrootcert: /nowhere/ca.pem cannot be read: No such file"),
    ],
)
def test_invalid_parameters_are_rejected_without_showing_the_password(parameters: str, message: str) -> None:
    with pytest.raises(InvalidRequest, match="connection_url: ") as caught:
        Url(f"postgres://me:hunter2@db/caveau?{parameters}")
    assert message in str(caught.value)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("variable", ["PGSERVICE", "PGHOSTADDR"])
def test_an_unusable_variable_is_ignored_with_a_warning(variable, monkeypatch, caplog) -> None:
    monkeypatch.setenv(variable, "unknown")
    assert Url("postgres://db/x").host == "db"
    assert variable in caplog.text


@pytest.mark.parametrize(
    "parameter", ["sslrootcert=system", "sslmode=verify-full", "sslmode=require&channel_binding=require"]
)
def test_the_system_trust_store(parameter: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "ca.pem").touch()
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setenv("HOME", str(tmp_path))
    url = Url(f"postgres://db/x?{parameter}")
    assert (url.sslrootcert, url.sslmode) == (str(tmp_path / "ca.pem"), "verify-full")


@pytest.mark.parametrize(
    "url",
    [
        "postgres://a@db/x?sslrootcert={file}",
        "postgres://a@db/x?sslcert={file}&sslkey={file}",
        "postgres://a@db/x?service=own",
        "postgres://a@db/x?host={file}",
        "postgres://a@db,{quoted}/x",
        "host=db,{file} user=a",
        "host=[{file}] user=a",
        "postgres://a@/x?host=db,[{file}]:5432",
    ],
)
def test_a_mount_can_only_name_files_that_it_may_use(url: str, tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("-----BEGIN CERTIFICATE-----")
    messages = set()
    for name in ("ca.pem", "missing.pem"):
        file = str(tmp_path / name)
        with pytest.raises(InvalidRequest, match="namespace_files_directory") as caught:
            Url(url.format(file=file, quoted=quote(file, safe="")), files=ServerFiles("/srv/shared"))
        messages.add(str(caught.value))
    assert len(messages) == 1  # the error does not reveal whether the file exists
    if "service" not in url:
        allowed = ServerFiles(str(tmp_path))
        Url(url.format(file=tmp_path / "ca.pem", quoted=quote(str(tmp_path), safe="")), files=allowed)


@pytest.mark.parametrize(
    ("folder", "given", "shown"), [("/", False, "server"), ("", False, None), ("", True, "client")]
)
async def test_only_mounts_that_may_use_all_files_log_in_with_the_certificate_of_the_server(
    folder: str, given: bool, shown: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ca = await asyncio.to_thread(CertificateAuthority, tmp_path)
    pair, client_pair = [await asyncio.to_thread(ca.issue, name) for name in ("server", "client")]
    monkeypatch.setenv("PGSSLCERT", str(pair.cert))
    monkeypatch.setenv("PGSSLKEY", str(pair.key))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_OPTIONAL
    await asyncio.to_thread(context.load_cert_chain, pair.cert, pair.key)
    await asyncio.to_thread(context.load_verify_locations, ca.pem)
    certificates = []
    options = {}
    if given:  # as the settings tls_certificate and private_key do it
        options["ssl"] = client_context(insecure=True)
        await asyncio.to_thread(options["ssl"].load_cert_chain, client_pair.cert, client_pair.key)

    async def database(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(8)  # the request for TLS
        writer.write(b"S")
        await writer.start_tls(context)
        await reader.read(1)
        certificates.append(writer.get_extra_info("ssl_object").getpeercert())
        writer.close()

    async with await asyncio.start_server(database, "127.0.0.1") as server:
        port = server.sockets[0].getsockname()[1]
        url = Url(f"postgres://a:b@127.0.0.1:{port}/x?sslmode=require", files=ServerFiles(folder))
        with pytest.raises((asyncpg.PostgresError, asyncpg.InterfaceError, OSError)):
            await url.connect(**options)
    names = [
        dict(name for (name,) in certificate["subject"])["commonName"] if certificate else None
        for certificate in certificates
    ]
    assert names == [shown]


def test_a_known_ca_bundle_is_used_if_openssl_has_no_ca_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "bundle.pem").touch()
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "missing.pem"))
    monkeypatch.setattr(postgresql_url, "_SYSTEM_CA_BUNDLES", (str(tmp_path / "no.pem"), str(tmp_path / "bundle.pem")))
    assert Url("postgres://db/x?sslrootcert=system").sslrootcert == str(tmp_path / "bundle.pem")


def test_a_password_with_an_unescaped_slash_is_not_shown() -> None:
    with pytest.raises(InvalidRequest, match="%2F") as caught:
        Url("postgres://me:hunter/2@db/caveau")
    assert "hunter" not in str(caught.value)


@pytest.mark.parametrize(
    ("error", "raised", "message"),
    [
        (ssl.SSLCertVerificationError("it has expired"), ssl.SSLError, "it has expired"),
        (asyncpg.TargetServerAttributeNotMatched("None of the hosts"), asyncpg.InterfaceError, "is it a replica"),
    ],
)
async def test_temporary_failures_are_not_reported_as_a_wrong_url(
    monkeypatch: pytest.MonkeyPatch, error: Exception, raised: type[Exception], message: str
) -> None:
    async def connect(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(asyncpg, "connect", connect)
    with pytest.raises(raised, match=message):
        await Url("postgres://a:b@127.0.0.1/x").connect()


def test_a_number_sign_does_not_hide_the_checked_parameters_from_the_driver() -> None:
    url = Url("postgres://a:b@/x#?host=db&sslmode=require", files=ServerFiles())
    assert (url.host, url.sslmode) == ("db", "require")
    assert "#" not in url._text


@pytest.mark.parametrize("allowed", [True, False])
async def test_a_socket_that_the_driver_finds_itself_must_be_allowed_too(
    allowed: bool, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = await asyncio.to_thread(tmp_path_factory.mktemp, "pg")  # the path of a socket must be short
    monkeypatch.setenv("PGHOST", str(directory))
    connections = []

    def database(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(writer)
        writer.close()

    url = Url("postgres://a:b@/x?port=5432", files=ServerFiles(str(directory) if allowed else ""))
    async with await asyncio.start_unix_server(database, directory / ".s.PGSQL.5432"):
        with pytest.raises((asyncpg.PostgresError, OSError) if allowed else InvalidRequest):
            await url.connect()
    assert bool(connections) == allowed


@pytest.mark.parametrize("folder", ["", "/"])
async def test_only_mounts_that_may_use_all_files_send_the_settings_of_the_server(folder, tmp_path, monkeypatch):
    await asyncio.to_thread((tmp_path / "services").write_text, "[own]\napp.key=from-service\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    monkeypatch.setenv("PGSERVICE", "own")
    monkeypatch.setenv("PGOPTIONS", "-c app.other=from-options")
    received = bytearray()

    async def database(reader, writer):
        received.extend(await reader.readexactly(int.from_bytes(await reader.readexactly(4)) - 4))
        writer.close()

    async with await asyncio.start_server(database, "127.0.0.1", 0) as server:
        text = f"postgres://a:b@127.0.0.1:{server.sockets[0].getsockname()[1]}/x?sslmode=disable"
        url = await asyncio.to_thread(Url, text, files=ServerFiles(folder))
        with pytest.raises((asyncpg.PostgresError, OSError)):
            await url.connect()
    assert b"caveau" in received
    assert (b"from-service" in received, b"from-options" in received) == (bool(folder), bool(folder))

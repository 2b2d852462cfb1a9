"""Listeners on real sockets: addresses, TLS, reload, unix sockets, limits, stopping."""

import asyncio
import contextlib
import datetime
import errno
import functools
import io
import logging
import os
import socket
import ssl
import stat
import threading
from dataclasses import replace

import aiohttp
import pytest
from caveau.server.config import ConfigError, ListenerConfig
from caveau.server.http import listeners
from caveau.server.http import tls as tls_module
from caveau.server.http.http_request import HttpRequest
from caveau.server.http.listeners import Listener
from caveau.server.http.response import HttpResponse
from caveau.server.process import reload
from caveau.tests.server.sockets import GET, bind, both_loops, dial, exchange, hello, plain, send_get, serving
from caveau.tests.support.waiting import eventually
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import NameOID

DER, X962 = serialization.Encoding.DER, serialization.Encoding.X962


@pytest.fixture
def ann(authority):
    return authority.issue("ann")


@pytest.fixture
def eve(other_authority):
    return other_authority.issue("eve")


@pytest.fixture
def server_pair(authority):
    return authority.issue("server")


@pytest.fixture
def tls(server_pair):
    """Return a factory for the configuration of a TLS listener."""
    files = {"tls_cert_file": str(server_pair.cert), "tls_key_file": str(server_pair.key)}
    return functools.partial(ListenerConfig, address="127.0.0.1:0", origin="f:1", **files)


def client_context(authority, pair=None) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(authority.pem))
    if pair:
        context.load_cert_chain(pair.cert, pair.key)
    return context


def peer_serial(writer: asyncio.StreamWriter) -> int:
    return int(writer.get_extra_info("peercert")["serialNumber"], 16)


@both_loops
async def test_port_zero_reports_the_real_address():
    async with serving(plain()) as listener:
        assert not listener.url.endswith(":0")
        async with aiohttp.ClientSession() as session, session.post(listener.url + "/v1/x", data=b"you") as response:
            assert (response.status, await response.read()) == (200, b"hello you")
            assert response.headers["Server"] == "Caveau"


@both_loops
async def test_ipv6_and_every_address():
    async with serving(ListenerConfig(address=":0", tls_disable=True)) as listener:
        port = int(listener.address.rsplit(":", 1)[1])
        for host in ["127.0.0.1", "::1"] if socket.has_dualstack_ipv6() else ["127.0.0.1"]:
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(GET)
            assert (await reader.readline()).startswith(b"HTTP/1.1 200")
            writer.close()


@both_loops
async def test_an_address_in_use_is_reported():
    async with serving(plain()) as listener:
        taken = ListenerConfig(address=listener.address, tls_disable=True, origin="server.hcl:3")
        message = await asyncio.to_thread(bind_error, taken)
        assert message.startswith("server.hcl:3: cannot listen on ")
        assert "address already in use" in message


@pytest.mark.parametrize(
    ("number", "reason"),
    [
        (errno.EACCES, "CAP_NET_BIND_SERVICE capability"),
        (errno.EADDRNOTAVAIL, "if it appears later, set free_bind = true"),
    ],
)
def test_an_unusable_address_is_reported_with_the_reason(monkeypatch, number, reason):
    def fail(*_, **__):
        raise OSError(number, "as the system says it (while attempting to bind)")

    monkeypatch.setattr(socket.socket, "bind", fail)
    assert bind_error(plain()).endswith(reason)


@both_loops
async def test_connection_limit(caplog):
    async with serving(plain(max_connections=1)) as listener:
        _, first = await dial(listener)
        first.write(GET)
        with contextlib.suppress(ConnectionResetError):  # A client that has already sent its request sees a reset.
            assert await exchange(listener, GET) == b""
        assert "connection refused" in caplog.text
        first.close()
        await first.wait_closed()
        await eventually(lambda: not listener._server.connections)
        assert (await send_get(listener)).startswith(b"HTTP/1.1 200")


@both_loops
async def test_connection_limit_of_tls(authority, tls, caplog):
    context = client_context(authority)
    async with serving(tls(max_connections=1)) as listener:
        _, first = await dial(listener, context)
        with pytest.raises(OSError):  # noqa: PT011 - closed or reset, before any handshake
            await dial(listener, context)
        assert "connection refused" in caplog.text
        first.close()
        with contextlib.suppress(OSError):
            await first.wait_closed()
        await eventually(lambda: not listener._server.connections)
        assert (await send_get(listener, context)).startswith(b"HTTP/1.1 200")


@both_loops
async def test_stop_finishes_requests_in_progress():
    started, release = asyncio.Event(), asyncio.Event()

    async def slow(request):
        started.set()
        await release.wait()
        return await hello(request)

    listener = await bind(plain())
    await listener.serve(slow)
    response = asyncio.create_task(exchange(listener, GET))
    idle_reader, idle = await dial(listener)
    await started.wait()
    stopping = asyncio.create_task(listener.stop(60))
    assert await asyncio.wait_for(idle_reader.read(), 30) == b""  # Idle connections are closed immediately.
    assert not stopping.done()
    release.set()
    assert (await response).startswith(b"HTTP/1.1 200")
    await stopping
    idle.close()
    with pytest.raises(OSError, match=r"refused|Connect call failed"):
        await dial(listener)


@both_loops
async def test_stop_is_bounded():
    async def stuck(_request):
        await asyncio.Event().wait()

    listener = await bind(plain())
    await listener.serve(stuck)
    response = asyncio.create_task(exchange(listener, GET))
    await eventually(lambda: [*listener.in_flight_requests(0)])
    await asyncio.wait_for(listener.stop(0.05), 60)
    assert await response == b""


# TLS


@both_loops
async def test_tls_speaks_http_1_1_from_tls_1_2_up(authority, tls):
    async with serving(tls()) as listener:
        assert listener.url.startswith("https://")
        context = client_context(authority)
        context.set_alpn_protocols(["h2", "http/1.1"])
        _, writer = await dial(listener, context)
        connection = writer.get_extra_info("ssl_object")
        assert (connection.version(), connection.selected_alpn_protocol()) == ("TLSv1.3", "http/1.1")
        writer.close()
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        assert (await send_get(listener, context)).startswith(b"HTTP/1.1 200")


@both_loops
async def test_tls_minimum_version(authority, tls):
    async with serving(tls(tls_min_version="tls13")) as listener:
        context = client_context(authority)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await send_get(listener, context)


@both_loops
async def test_tls_cipher_suites(authority, tls):
    suites = ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")
    async with serving(tls(tls_max_version="tls12", tls_cipher_suites=suites)) as listener:
        _, writer = await dial(listener, client_context(authority))
        assert writer.get_extra_info("cipher")[0] == "ECDHE-ECDSA-AES256-GCM-SHA384"
        writer.close()
        context = client_context(authority)
        context.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await send_get(listener, context)


@both_loops
@pytest.mark.parametrize("mode", ["plain", "asks for certificates", "requires certificates"])
async def test_tls_key_exchange_preferences(authority, tls, ann, caplog, mode):
    requires = mode == "requires certificates"
    config = tls(
        tls_key_exchange_preferences=("X25519", "CurveP384", "CurveP256", "Kyber"),
        tls_require_and_verify_client_cert=requires,
        tls_client_ca_file="" if mode == "plain" else str(authority.pem),
    )
    accepted = []
    async with serving(config) as listener:
        for curve in ("prime256v1", "secp384r1", "secp521r1"):
            context = client_context(authority, ann)
            context.set_ecdh_curve(curve)
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                assert (await send_get(listener, context)).startswith(b"HTTP/1.1 200")
                accepted.append(curve)
    assert accepted == (["prime256v1"] if requires else ["prime256v1", "secp384r1"])
    assert "Kyber is not supported" in caplog.text
    assert ("only prime256v1 is offered" in caplog.text) is requires


@both_loops
async def test_a_listener_starts_with_a_warning_if_no_key_exchange_is_supported(authority, tls, caplog):
    async with serving(tls(tls_key_exchange_preferences=("Kyber",))) as listener:
        assert (await send_get(listener, client_context(authority))).startswith(b"HTTP/1.1 200")
    assert "tls_key_exchange_preferences cannot be enforced" in caplog.text


@both_loops
async def test_insecure_cipher_suites_are_left_out_with_a_warning(authority, tls, caplog):
    suites = ("TLS_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384")
    async with serving(tls(tls_max_version="tls12", tls_cipher_suites=suites)) as listener:
        assert (await send_get(listener, client_context(authority))).startswith(b"HTTP/1.1 200")
    assert "f:1: tls_cipher_suites: suites with RC4 and 3DES are insecure and not offered" in caplog.text


@both_loops
async def test_plain_http_to_a_tls_listener_gets_a_clear_error(authority, tls):
    async with serving(tls()) as listener:
        response = await exchange(listener, GET + b"x" * 2000)
        assert response.startswith(b"HTTP/1.0 400 Bad Request")
        assert response.endswith(b"Client sent an HTTP request to an HTTPS server.\n")


@both_loops
async def test_silence_and_noise_on_a_tls_listener(authority, tls):
    async with serving(tls(http_read_header_timeout=0.1)) as listener:
        assert await exchange(listener, b"") == b""
        assert await exchange(listener, b"\x16") == b""
        with contextlib.suppress(ConnectionError):
            assert await exchange(listener, b"\x00\x01") == b""
        response = b""
        async with asyncio.timeout(60):
            # on a busy machine, a handshake can take longer than allowed
            while not response.startswith(b"HTTP/1.1 200"):
                with contextlib.suppress(OSError):
                    response = await send_get(listener, client_context(authority))
        assert not listener._handshakes


@both_loops
async def test_the_log_says_whose_handshake_failed_and_why(tls, caplog):
    caplog.set_level(logging.INFO)
    async with serving(tls()) as listener:
        _, writer = await dial(listener)
        writer.write(b"\x16\x03\x01")
        writer.close()
        await eventually(lambda: "handshake" in caplog.text)
    (logged,) = (message for message in caplog.messages if "handshake" in message)
    assert logged.startswith("TLS handshake with 127.0.0.1 failed: ")
    assert not logged.endswith(": ")


@both_loops
async def test_reload_changes_new_connections_and_keeps_old_ones(authority, tls):
    config = tls()
    async with serving(config) as listener:
        reader, old = await dial(listener, client_context(authority))
        first = peer_serial(old)
        second = (await asyncio.to_thread(authority.issue, "server")).serial  # Overwrites the listener's files.
        await listener.reload()
        _, new = await dial(listener, client_context(authority))
        assert peer_serial(new) == second != first
        old.write(GET)
        assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        old.close()
        new.close()


async def test_an_externally_renewed_certificate_is_used_without_a_signal(
    authority, server_pair, tls, monkeypatch, caplog
):
    monkeypatch.setattr(reload, "_MIN_INTERVAL_SECONDS", 0.01)
    renewed = asyncio.Event()
    async with serving(tls(tls_auto_reload_interval=0)) as listener:
        watching = asyncio.create_task(reload.watch_certificate(listener, renewed.set))
        await asyncio.to_thread(server_pair.cert.write_text, "rubbish")
        await eventually(lambda: "failed to reload its certificate" in caplog.text)
        assert (await send_get(listener, client_context(authority))).startswith(b"HTTP/1.1 200")
        newer = (await asyncio.to_thread(authority.issue, "server")).serial  # Overwrites the listener's files.
        await renewed.wait()
        _, connection = await dial(listener, client_context(authority))
        assert peer_serial(connection) == newer
        connection.close()
        watching.cancel()


async def test_symbolic_links_that_are_switched_one_by_one_are_followed(authority, tls, tmp_path, monkeypatch, caplog):
    def link(name, target):
        (tmp_path / name).unlink(missing_ok=True)
        (tmp_path / name).symlink_to(target)
        return str(tmp_path / name)

    async def served_serial():
        _, connection = await dial(listener, client_context(authority))
        serial = peer_serial(connection)
        connection.close()
        return serial

    monkeypatch.setattr(reload, "_MIN_INTERVAL_SECONDS", 0.01)
    old, new = [await asyncio.to_thread(authority.issue, name) for name in ("old", "new")]
    config = tls(
        tls_cert_file=await asyncio.to_thread(link, "fullchain.pem", old.cert),
        tls_key_file=await asyncio.to_thread(link, "privkey.pem", old.key),
        tls_auto_reload_interval=0,
    )
    renewed = asyncio.Event()
    async with serving(config) as listener:
        watching = asyncio.create_task(reload.watch_certificate(listener, renewed.set))
        await asyncio.to_thread(link, "fullchain.pem", new.cert)
        await eventually(lambda: "does not match the certificate" in caplog.text)
        assert await served_serial() == old.serial
        await asyncio.to_thread(link, "privkey.pem", new.key)
        await renewed.wait()
        assert await served_serial() == new.serial
        watching.cancel()


async def test_a_slow_reload_does_not_bring_back_the_old_certificate(authority, tls, monkeypatch):
    """SIGHUP may arrive just before the server replaces its own certificate."""
    real, reading, may_end = listeners.server_context, threading.Event(), threading.Event()

    def slow(config):
        context = real(config)
        reading.set()
        assert may_end.wait(60)
        return context

    async with serving(tls()) as listener:
        monkeypatch.setattr(listeners, "server_context", slow)
        first = asyncio.create_task(listener.reload())
        await asyncio.to_thread(reading.wait)
        monkeypatch.setattr(listeners, "server_context", real)
        newer = (await asyncio.to_thread(authority.issue, "server")).serial  # Overwrites the listener's files.
        await listener.reload()
        may_end.set()
        await first
        _, connection = await dial(listener, client_context(authority))
        assert peer_serial(connection) == newer
        connection.close()


async def test_a_renewal_between_reading_the_certificate_and_its_key_does_not_fail_a_reload(
    authority, server_pair, tls, monkeypatch, tmp_path
):
    create_context, renewed_pairs = listeners.server_context, []

    def interrupted_by_renewal(config):
        monkeypatch.setattr(listeners, "server_context", create_context)
        old_certificate = tmp_path / "old.pem"
        old_certificate.write_bytes(server_pair.cert.read_bytes())
        renewed_pairs.append(authority.issue("server"))  # overwrites the listener's files
        return create_context(replace(config, tls_cert_file=str(old_certificate)))

    async with serving(tls()) as listener:
        monkeypatch.setattr(listeners, "server_context", interrupted_by_renewal)
        await listener.reload()
        _, connection = await dial(listener, client_context(authority))
        assert peer_serial(connection) == renewed_pairs[0].serial
        connection.close()


async def test_a_renewal_does_not_undo_a_reload_in_progress(authority, tls):
    config = tls()
    async with serving(config) as listener:
        pair = await asyncio.to_thread(authority.issue, "renamed")
        changed = replace(config, tls_cert_file=str(pair.cert), tls_key_file=str(pair.key))
        await asyncio.gather(listener.reload(changed), listener.reload())
        _, connection = await dial(listener, client_context(authority))
        assert peer_serial(connection) == pair.serial
        connection.close()


async def test_a_reload_keeps_headers_that_change_meanwhile(tls, monkeypatch):
    """Worker processes read the headers from the listener's configuration."""
    real, headers = listeners.server_context, {"default": {"X-Own": ["new"]}}
    async with serving(tls()) as listener:

        def meanwhile(config):
            listener.config = replace(listener.config, custom_response_headers=headers)
            return real(config)

        monkeypatch.setattr(listeners, "server_context", meanwhile)
        await listener.reload()
        assert listener.config.custom_response_headers == headers


async def test_reload_takes_other_files(authority, tls):
    config = tls()
    async with serving(config) as listener:
        pair = await asyncio.to_thread(authority.issue, "renamed")
        await listener.reload(replace(config, tls_cert_file=str(pair.cert), tls_key_file=str(pair.key)))
        _, connection = await dial(listener, client_context(authority))
        assert peer_serial(connection) == pair.serial
        connection.close()


@pytest.mark.parametrize(("years", "problem"), [(100, "it expired at"), (-100, "Check the clock"), (0, "")])
def test_a_certificate_outside_its_validity_period_is_logged(tls, monkeypatch, caplog, years, problem):
    now = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=365 * years)
    monkeypatch.setattr(tls_module, "system_datetime", lambda: now)
    listener = Listener(tls())
    listener.load_certificates()
    assert problem in caplog.text
    assert bool(problem) == bool(caplog.records)


@both_loops
async def test_reload_of_bad_files_keeps_the_old_ones(authority, server_pair, tls):
    config = tls()
    async with serving(config) as listener:
        await asyncio.to_thread(server_pair.cert.write_text, "rubbish")
        with pytest.raises(ConfigError, match=r"^f:1: tls_cert_file .*not a PEM certificate"):
            await listener.reload()
        assert (await send_get(listener, client_context(authority))).startswith(b"HTTP/1.1 200")


def test_a_certificate_in_place_of_the_key_is_named(server_pair, tls):
    with pytest.raises(ConfigError, match=r"crt contains no private key in PEM format\)$"):
        Listener(tls(tls_key_file=str(server_pair.cert))).load_certificates()


@both_loops
async def test_client_certificates_required(authority, tls, ann, eve):
    config = tls(tls_require_and_verify_client_cert=True, tls_client_ca_file=str(authority.pem))
    async with serving(config, _echo_common_name) as listener:
        assert (await send_get(listener, client_context(authority, ann))).endswith(b"ann")
        for pair in (None, eve):
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                assert await send_get(listener, client_context(authority, pair)) == b""


@both_loops
async def test_client_certificates_that_nobody_verifies_are_passed_to_the_auth_method(authority, tls, ann, eve):
    async with serving(tls(), _echo_common_name) as listener:
        # No certificate is requested, so browsers do not prompt.
        assert (await send_get(listener, client_context(authority, ann))).endswith(b"nobody")
        listener.request_client_certificates()
        for pair, name in ((ann, b"ann"), (eve, b"eve"), (None, b"nobody")):
            assert (await send_get(listener, client_context(authority, pair))).endswith(name)


@pytest.fixture
def forged(ann, eve, tmp_path):
    """Return a PEM file with ann's certificate and a key that has ann's public key but eve's private key."""
    keys = [serialization.load_pem_private_key(pair.key.read_bytes(), None) for pair in (ann, eve)]
    ann_public, eve_public = (
        private_key.public_key().public_bytes(X962, serialization.PublicFormat.UncompressedPoint)
        for private_key in keys
    )
    key = keys[1].private_bytes(DER, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption())
    assert eve_public in key
    pem = ssl.DER_cert_to_PEM_cert(key.replace(eve_public, ann_public)).replace("CERTIFICATE", "EC PRIVATE KEY")
    (tmp_path / "forged.pem").write_text(ann.cert.read_text() + pem)
    return tmp_path / "forged.pem"


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_a_client_certificate_without_its_key_is_rejected(authority, tls, forged, version, caplog):
    caplog.set_level(logging.INFO)
    context = client_context(authority)
    context.load_cert_chain(forged)
    context.maximum_version = version
    async with serving(tls(tls_client_ca_file=str(authority.pem)), _echo_common_name) as listener:
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            assert await send_get(listener, context) == b""
        await eventually(lambda: "bad signature" in caplog.text)


@both_loops
async def test_old_connections_are_closed_once_client_certificates_are_requested(authority, tls):
    async with serving(tls()) as listener:
        reader, writer = await dial(listener, client_context(authority))
        writer.write(GET)
        assert b"close" not in await reader.readuntil(b"\r\n\r\n")
        await reader.readexactly(len(b"hello "))
        listener.request_client_certificates()
        writer.write(GET)
        assert b"Connection: close" in await reader.read()
        writer.close()


@both_loops
async def test_large_bodies_with_optional_client_certificates(authority, tls, ann):
    body = os.urandom(3 << 20)
    async with serving(tls(tls_client_ca_file=str(authority.pem)), _echo) as listener:
        context = client_context(authority, ann)
        async with aiohttp.ClientSession() as session:
            for _ in range(2):
                async with session.post(listener.url, data=io.BytesIO(body), ssl=context) as response:
                    assert await response.read() == body


@both_loops
async def test_single_byte_writes_with_optional_client_certificates(authority, tls, ann):
    """TLS records arrive in fragments, and several requests arrive together."""
    async with serving(tls(tls_client_ca_file=str(authority.pem)), _echo_common_name) as listener:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        client = client_context(authority, ann).wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
        reader, writer = await dial(listener)

        async def talk(step, *arguments):
            while True:
                try:
                    return step(*arguments)
                except ssl.SSLWantReadError:
                    for byte in outgoing.read():
                        writer.write(bytes([byte]))
                        await writer.drain()
                    incoming.write(await reader.read(1 << 16))

        await talk(client.do_handshake)
        client.write(GET)
        client.write(GET)
        responses = b""
        while responses.count(b"ann") < 2:
            responses += await talk(client.read, 1 << 16)
        writer.close()


@both_loops
async def test_an_intermediate_ca_is_enough_to_verify_client_certificates(tls, authority, ann):
    """The test trusts the leaf certificate itself, which OpenSSL treats like an intermediate CA without its root."""
    config = tls(tls_client_ca_file=str(ann.cert), tls_require_and_verify_client_cert=True)
    async with serving(config, _echo_common_name) as listener:
        assert (await send_get(listener, client_context(authority, ann))).endswith(b"ann")


@both_loops
async def test_client_certificates_off(authority, tls, ann):
    config = tls(tls_client_ca_file=str(authority.pem), tls_disable_client_certs=True)
    async with serving(config, _echo_common_name) as listener:
        assert (await send_get(listener, client_context(authority, ann))).endswith(b"nobody")


async def _echo(request: HttpRequest) -> HttpResponse:
    return HttpResponse(200, await request.content.read())


async def _echo_common_name(request: HttpRequest) -> HttpResponse:
    """Respond with the common name of the client certificate, or with ``nobody``."""
    der = next(iter(request.protocol.certificates), None)
    if der is None:
        return HttpResponse(200, b"nobody")
    (name,) = x509.load_der_x509_certificate(der).subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return HttpResponse(200, name.value.encode())


def bind_error(config: ListenerConfig) -> str:
    """Bind a listener that must fail to bind, and return the error message."""
    with pytest.raises(ConfigError) as error:
        Listener(config).bind()
    return str(error.value)


def test_wrong_tls_files_say_what_is_wrong(authority, tmp_path):
    good, other = authority.issue("good"), authority.issue("other")
    locked = authority.issue("locked", password=b"x")

    def config(cert=good.cert, key=good.key, **options):
        return ListenerConfig(
            address="127.0.0.1:0", origin="f:1", tls_cert_file=str(cert), tls_key_file=str(key), **options
        )

    assert (
        bind_error(config(cert=tmp_path / "no"))
        == f"f:1: tls_cert_file: {tmp_path}/no cannot be read: No such file or directory"
    )
    assert f"does not match the certificate in {good.cert}" in bind_error(config(key=other.key))
    assert "is encrypted; provide a key without a passphrase" in bind_error(config(locked.cert, locked.key))
    assert "contains no PEM certificates" in bind_error(config(tls_client_ca_file=str(good.key)))
    pem, damaged = good.cert.read_text().strip(), tmp_path / "spoilt.pem"
    for content, reason in (((pem + pem).encode(), "lacks a line break"), (pem.encode("utf-16"), "save it as UTF-8")):
        damaged.write_bytes(content)
        assert f"({damaged} " in (message := bind_error(config(cert=damaged)))
        assert reason in message
        assert reason in bind_error(config(tls_client_ca_file=str(damaged)))
    insecure = ("TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",)
    assert "all configured suites are insecure" in bind_error(config(tls_cipher_suites=insecure))
    assert "TLS_NULL is not one of TLS_AES_128" in bind_error(config(tls_cipher_suites=("TLS_NULL",)))


# Unix sockets


@both_loops
async def test_unix_socket_with_mode_and_owner(tmp_path):
    path = tmp_path / "caveau.sock"
    config = ListenerConfig(type="unix", address=str(path), socket_mode=0o660, socket_user=str(os.getuid()),
                            socket_group=str(os.getgid()))  # fmt: skip
    async with serving(config) as listener:
        assert listener.url == f"unix://{path}"
        assert stat.S_IMODE((await asyncio.to_thread(path.stat)).st_mode) == 0o660
        connector = aiohttp.UnixConnector(str(path))
        async with aiohttp.ClientSession(connector=connector) as session, session.get("http://x/") as response:
            assert await response.text() == "hello "
    assert not await asyncio.to_thread(path.exists)


def test_unix_socket_is_closed_to_others_by_default(tmp_path):
    path = tmp_path / "s"
    listener = Listener(ListenerConfig(type="unix", address=str(path)))
    listener.bind()
    listener._socket.close()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@both_loops
async def test_a_stale_unix_socket_is_replaced_and_a_live_one_is_not(tmp_path):
    config = ListenerConfig(type="unix", address=str(tmp_path / "s"), origin="f:1")
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(config.address)
    async with serving(config) as listener:
        assert "address already in use" in await asyncio.to_thread(bind_error, config)
        reader, writer = await asyncio.open_unix_connection(config.address)
        writer.write(GET)
        assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        writer.close()
        await eventually(lambda: not listener._server.connections)


def test_a_file_is_not_replaced_by_a_socket(tmp_path):
    config = ListenerConfig(type="unix", address=str(tmp_path / "s"))
    (tmp_path / "s").write_text("precious")
    assert "the file exists and is not a socket" in bind_error(config)
    assert (tmp_path / "s").read_text() == "precious"


def test_a_datagram_socket_of_another_process_is_not_replaced(tmp_path):
    config = ListenerConfig(type="unix", address=str(tmp_path / "s"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:  # such as /dev/log
        log.bind(config.address)
        assert "address already in use" in bind_error(config)
        assert (tmp_path / "s").exists()


def test_unknown_socket_owner(tmp_path):
    config = ListenerConfig(type="unix", address=str(tmp_path / "s"), socket_user="no-such-user")
    assert 'socket_user "no-such-user" does not exist' in bind_error(config)

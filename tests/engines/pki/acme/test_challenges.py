"""Tests for challenges against loopback servers, whose names only the test DNS server resolves."""

import asyncio
import contextlib
import datetime
import hashlib
import os
import ssl

import pytest
from caveau.engines.pki.acme.challenges import dns_01, http_01, tls_alpn_01
from caveau.engines.pki.acme.network import Network
from caveau.engines.pki.acme.problems import ConnectionFailed, DnsFailed, IncorrectResponse, TlsFailed
from caveau.tests.engines.pki.acme.client import b64, new_key
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

KEY = "token-of-it.print"
PATH = "/.well-known/acme-challenge/token-of-it"


@pytest.fixture
def address():
    """A random loopback address, on which the standard ports are free."""
    return "127.{}.{}.{}".format(*os.urandom(2), 1 + os.urandom(1)[0] % 250)


@pytest.fixture
def network(names, address):
    names.host("a.example", address)
    return Network(names.address, ["127.0.0.0/8"])


@contextlib.asynccontextmanager
async def listening(handler, address, port, **options):
    try:
        server = await asyncio.start_server(handler, address, port, **options)
    except PermissionError:
        pytest.skip("only root may listen at port 80 and 443 here")
    async with server:
        yield server


@pytest.fixture
async def web(address):
    """An HTTP server, as a dict of responses by path. ``web.hosts`` records the Host headers received."""

    class Web(dict):
        hosts = []

    web = Web()

    async def respond(reader, writer):
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        web.hosts.append(next(line[6:] for line in head.split("\r\n") if line.lower().startswith("host: ")))
        status, headers, body = web.get(head.split()[1], (404, "", b""))
        writer.write(f"HTTP/1.1 {status} X\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        writer.close()

    async with listening(respond, address, 80):
        yield web


async def test_http(network, web):
    web[PATH] = (200, "", KEY.encode() + b"\r\n")
    await http_01("a.example", KEY, network)
    assert web.hosts == ["a.example"]
    for status, body in ((200, b"something secret"), (404, KEY.encode()), (200, b"x" * 100_000)):
        web[PATH] = (status, "", body)
        with pytest.raises(IncorrectResponse) as error:
            await http_01("a.example", KEY, network)
        assert "secret" not in str(error.value)


async def test_http_of_an_address(network, web, address):
    web[PATH] = (200, "", KEY.encode())
    await http_01(address, KEY, network)
    assert web.hosts == [address]


async def test_redirects(network, names, web, address):
    names.host("b.example", address)
    web[PATH] = (302, "Location: http://b.example/there?x=1\r\n", b"")
    web["/there?x=1"] = (200, "", KEY.encode())
    await http_01("a.example", KEY, network)
    assert web.hosts == ["a.example", "b.example"]
    for target, cause in (
        ("http://b.example:8200/", "port 80 or 443"), ("file:///etc/passwd", "port 80 or 443"),
        ("http://b.example:x/", "port 80 or 443"), (PATH, "redirects"),
    ):  # fmt: skip
        web[PATH] = (307, f"Location: {target}\r\n", b"")
        with pytest.raises(ConnectionFailed, match=cause):
            await http_01("a.example", KEY, network)


async def test_redirect_cannot_reach_a_forbidden_address(names, web, address):
    """A second server, which the settings do not allow, receives no connection."""
    other, reached = "127.{}.{}.{}".format(*os.urandom(2), 251), []
    names.host("a.example", address)
    names.host("b.example", other)

    async def accept(reader, writer):
        reached.append(other)
        writer.close()

    async with listening(accept, other, 80):
        for target in ("http://b.example/", "//b.example/", f"http://{other}/", f"http://user@{other}/"):
            web[PATH] = (302, f"Location: {target}\r\n", b"")
            with pytest.raises(ConnectionFailed, match="not allowed for challenge validation"):
                await http_01("a.example", KEY, Network(names.address, [f"{address}/32"]))
    assert reached == []


async def test_connection_and_dns_failures(network, names):
    with pytest.raises(ConnectionFailed):
        await http_01("a.example", KEY, network)
    with pytest.raises(ConnectionFailed):
        await tls_alpn_01("a.example", KEY, network)
    for proof in (http_01, tls_alpn_01):
        with pytest.raises(DnsFailed):
            await proof("unknown.example", KEY, network)


async def test_dns(network, names):
    digest = b64(hashlib.sha256(KEY.encode()).digest())
    for texts in ((), ("x",), (digest[:-1],)):
        names.text("_acme-challenge.a.example", *texts)
        with pytest.raises(IncorrectResponse):
            await dns_01("a.example", KEY, network)
    names.text("_acme-challenge.a.example", "x", digest)
    await dns_01("a.example", KEY, network)


async def _context(*args, **options):
    return await asyncio.to_thread(_make_context, *args, **options)  # it writes a file


def _make_context(folder, name: x509.GeneralName, digest: bytes, *, critical=True, alpn="acme-tls/1"):
    key, now = new_key(), datetime.datetime.now(datetime.UTC)
    proof = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31"), b"\x04\x20" + digest)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([]))
        .issuer_name(x509.Name([]))
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now)
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([name]), critical=False)
        .add_extension(proof, critical)
        .sign(key, hashes.SHA256())
    )
    path = folder / "pair.pem"
    pem, form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    path.write_bytes(certificate.public_bytes(pem) + key.private_bytes(pem, form, serialization.NoEncryption()))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    context.set_alpn_protocols([alpn])
    return context


async def test_tls(network, address, tmp_path):
    import ipaddress

    async def close(reader, writer):
        writer.close()

    digest, name = hashlib.sha256(KEY.encode()).digest(), x509.DNSName("a.example")
    async with listening(close, address, 443, ssl=await _context(tmp_path, name, digest)):
        await tls_alpn_01("a.example", KEY, network)
        with pytest.raises(IncorrectResponse):
            await tls_alpn_01("a.example", "token.other", network)
    ip_name = x509.IPAddress(ipaddress.ip_address(address))
    async with listening(close, address, 443, ssl=await _context(tmp_path, ip_name, digest)):
        await tls_alpn_01(address, KEY, network)
        with pytest.raises(IncorrectResponse):
            await tls_alpn_01("a.example", KEY, network)
    async with listening(close, address, 443, ssl=await _context(tmp_path, name, digest, critical=False)):
        with pytest.raises(IncorrectResponse):
            await tls_alpn_01("a.example", KEY, network)
    async with listening(close, address, 443, ssl=await _context(tmp_path, name, digest, alpn="http/1.1")):
        with pytest.raises(TlsFailed):
            await tls_alpn_01("a.example", KEY, network)

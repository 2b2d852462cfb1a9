"""Fixtures that run ``caveau`` in this process with a clean environment, and the real ``bao`` for comparison."""

import datetime
import io
import ipaddress
import os
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from caveau.cli.main import main
from caveau.tests.support.logs import logging_restored
from caveau.tests.support.peers import Server, bao_binary, bao_server
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from .stub import Stub, StubResponse, serving


class CommandResult(NamedTuple):
    code: int
    out: str
    err: str


Runner = Callable[..., CommandResult]


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty home directory, and an environment without Vault or OpenBao variables."""
    for name in list(os.environ):
        if name.startswith(("BAO_", "VAULT_")) or name == "NO_COLOR":
            monkeypatch.delenv(name)
    directory = tmp_path / "home"
    directory.mkdir()
    monkeypatch.setenv("HOME", str(directory))
    return directory


@pytest.fixture
def caveau(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Iterator[Runner]:
    """A function that runs one command line in this process.

    ``stdin`` is piped input. ``typed`` is used instead to simulate input from a terminal.
    """

    def run(*argv: str, stdin: str | bytes = "", typed: str | None = None) -> CommandResult:
        stdin = stdin if typed is None else typed
        piped = io.BytesIO(stdin.encode() if isinstance(stdin, str) else stdin)
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(piped, "utf-8", newline=""))
        monkeypatch.setattr(sys.stdin, "isatty", lambda: typed is not None)
        capsys.readouterr()
        code = main(list(argv))
        return CommandResult(code, *capsys.readouterr())

    with logging_restored():
        yield run


@pytest.fixture(scope="session")
def server() -> Iterator[Server]:
    """A real ``bao server -dev`` that all tests share."""
    with bao_server() as running:
        yield running


@pytest.fixture
def at_server(server: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """Point commands at the shared server, with its root token."""
    monkeypatch.setenv("VAULT_ADDR", server.address)
    monkeypatch.setenv("VAULT_TOKEN", server.token)
    return server


@pytest.fixture
def bao() -> Runner:
    """A function that runs the real ``bao`` in the test's environment."""

    def run(*argv: str, stdin: str = "") -> CommandResult:
        result = subprocess.run([bao_binary(), *argv], input=stdin, capture_output=True, text=True)
        return CommandResult(result.returncode, result.stdout, result.stderr)

    return run


class Files(NamedTuple):
    cert: str
    key: str


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> Files:
    """A server certificate and its key. The certificate of the issuing CA is not available."""
    directory = tmp_path_factory.mktemp("tls")
    key = ec.generate_private_key(ec.SECP256R1())
    name, ca = (x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)]) for text in ("vault.example", "CA"))
    now = datetime.datetime.now(datetime.UTC)
    cert = (
        x509.CertificateBuilder().subject_name(name).issuer_name(ca).public_key(key.public_key()).serial_number(1)
        .not_valid_before(now - datetime.timedelta(days=1)).not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([
            x509.DNSName("vault.example"), x509.DNSName("*.vault-internal"),
            x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
        .sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    )  # fmt: skip
    cert_file, key_file = directory / "cert.pem", directory / "key.pem"
    cert_file.write_bytes(cert.public_bytes(serialization.Encoding.PEM))
    key_file.write_bytes(key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    ))  # fmt: skip
    return Files(str(cert_file), str(key_file))


@pytest.fixture
def https(certificate: Files) -> Iterator[Stub]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    with serving(StubResponse(200, {"data": {"a": 1}}), tls=context) as stub:
        yield stub

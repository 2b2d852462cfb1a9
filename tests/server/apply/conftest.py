import datetime
from pathlib import Path

import pytest
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from .applying import ApplyHarness
from .watched import WatchedDirectory


@pytest.fixture
async def home(tmp_path: Path) -> ApplyHarness:
    return ApplyHarness(await Server().start(), tmp_path)


@pytest.fixture
async def watched(tmp_path: Path) -> WatchedDirectory:
    return WatchedDirectory(await Server().start(), tmp_path)


@pytest.fixture
def everything(tmp_path: Path) -> str:
    """Return ``everything.yaml`` with a certificate, paths under ``tmp_path`` and an unreachable address filled in."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "CA")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key()).serial_number(1)
        .not_valid_before(now).not_valid_after(now + datetime.timedelta(days=1)).sign(key, hashes.SHA256())
    )  # fmt: skip
    pem = serialization.Encoding.PEM
    values = {
        "AUDIT": str(tmp_path / "audit.log"),
        "SNAPSHOTS": str(tmp_path),
        "PUBLIC_KEY": key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo).decode(),
        "CERTIFICATE": certificate.public_bytes(pem).decode(),
    }
    text = Path(__file__).with_name("everything.yaml").read_text().replace("NOWHERE", REFUSING_ADDRESS)
    for placeholder, value in values.items():
        text = text.replace(placeholder, '"' + value.replace("\n", "\\n") + '"')
    return text

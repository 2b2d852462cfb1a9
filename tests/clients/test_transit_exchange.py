"""Transit interoperability with OpenBao: ciphertexts, signatures, HMACs and key backups work in both directions.

Covers every key type and option that OpenBao has. The reports of the test run show the counts for each.
"""

import base64
import datetime
import http.client
import json
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from caveau.tests.support.peers import Server, bao_server, caveau_server
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import load_pem_x509_csr
from cryptography.x509.oid import NameOID

from .transit_exchange import KEY_CASES, MESSAGE, VERSIONS, KeyCase, summary

pytestmark = [pytest.mark.peer, pytest.mark.slow]


class TransitClient:
    """A client for one server's transit engine. Calling it sends a request and returns the response's data."""

    def __init__(self, server: Server) -> None:
        self._connection = http.client.HTTPConnection(server.netloc, timeout=300)  # RSA keys take long
        self._token = server.token
        self("POST", "/v1/sys/mounts/transit", type="transit")

    def __call__(self, verb: str, path: str, **body: Any) -> dict[str, Any]:
        path = path if path.startswith("/") else f"/v1/transit/{path}"
        self._connection.request(verb, path, json.dumps(body) if body else None, {"X-Vault-Token": self._token})
        with self._connection.getresponse() as response:
            text = response.read()
            assert response.status < 300, f"{verb} {path} {body} -> {response.status} {text!r}"
            data: dict[str, Any] = (json.loads(text)["data"] if text else None) or {}
            return data

    def close(self) -> None:
        self._connection.close()


@pytest.fixture(scope="module")
def sides() -> Iterator[dict[str, TransitClient]]:
    with caveau_server() as ours, bao_server() as theirs:
        both = {"Caveau": TransitClient(ours), "OpenBao": TransitClient(theirs)}
        for side, other in ((both["Caveau"], both["OpenBao"]), (both["OpenBao"], both["Caveau"])):
            public = other("GET", "wrapping_key")["public_key"]
            side("POST", "keys/wrapping-key-of-the-other/import", type="rsa-4096", public_key=public)
        yield both
        for client in both.values():
            client.close()


@pytest.mark.parametrize("row", KEY_CASES, ids=str)
def test_exchange(
    sides: dict[str, TransitClient], row: KeyCase, record_property: Callable[[str, object], None]
) -> None:
    for first, second in (("Caveau", "OpenBao"), ("OpenBao", "Caveau")):
        _check_exchange(sides[first], sides[second], row, first.lower())
    record_property("report", summary(row))


def _check_exchange(source: TransitClient, target: TransitClient, row: KeyCase, origin: str) -> None:
    """Create a key on ``source``, transfer it to ``target``, and check that each server accepts the other's output."""
    name = "-".join([row.type, *([] if row.imported else row.note.split()), origin])
    settings = {"type": row.type, "exportable": True, "allow_plaintext_backup": True, **row.settings}
    size = {"key_size": 48} if row.type == "hmac" else {}
    source("POST", f"keys/{name}", **settings | size | ({"derived": False} if row.imported else {}))
    # Otherwise the key was already created for another row.
    if source("GET", f"keys/{name}")["latest_version"] < VERSIONS[-1]:
        source("POST", f"keys/{name}/rotate")
    if row.imported:
        wrapped = source("GET", f"byok-export/wrapping-key-of-the-other/{name}")["keys"]
        # An imported key derives different keys than the original, so both servers must use the imported one.
        name = "-".join([row.type, *row.note.split(), origin])
        target("POST", f"keys/{name}/import", ciphertext=wrapped["1"], **settings)
        target("POST", f"keys/{name}/import_version", ciphertext=wrapped["2"])
        source("POST", "restore", backup=target("GET", f"backup/{name}")["backup"])
    else:
        target("POST", "restore", backup=source("GET", f"backup/{name}")["backup"])
    assert _comparable_key_info(source, name) == _comparable_key_info(target, name)
    assert _export_keys(source, row, name) == _export_keys(target, row, name)
    for producer, consumer in ((source, target), (target, source)):
        for version in VERSIONS:
            _check_encryption(producer, consumer, row, name, version)
            _check_signatures(producer, consumer, row, name, version)
            _check_hmacs(producer, consumer, row, name, version)


def _comparable_key_info(side: TransitClient, name: str) -> dict[str, Any]:
    """Return a key's description without the fields that differ between servers, such as timestamps."""
    key_info = side("GET", f"keys/{name}")
    for field_name in ("backup_info", "restore_info"):
        key_info.pop(field_name, None)
    # For an imported key, the creation time is the time of the import.
    for number, version in key_info.get("keys", {}).items():
        key_info["keys"][number] = version["public_key"] if isinstance(version, dict) else None
    return key_info


def _export_keys(side: TransitClient, row: KeyCase, name: str) -> list[Any]:
    """Return the exports of the key for every export type that applies to it."""
    kinds = {"encryption-key": row.encrypt, "signing-key": row.sign, "public-key": row.sign}
    exports = [side("GET", f"export/{kind}/{name}")["keys"] for kind, operations in kinds.items() if operations]
    return [*exports, side("GET", f"export/hmac-key/{name}")["keys"]]


def _check_encryption(producer: TransitClient, consumer: TransitClient, row: KeyCase, name: str, version: int) -> None:
    for options in row.encrypt:
        ciphertext = producer("POST", f"encrypt/{name}", plaintext=MESSAGE, key_version=version, **options)[
            "ciphertext"
        ]
        assert ciphertext.startswith(f"vault:v{version}:")
        assert consumer("POST", f"decrypt/{name}", ciphertext=ciphertext, **options)["plaintext"] == MESSAGE
        if row.note == "convergent":
            reencrypted = consumer("POST", f"encrypt/{name}", plaintext=MESSAGE, key_version=version, **options)
            assert reencrypted["ciphertext"] == ciphertext
        batch = producer("POST", f"encrypt/{name}", batch_input=[{"plaintext": MESSAGE, **options}] * 2)[
            "batch_results"
        ]
        items = [{"ciphertext": item["ciphertext"], **options} for item in batch]
        decrypted = consumer("POST", f"decrypt/{name}", batch_input=items)["batch_results"]
        assert [item["plaintext"] for item in decrypted] == [MESSAGE] * 2
        data_key = producer("POST", f"datakey/plaintext/{name}", key_version=version, **options)
        decrypted = consumer("POST", f"decrypt/{name}", ciphertext=data_key["ciphertext"], **options)
        assert decrypted["plaintext"] == data_key["plaintext"]
        if "associated_data" not in options:
            rewrapped = consumer("POST", f"rewrap/{name}", ciphertext=ciphertext, **options)["ciphertext"]
            assert producer("POST", f"decrypt/{name}", ciphertext=rewrapped, **options)["plaintext"] == MESSAGE


def _check_signatures(producer: TransitClient, consumer: TransitClient, row: KeyCase, name: str, version: int) -> None:
    for options in row.sign:
        params = {"input": MESSAGE, **options}
        signature = producer("POST", f"sign/{name}", key_version=version, **params)["signature"]
        assert signature.startswith(f"vault:v{version}:")
        assert consumer("POST", f"verify/{name}", signature=signature, **params)["valid"] is True, options
        assert consumer(
            "POST", f"verify/{name}", signature=signature, **params | {"input": _invert_bytes(params["input"])}
        ) == {"valid": False}, options


def _invert_bytes(text: str) -> str:
    """Return a different base64 input of the same length."""
    return base64.b64encode(bytes(255 - byte for byte in base64.b64decode(text))).decode()


def _check_hmacs(producer: TransitClient, consumer: TransitClient, row: KeyCase, name: str, version: int) -> None:
    for options in row.hmac:
        mac = producer("POST", f"hmac/{name}", input=MESSAGE, key_version=version, **options)["hmac"]
        assert consumer("POST", f"verify/{name}", input=MESSAGE, hmac=mac, **options)["valid"] is True
        assert consumer("POST", f"hmac/{name}", input=MESSAGE, key_version=version, **options)["hmac"] == mac


@pytest.mark.parametrize("type_", ["ecdsa-p256", "rsa-2048"])
@pytest.mark.parametrize("first", ["Caveau", "OpenBao"])
def test_certificates_are_in_backups(sides: dict[str, TransitClient], type_: str, first: str) -> None:
    source, target = sides[first], sides[{"Caveau": "OpenBao", "OpenBao": "Caveau"}[first]]
    name = f"certified-{type_}-{first}".lower()
    source("POST", f"keys/{name}", type=type_, exportable=True, allow_plaintext_backup=True)
    chain = _issue_chain(load_pem_x509_csr(source("POST", f"keys/{name}/csr")["csr"].encode()))
    source("POST", f"keys/{name}/set-certificate", certificate_chain=chain)
    target("POST", "restore", backup=source("GET", f"backup/{name}")["backup"])
    for side in (source, target):
        assert side("GET", f"export/certificate-chain/{name}")["keys"] == {"1": chain.strip()}
        assert side("GET", f"keys/{name}")["keys"]["1"]["certificate_chain"].strip() == chain.strip()
    assert target("POST", f"keys/{name}/csr")["csr"]


def _issue_chain(request: x509.CertificateSigningRequest) -> str:
    """Issue a certificate for the CSR from a new CA, and return both certificates in PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "issuer")])
    begin = datetime.datetime.now(datetime.UTC)
    chain = b""
    for subject, public, is_ca in ((request.subject, request.public_key(), False), (name, key.public_key(), True)):
        builder = x509.CertificateBuilder().issuer_name(name).subject_name(subject).public_key(public)
        builder = builder.serial_number(x509.random_serial_number()).not_valid_before(begin)
        builder = builder.not_valid_after(begin + datetime.timedelta(days=1))
        builder = builder.add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
        chain += builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
    return chain.decode()

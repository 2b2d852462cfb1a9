"""The transit, PKI, SSH and TOTP engines."""

import base64
import time
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import ocsp
from session import Operation, Session, scenario

_SUBJECT = {"common_name": "app.example.com", "ttl": "24h"}


@scenario("Transit", 100, "blocks or items")
def transit(s: Session, size: int) -> Iterator[Operation]:
    s.mount("transit")
    block, text = (base64.b64encode(b"x" * 64 * count).decode() for count in (1, size))
    for kind in ("aes256-gcm96", "chacha20-poly1305", "ed25519", "ecdsa-p256", "rsa-2048"):
        s.put(f"transit/keys/{kind}", type=kind)
    requests: dict[str, tuple[str, dict[str, Any]]] = {}
    for kind in ("aes256-gcm96", "chacha20-poly1305"):
        encrypted = s.put(f"transit/encrypt/{kind}", plaintext=text)["data"]["ciphertext"]
        requests[f"encrypt with {kind}"] = f"encrypt/{kind}", {"plaintext": text}
        requests[f"decrypt with {kind}"] = f"decrypt/{kind}", {"ciphertext": encrypted}
    for kind in ("ed25519", "ecdsa-p256", "rsa-2048"):
        signature = s.put(f"transit/sign/{kind}", input=text)["data"]["signature"]
        requests[f"sign with {kind}"] = f"sign/{kind}", {"input": text}
        requests[f"verify with {kind}"] = f"verify/{kind}", {"input": text, "signature": signature}
    for kind in ("ed25519", "ecdsa-p256"):
        signed = {"input": block, "signature": s.put(f"transit/sign/{kind}", input=block)["data"]["signature"]}
        requests[f"sign a batch with {kind}"] = f"sign/{kind}", {"batch_input": [{"input": block}] * size}
        requests[f"verify a batch with {kind}"] = f"verify/{kind}", {"batch_input": [signed] * size}
    s.put("transit/keys/convergent", derived=True, convergent_encryption=True)
    ciphertext = s.put("transit/encrypt/aes256-gcm96", plaintext=block)["data"]["ciphertext"]
    requests |= {
        "encrypt a batch": ("encrypt/aes256-gcm96", {"batch_input": [{"plaintext": block}] * size}),
        "decrypt a batch": ("decrypt/aes256-gcm96", {"batch_input": [{"ciphertext": ciphertext}] * size}),
        "rewrap a batch": ("rewrap/aes256-gcm96", {"batch_input": [{"ciphertext": ciphertext}] * size}),
        "encrypt a batch convergently": (
            "encrypt/convergent",
            {"batch_input": [{"plaintext": block, "context": block}] * size},
        ),
        "HMAC a batch": ("hmac/aes256-gcm96", {"batch_input": [{"input": block}] * size}),
        "HMAC": ("hmac/aes256-gcm96", {"input": text}),
        "hash": ("hash", {"input": text}),
        "random bytes": (f"random/{size}", {}),
        "generate a data key": ("datakey/plaintext/aes256-gcm96", {}),
    }
    for name, (path, body) in requests.items():
        yield Operation(name, lambda _, path=path, body=body: s.send("POST", f"transit/{path}", body))
    yield Operation("create a key", lambda n: s.put(f"transit/keys/k{n}"))
    yield Operation("rotate a key", lambda n: s.put(f"transit/keys/k{n % 2}/rotate"))
    yield Operation("read a key", lambda _: s.get("transit/keys/ecdsa-p256"))


def _signing_request(key: Any) -> str:
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, _SUBJECT["common_name"])])
    request = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    return request.public_bytes(Encoding.PEM).decode()


@scenario("PKI", 200, "certificates")
def pki(s: Session, size: int) -> Iterator[Operation]:
    s.mount("pki")
    s.put("pki/root/generate/internal", common_name="CA", key_type="ec", ttl="8760h")
    s.put("pki/config/crl", auto_rebuild=True)
    for role, key_type in {"app": "ec", "sign": "any"}.items():
        s.put(f"pki/roles/{role}", allowed_domains="example.com", allow_subdomains=True, key_type=key_type)

    def issue(_: int) -> dict[str, str]:
        return dict(s.put("pki/issue/app", **_SUBJECT)["data"])

    def revoke(issued: dict[str, str]) -> None:
        s.put("pki/revoke", serial_number=issued["serial_number"])

    stored = s.each(issue, range(size))
    s.each(revoke, stored[::2])
    leaf, root = (x509.load_pem_x509_certificate(stored[0][name].encode()) for name in ("certificate", "issuing_ca"))
    query = ocsp.OCSPRequestBuilder().add_certificate(leaf, root, hashes.SHA1()).build().public_bytes(Encoding.DER)
    yield Operation("list", lambda _: s.list("pki/certs"))
    yield Operation("list with details", lambda _: s.list("pki/certs/detailed"))
    yield Operation("list the revoked ones", lambda _: s.list("pki/certs/revoked"))

    def tidy(_: int) -> None:
        s.put("pki/tidy", tidy_cert_store=True, tidy_revoked_certs=True)
        while s.get("pki/tidy-status")["data"]["state"] == "Running":
            time.sleep(0.1)

    yield Operation("tidy", tidy)
    yield Operation("read one", lambda n: s.get(f"pki/cert/{stored[n % size]['serial_number']}"))
    yield Operation("rebuild the CRL", lambda _: s.get("pki/crl/rotate"))
    yield Operation("read the CRL", lambda _: s.send("GET", "pki/crl"))
    yield Operation("OCSP", lambda _: s.send("GET", f"pki/ocsp/{quote(base64.b64encode(query), safe='')}"))
    yield Operation("issue with an EC key", issue)
    for name, key in {
        "an EC": ec.generate_private_key(ec.SECP256R1()),
        "an RSA": rsa.generate_private_key(65537, 2048),
    }.items():
        csr = _signing_request(key)
        yield Operation(f"sign {name} key", lambda _, csr=csr: s.put("pki/sign/sign", csr=csr, **_SUBJECT))
    yield Operation("revoke", revoke, issue)
    yield Operation("read a role", lambda _: s.get("pki/roles/app"))


@scenario("SSH and TOTP", 50, "roles and keys")
def ssh_and_totp(s: Session, size: int) -> Iterator[Operation]:
    s.mount("ssh")
    s.mount("totp")
    s.put("ssh/config/ca", generate_signing_key=True, key_type="ssh-ed25519")
    role = {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "*", "default_user": "ann"}
    s.each(lambda n: s.put(f"ssh/roles/r{n}", **role), range(size))
    s.each(lambda n: s.put(f"totp/keys/k{n}", key="JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"), range(size))
    s.put("ssh/roles/otp", key_type="otp", default_user="ann", cidr_list="10.0.0.0/8")
    public = ed25519.Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
    yield Operation("sign an SSH key", lambda _: s.put("ssh/sign/r0", public_key=public.decode()))
    yield Operation("issue an SSH key", lambda _: s.put("ssh/issue/r0", key_type="ed25519"))
    yield Operation("create a one-time password", lambda _: s.put("ssh/creds/otp", ip="10.0.0.1"))
    yield Operation("list the SSH roles", lambda _: s.list("ssh/roles"))
    yield Operation("read a TOTP code", lambda n: s.get(f"totp/code/k{n % size}"))
    yield Operation("list the TOTP keys", lambda _: s.list("totp/keys"))
    yield Operation(
        "generate a TOTP key", lambda n: s.put(f"totp/keys/g{n}", generate=True, issuer="a", account_name="b")
    )

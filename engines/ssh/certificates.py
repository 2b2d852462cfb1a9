"""Encodes and signs SSH certificates, as OpenSSH defines them in PROTOCOL.certkeys.

``cryptography``'s ``SSHCertificateBuilder`` is not used. It supports only one RSA signature algorithm, and would
certify a FIDO security key (``sk-ssh-ed25519@openssh.com``) as an ordinary key, for which no private key exists.
"""

import base64
import secrets
from collections.abc import Iterable, Mapping, Sequence

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from ...common.records import record_class
from .keys import PrivateKey, PublicKey, encode_public_key

TYPES = {"user": 1, "host": 2}
RSA_ALGORITHMS: dict[str, hashes.HashAlgorithm] = {
    "ssh-rsa": hashes.SHA1(),  # noqa: S303  # for machines with OpenSSH before 7.2, if a role names it
    "rsa-sha2-256": hashes.SHA256(),
    "rsa-sha2-512": hashes.SHA512(),
}


@record_class(frozen=True, slots=True)
class Certificate:
    """The contents of an SSH certificate. Times are in seconds since the epoch.

    A certificate without principals is valid for all users or hosts.
    """

    key: PublicKey
    serial: int
    type: str
    key_id: str
    principals: Sequence[str]
    valid_after: int
    valid_before: int
    critical_options: Mapping[str, str]
    extensions: Mapping[str, str]

    def sign(self, issuer: PrivateKey, rsa_algorithm: str) -> str:
        """Return the signed certificate as a line of a ``-cert.pub`` file. ``rsa_algorithm`` is only for RSA keys."""
        type_ = self.key.type.removesuffix("@openssh.com") + "-cert-v01@openssh.com"
        ca = PublicKey.parse(encode_public_key(issuer))
        content = b"".join((
            _encode_string(type_),
            _encode_string(secrets.token_bytes(32)),
            self.key.blob[len(_encode_string(self.key.type)) :],
            self.serial.to_bytes(8, "big"),
            TYPES[self.type].to_bytes(4, "big"),
            _encode_string(self.key_id),
            _encode_string(b"".join(map(_encode_string, self.principals))),
            self.valid_after.to_bytes(8, "big"),
            self.valid_before.to_bytes(8, "big"),
            _encode_options(self.critical_options.items()),
            _encode_options(self.extensions.items()),
            _encode_string(b""),  # reserved
            _encode_string(ca.blob),
        ))  # fmt: skip
        signed = content + _encode_string(_encode_signature(issuer, ca.type, rsa_algorithm, content))
        return f"{type_} {base64.b64encode(signed).decode()}\n"


def _encode_string(value: str | bytes) -> bytes:
    """Encode a length-prefixed SSH ``string`` (RFC 4251, section 5)."""
    data = value.encode() if isinstance(value, str) else value
    return len(data).to_bytes(4, "big") + data


def _encode_options(options: Iterable[tuple[str, str]]) -> bytes:
    """Encode critical options or extensions, sorted by name as OpenSSH requires. Each value is a nested string."""
    ordered = sorted((name.encode(), value) for name, value in options)
    return _encode_string(
        b"".join(
            _encode_string(name) + _encode_string(_encode_string(value) if value else b"") for name, value in ordered
        )
    )


def _encode_signature(key: PrivateKey, key_type: str, rsa_algorithm: str, content: bytes) -> bytes:
    """Sign ``content`` and return the signature in SSH wire format."""
    if isinstance(key, rsa.RSAPrivateKey):
        signature = key.sign(content, padding.PKCS1v15(), RSA_ALGORITHMS[rsa_algorithm])
        return _encode_string(rsa_algorithm) + _encode_string(signature)
    if isinstance(key, ec.EllipticCurvePrivateKey):  # RFC 5656, section 6.2.1
        hash_ = {256: hashes.SHA256(), 384: hashes.SHA384(), 521: hashes.SHA512()}[key.key_size]
        numbers = decode_dss_signature(key.sign(content, ec.ECDSA(hash_)))
        return _encode_string(key_type) + _encode_string(b"".join(map(_encode_mpint, numbers)))
    return _encode_string(key_type) + _encode_string(key.sign(content))


def _encode_mpint(value: int) -> bytes:
    """Encode a positive integer as an SSH ``mpint``, with a leading zero bit (RFC 4251, section 5)."""
    return _encode_string(value.to_bytes(value.bit_length() // 8 + 1, "big"))

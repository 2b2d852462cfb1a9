"""Encodes the join code of a machine. ``cli/machines/join_code.py`` describes the format, and decodes it."""

import hashlib
import zlib
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import urlsplit

import orjson

from ....common.errors import InvalidRequest

_REQUIRED_AT_ADDRESS, _REQUIRED = "at-address", "always"
_PROXY_HEADERS = frozenset({"forwarded", "via", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"})


class ServerCa(NamedTuple):
    """The PKI mount that issues the listener's certificate, and its chain in PEM. Both are empty for another CA.

    ``port`` is that of the listener, unless it is configured for a proxy. ``own_ca`` says if hosts must require the CA.
    ``folder`` is where the mount serves that chain.
    """

    mount: str = ""
    chain: bytes = b""
    port: str = ""
    own_ca: str = ""
    folder: str = ""

    def for_code(self, address: str, choice: str, headers: Mapping[str, str]) -> ServerCa:
        """Return what a host must expect at ``address``, given the parameter ``ca``. Raises InvalidRequest."""
        url = urlsplit(address)
        if choice not in ("", "server", "system"):
            raise InvalidRequest("ca must be server or system")
        if (choice and url.scheme != "https") or (choice == "server" and not self.chain):
            raise InvalidRequest("ca needs an HTTPS address, and server also a certificate from the server's own CA")
        if choice == "system" or url.scheme != "https" or not self.chain:
            return ServerCa()
        # A reverse proxy may present a public certificate in place of the server's.
        is_direct = str(url.port or 443) == self.port and _PROXY_HEADERS.isdisjoint(map(str.lower, headers))
        return self._replace(own_ca=_REQUIRED if choice else _REQUIRED_AT_ADDRESS if is_direct else "")

    def fingerprint(self) -> str:
        """Return the SHA-256 hash of the topmost CA's public key (RFC 7469), which a renewal does not change."""
        if not self.chain:
            return ""
        from cryptography import x509
        from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

        key = x509.load_pem_x509_certificates(self.chain)[-1].public_key()
        return hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()


def encode_join_code(name: str, address: str, namespace: str, ca: ServerCa, wrapping_token: str) -> str:
    payload = orjson.dumps(
        [name, address, namespace, ca.mount + ca.folder, ca.fingerprint(), wrapping_token, ca.own_ca]
    )
    return "caveau2_" + urlsafe_b64encode(payload + zlib.crc32(payload).to_bytes(4)).decode().rstrip("=")

"""A software WebAuthn authenticator together with the browser's part, written without the server's library."""

import base64
import hashlib
import json
import os
import struct

import cbor2
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

ORIGIN = "https://vault.example.com"
_USER_PRESENT, _USER_VERIFIED, _HAS_CREDENTIAL = 0x01, 0x04, 0x40


def encode(value):
    return base64.urlsafe_b64encode(value).rstrip(b"=").decode()


class Authenticator:
    """Holds one ES256 credential. Synced passkeys have no signature counter, so ``counts`` is off by default."""

    def __init__(self, *, verifies=True, counts=False):
        self.verifies, self.counts, self.counter = verifies, counts, 0
        self.key, self.raw_id = ec.generate_private_key(ec.SECP256R1()), os.urandom(32)
        self.id, self.user_handle = encode(self.raw_id), None

    def create(self, options, **client_data):
        """Return the result of navigator.credentials.create."""
        self.user_handle, point = options["user"]["id"], self.key.public_key().public_numbers()
        public_key = cbor2.dumps({1: 2, 3: -7, -1: 1, -2: point.x.to_bytes(32), -3: point.y.to_bytes(32)})
        credential = bytes(16) + struct.pack(">H", len(self.raw_id)) + self.raw_id + public_key
        data = self._authenticator_data(options["rp"]["id"], _HAS_CREDENTIAL) + credential
        attestation = cbor2.dumps({"fmt": "none", "attStmt": {}, "authData": data})
        client = _client_data("webauthn.create", options, client_data)
        return self._credential(clientDataJSON=encode(client), attestationObject=encode(attestation))

    def sign(self, options, **client_data):
        """Return the result of navigator.credentials.get."""
        self.counter += self.counts
        data, client = self._authenticator_data(options["rpId"]), _client_data("webauthn.get", options, client_data)
        signature = self.key.sign(data + hashlib.sha256(client).digest(), ec.ECDSA(hashes.SHA256()))
        return self._credential(
            clientDataJSON=encode(client),
            authenticatorData=encode(data),
            signature=encode(signature),
            userHandle=self.user_handle,
        )

    def _authenticator_data(self, rp_id, flags=0):
        flags |= _USER_PRESENT | (_USER_VERIFIED if self.verifies else 0)
        return hashlib.sha256(rp_id.encode()).digest() + struct.pack(">BI", flags, self.counter)

    def _credential(self, **response):
        return {"id": self.id, "rawId": self.id, "type": "public-key", "response": response}


def _client_data(kind, options, overrides):
    return json.dumps({"type": kind, "challenge": options["challenge"], "origin": ORIGIN} | overrides).encode()

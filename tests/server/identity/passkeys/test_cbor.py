"""Only the CBOR that WebAuthn uses reaches the decoder."""

import cbor2
import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.identity.passkeys import cbor
from caveau.tests.server.identity.accounts import PASSWORD
from caveau.tests.server.identity.passkeys.authenticator import Authenticator, encode
from caveau.tests.server.identity.passkeys.conftest import OWN

WITH_CREDENTIAL = bytes(32) + b"\xc5" + bytes(4 + 16) + b"\x00\x02\xd8\x1c"  # the ID looks like a tag
KEY = cbor2.dumps({1: 2, 3: -7, -1: 1, -2: b"\xd8" * 32, -3: bytes(32)})
SHARED = b"\xa1\x61x\x82\xd8\x1c\x80\xd8\x1d\x00"  # {"x": [a list, a reference to that list]}


class WithExtensions(Authenticator):
    extensions = b""

    def _authenticator_data(self, rp_id, flags=0):
        return super()._authenticator_data(rp_id, flags | (0x80 if self.extensions else 0)) + self.extensions


async def test_a_login_with_shared_references_is_rejected(server):
    device = await server.add_passkey(WithExtensions())
    device.extensions = cbor2.dumps({"hmac-secret": bytes(32), "uvm": [[2, 4, 2]], "credBlob": True})
    assert (await server.passkey_login(device))["client_token"]
    device.extensions = SHARED
    with pytest.raises(InvalidRequest, match="invalid passkey"):
        await server.passkey_login(device)


@pytest.mark.parametrize(("attestation", "reason"), [
    (SHARED, "tags"),
    (cbor2.dumps({"fmt": "none", "authData": WITH_CREDENTIAL + SHARED}), "tags"),
    (cbor2.dumps({"fmt": "none", "authData": WITH_CREDENTIAL + KEY + SHARED}), "tags"),
    (cbor2.dumps({"fmt": "none", "authData": 1 << 20}), "no authenticator data"),
])  # fmt: skip
async def test_a_registration_is_checked_too(server, attestation, reason):
    credential = Authenticator().create(await server.post(f"{OWN}/options", server.session, password=PASSWORD))
    credential["response"]["attestationObject"] = encode(attestation)
    with pytest.raises(InvalidRequest, match=reason):
        await server.post(f"{OWN}/add", server.session, credential=credential)


@pytest.mark.parametrize(("item", "reason"), [
    ("c24101", "tags"), ("9fff", "indefinite"), ("f90000", "floats"), ("81" * 9 + "00", "nested"),
    ("9bffffffffffffffff00", "truncated"), ("5affffffff", "truncated"), ("18", "shortest"), ("1817", "shortest"),
    ("5900ff", "shortest"), ("a201000100", "distinct"), ("a18000", "distinct"), ("a1f500", "distinct"),
])  # fmt: skip
def test_other_encodings_are_rejected(item, reason):
    with pytest.raises(ValueError, match=reason):
        cbor.check_authenticator_data(WITH_CREDENTIAL + bytes.fromhex(item))


def test_the_quirks_of_real_clients_are_accepted():
    from webauthn.helpers import parse_attestation_object

    miscounted_key = bytes.fromhex("a301634f4b500327206745643235353139215820") + bytes(32)
    attestation = cbor2.dumps({"fmt": "none", "authData": WITH_CREDENTIAL + miscounted_key + b"\xa0"})
    attestation = b"\xb9\x00\x02" + attestation[1:]  # a map whose length takes two bytes
    cbor.check_attestation_object(attestation)
    assert parse_attestation_object(attestation).auth_data.extensions == b"\xa0"

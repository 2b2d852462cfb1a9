"""Configuration profiles, with which iPhones, iPads and Macs install the certificates of an authority.

https://developer.apple.com/documentation/devicemanagement/certificateroot
"""

import plistlib
from collections.abc import Sequence
from typing import Any, Final
from uuid import UUID, uuid5

from cryptography.x509.oid import NameOID

from .lenient_der import load_certificate

CONTENT_TYPE: Final = "application/x-apple-aspen-config"

_UUID_NAMESPACE: Final = UUID("6a1b4c1e-52d5-4c8e-9d0c-4f2f0d2b7a55")


def build_profile(chain: Sequence[bytes]) -> bytes:
    """Build an Apple configuration profile that installs ``chain``: DER certificates, from the CA up to the root.

    The profile ID is deterministic, so a device replaces the copy that it already has.
    """
    payloads = [_certificate_payload(der, "root" if der == chain[-1] else "pkcs1") for der in chain]
    first = payloads[0]
    return plistlib.dumps(
        {
            **_common_payload_keys("Configuration", first["PayloadDisplayName"], f"profile {first['PayloadUUID']}"),
            "PayloadDescription": "With this certificate, the device trusts servers certified by this CA.",
            "PayloadContent": payloads,
        }
    )


def _certificate_payload(der: bytes, kind: str) -> dict[str, Any]:
    """Build the configuration profile payload of type ``com.apple.security.<kind>`` for a certificate."""
    subject = load_certificate(der).subject
    common = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    name = str(common[-1].value) if common else subject.rfc4514_string()
    return {
        **_common_payload_keys(f"com.apple.security.{kind}", name, der.hex()),
        "PayloadCertificateFileName": "ca.cer",
        "PayloadContent": der,
    }


def _common_payload_keys(kind: str, name: str, id_: str) -> dict[str, Any]:
    """Return the keys that every profile payload needs, with a UUID derived from ``id_``."""
    uuid = str(uuid5(_UUID_NAMESPACE, id_)).upper()
    return {
        "PayloadDisplayName": name,
        "PayloadIdentifier": f"caveau.{uuid}",
        "PayloadType": kind,
        "PayloadUUID": uuid,
        "PayloadVersion": 1,
    }

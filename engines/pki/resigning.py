"""``resign-crls`` and ``sign-revocation-list``: sign CRLs that combine other CRLs, or have any given content."""

import base64
from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any

from cryptography import x509

from ...common.errors import InvalidRequest
from ...framework.formats import base64text
from ...framework.messages import Request
from ...framework.params import Field
from ...framework.routes import update
from ...framework.wire import DURATION_TEXT, LIST, STRINGS, parse_duration, parse_moment
from . import crl_builder, der, pem
from .crl_builder import CrlContents
from .crl_store import CrlStore
from .fields import PathIssuer
from .lenient_der import PARSE_ERRORS
from .names import is_oid
from .x509_extensions import Extensions


class CrlRequest(PathIssuer):
    crl_number: Annotated[int, Field("Number of the new CRL.")] = 0
    delta_crl_base_number: Annotated[int, Field("Number of the base CRL of a delta CRL. -1 means a complete CRL.")] = -1
    next_update: Annotated[str, Field("Validity period of the new CRL, such as 72h.", DURATION_TEXT)] = "72h"
    format: Annotated[str, Field("Format of the new CRL: pem, or der (in base64).")] = "pem"


class Resigned(CrlRequest):
    crls: Annotated[list[str], Field("CRLs to combine, in PEM. This issuer must have signed them.", STRINGS)] = field(
        default_factory=list
    )


class RevocationList(CrlRequest):
    revoked_certs: Annotated[list[Any], Field(
        "Revoked certificates: objects with serial_number, revocation_time and extensions (as for the CRL).", LIST,
    )] = field(default_factory=list)  # fmt: skip
    extensions: Annotated[
        list[Any], Field("Extensions of the CRL: objects with id (an OID), critical, and value (DER in base64).", LIST)
    ] = field(default_factory=list)


class ResigningRoutes(CrlStore):
    @update("issuer/{issuer_ref}/resign-crls", writes=False)
    async def resign_crls(self, req: Request, p: Resigned) -> dict[str, Any]:
        """Combine several CRLs of this issuer into one, for example from several clusters."""
        issuer = (await self.authorities(req.storage)).require_issuer(p.issuer_ref, InvalidRequest)
        entries: dict[int, x509.RevokedCertificate] = {}
        for number, text in enumerate(p.crls, 1):
            crl, content = pem.revocation_list(text)
            if crl.issuer != issuer.subject or not issuer.has_signed(crl, content):
                raise InvalidRequest(f"CRL {number} was not signed by this issuer")
            try:
                entries |= {entry.serial_number: _copy_entry(entry) for entry in crl}
            except PARSE_ERRORS:
                raise InvalidRequest(f"CRL {number} has an entry with a malformed extension") from None
        return await self._signed_crl_data(req, p, list(entries.values()), [])

    @update("issuer/{issuer_ref}/sign-revocation-list", writes=False)
    async def sign_list_as_it_is(self, req: Request, p: RevocationList) -> dict[str, Any]:
        """Sign a CRL with any content. Allow this only to clients that may revoke every certificate."""
        revoked = [_parse_revoked_entry(entry, number) for number, entry in enumerate(p.revoked_certs)]
        return await self._signed_crl_data(req, p, revoked, _parse_extensions(p.extensions, "extensions"))

    async def _signed_crl_data(
        self, req: Request, p: CrlRequest, revoked: list[x509.RevokedCertificate], extensions: Extensions
    ) -> dict[str, Any]:
        """Sign a CRL with these entries and extensions, and return the response data in the requested format."""
        if p.format not in ("pem", "der"):
            raise InvalidRequest('the "format" path parameter must be "pem" or "der"')
        if p.crl_number < 0:
            raise InvalidRequest("crl_number cannot be negative")
        try:
            ttl = parse_duration(p.next_update)
        except ValueError as error:
            raise InvalidRequest(f"invalid next_update: {error}") from None
        if ttl <= 0:
            raise InvalidRequest("next_update must be greater than 0")
        now = self.clock.time()
        authorities = await self.authorities(req.storage)
        contents = CrlContents(p.crl_number, now, now + ttl, revoked, p.delta_crl_base_number, extensions=extensions)
        signed = await self.sign_crl(authorities, authorities.require_issuer(p.issuer_ref, InvalidRequest), contents)
        return {"crl": base64.b64encode(signed).decode() if p.format == "der" else crl_builder.pem(signed) + "\n"}


def _copy_entry(entry: x509.RevokedCertificate) -> x509.RevokedCertificate:
    """Copy an entry of a parsed CRL into a form that the builder can always encode."""
    extensions = [(extension.value, extension.critical) for extension in entry.extensions]
    return crl_builder.revoked_certificate(entry.serial_number, entry.revocation_date_utc.timestamp(), extensions)


def _parse_revoked_entry(raw: Any, number: int) -> x509.RevokedCertificate:
    """Convert an item of the ``revoked_certs`` parameter to a CRL entry; ``number`` identifies it in error messages.
    Raises InvalidRequest if its serial number, time or extensions are invalid.
    """
    label = f"entry {number} of revoked_certs"
    if not isinstance(raw, Mapping):
        raise InvalidRequest(f"{label} must be an object")
    try:
        serial = int(str(raw["serial_number"]).replace(":", "").replace("-", ""), 16)
        time = parse_moment(raw["revocation_time"])
        assert time is not None
    except KeyError as error:
        raise InvalidRequest(f"{label} is missing the field {error}") from None
    except ValueError, AssertionError, AttributeError:
        raise InvalidRequest(
            f"{label}: serial_number must be hexadecimal, and revocation_time must be a timestamp such as "
            "2030-12-31T00:00:00Z"
        ) from None
    if time < der.EARLIEST_UTC_TIME.timestamp():
        raise InvalidRequest(f"{label}: revocation_time must not be before 1950 (RFC 5280)")
    if serial <= 0 or serial.bit_length() > 159:
        raise InvalidRequest(f"{label}: serial_number must be positive, and at most 20 bytes long")
    return crl_builder.revoked_certificate(serial, time, _parse_extensions(raw.get("extensions") or [], label))


def _parse_extensions(raw: Any, label: str) -> Extensions:
    """Convert request objects with ``id``, ``value`` and ``critical`` to X.509 extensions. Raises InvalidRequest, with
    ``label`` as a prefix, if one is malformed, repeated, or reserved for the issuer.
    """
    extensions: list[tuple[x509.ExtensionType, bool]] = []
    for extension in raw if isinstance(raw, list) else [raw]:
        try:
            oid, value = str(extension["id"]), base64text.decode(extension["value"])
        except KeyError, TypeError, InvalidRequest:
            oid, value = "", b""
        if not is_oid(oid) or oid in ("2.5.29.20", "2.5.29.27", "2.5.29.35"):
            raise InvalidRequest(
                f"{label}: an extension needs an object identifier as id, and DER in base64 as value. Extensions that"
                " the issuer sets itself cannot be given"
            )
        extensions.append(
            (x509.UnrecognizedExtension(x509.ObjectIdentifier(oid), value), bool(extension.get("critical")))
        )
    if len({extension.oid for extension, _ in extensions}) < len(extensions):
        raise InvalidRequest(f"{label}: each extension may occur only once (RFC 5280)")
    return extensions

"""``renewal-info/CERTIFICATE``: when a client should renew a certificate (RFC 9773)."""

from typing import Annotated

from cryptography import x509

from ....common.clock import rfc3339
from ....framework.formats.base64text import encode_urlsafe
from ....framework.formats.jsontext import dumps
from ....framework.messages import Request, Response
from ....framework.params import Field
from ..authorities import format_serial
from .exchange import AcmeBase, Directory, DirectoryParams, not_found_problem, public_route
from .jws import decode
from .problems import Problem

_RETRY_AFTER_SECONDS = 6 * 3600
_WINDOW_START, _WINDOW_END = 2 / 3, 5 / 6  # Fractions of the certificate's lifetime.


class CertificateId(DirectoryParams):
    certificate_id: Annotated[
        str, Field("Key identifier of the issuer, a dot, and the serial number, both in base64url.", path=True)
    ]


class RenewalRoutes(AcmeBase):
    @public_route("renewal-info/{certificate_id:segment}", not_in_vault=True)
    async def renewal_info(self, directory: Directory, req: Request, p: CertificateId) -> Response:
        """Show the time window in which a certificate should be renewed."""
        serial = serial_from_certificate_id(p.certificate_id)
        certificate = await self.stored_certificate(req.storage, serial)
        if certificate is None or certificate_id(certificate) != p.certificate_id:
            raise not_found_problem("certificate")
        not_before = certificate.not_valid_before_utc.timestamp()
        lifetime = certificate.not_valid_after_utc.timestamp() - not_before
        start, end = not_before + _WINDOW_START * lifetime, not_before + _WINDOW_END * lifetime
        if (revocation := await self.revocation_of(req.storage, certificate)) is not None:
            start, end = not_before, max(not_before + 1, revocation.time)  # in the past: renew it now
        return Response(
            body=dumps({"suggestedWindow": {"start": rfc3339(int(start)), "end": rfc3339(int(end))}}),
            headers={"Retry-After": str(_RETRY_AFTER_SECONDS)},
        )


def certificate_id(certificate: x509.Certificate) -> str:
    """Return the id of a certificate for renewal information (RFC 9773 section 4.1)."""
    extension = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier)
    number = certificate.serial_number
    serial_bytes = number.to_bytes(number.bit_length() // 8 + 1)
    return f"{encode_urlsafe(extension.value.key_identifier or b'')}.{encode_urlsafe(serial_bytes)}"


def serial_from_certificate_id(certificate_id: str) -> str:
    """Return the serial number in the id of a certificate; raises Problem."""
    issuer, dot, serial = certificate_id.partition(".")
    if not (decode(issuer) and dot and decode(serial)):
        raise Problem("the certificate ID must be the issuer's key identifier, a dot, and the serial number")
    return format_serial(int.from_bytes(decode(serial)))

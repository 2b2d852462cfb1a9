"""``revoke-cert``: the account that ordered a certificate, or the holder of its key, revokes it (RFC 8555 7.6)."""

from typing import Annotated

from ....framework.messages import Response
from ....framework.params import Field, Params
from ..authorities import format_serial
from ..crl_builder import REASONS
from ..lenient_der import PARSE_ERRORS, load_certificate
from .exchange import AcmeBase, SignedParams, SignedRequest, not_found_problem, signed_route
from .jws import decode, public_key
from .problems import AlreadyRevoked, BadRevocationReason, Problem, Unauthorized
from .records import Certificate

_REASONS = {0, *REASONS}  # The other reason codes do not apply to server certificates.


class Revocation(Params):
    certificate: Annotated[str, Field("Certificate to revoke: DER in base64url.")]
    reason: Annotated[int, Field("Reason code (RFC 5280, section 5.3.1). 0 means unspecified.")] = 0


class RevocationRoutes(AcmeBase):
    @signed_route("revoke-cert")
    async def revoke_cert(self, call: SignedRequest, p: SignedParams) -> Response:
        """Revoke a certificate of this mount."""
        payload = call.load(Revocation)
        if payload.reason not in _REASONS:
            raise BadRevocationReason(f"reason must be one of {', '.join(map(str, sorted(_REASONS)))}")
        try:
            certificate = load_certificate(decode(payload.certificate))
        except PARSE_ERRORS:
            raise Problem("certificate is not a DER-encoded certificate") from None
        serial = format_serial(certificate.serial_number)
        if await self.stored_certificate(call.storage, serial) != certificate:
            raise not_found_problem("certificate")
        if call.account is None:
            allowed = certificate.public_key() == public_key(call.jwk)
        else:
            record = await Certificate.find(call.storage, serial)
            allowed = record is not None and record.account == call.account.id
        if not allowed:
            raise Unauthorized("a certificate can be revoked only by the account that ordered it, or with its own key")
        if await self.revocation_of(call.storage, certificate) is not None:
            raise AlreadyRevoked("the certificate is already revoked")
        await self.revoke_certificate(call.storage, certificate, payload.reason)
        return Response(body=b"")

"""``revoke``, ``revoke-with-key`` and ``issuer/REF/revoke``."""

from typing import Annotated, Any

from cryptography import x509

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_in_thread
from ...framework.messages import Request, Response
from ...framework.params import Field, Params
from ...framework.routes import update
from ...framework.toolkit.kv_backend import noop_handler
from ...framework.vault_types import serial_problem
from . import pem
from .authorities import Issuer, format_serial, spki
from .crl_store import CrlStore, can_sign_crls
from .fields import PathIssuer
from .issuers import describe_issuer, pss_warnings
from .keypairs import check_key
from .revocation_store import is_same


class Revocation(Params):
    serial_number: Annotated[str, Field("Serial number of the certificate to revoke.", vault_check=serial_problem)] = ""
    certificate: Annotated[str, Field("Certificate to revoke, in PEM, instead of its serial number.")] = ""


class WithKey(Revocation):
    private_key: Annotated[str, Field("Private key of the certificate, in PEM.", sensitive=True)] = ""


class RevocationRoutes(CrlStore):
    @update("revoke")
    async def revoke_one(self, req: Request, p: Revocation) -> Response:
        """Revoke a certificate.

        Revoking the certificate of an issuer also requires the update capability on issuer/ID/revoke.
        """
        certificate = await self._resolve_certificate(req, p)
        for issuer in (await self.authorities(req.storage)).issuers.values():
            if issuer.certificate == certificate and not issuer.revoked:
                # This disables the issuer permanently, so permission to revoke leaf certificates is not sufficient.
                await req.subrequests().send("update", f"issuer/{issuer.id}/revoke", handler=noop_handler)
        return await self._revoke_and_respond(req, certificate)

    @update("revoke-with-key")
    async def revoke_with_key(self, req: Request, p: WithKey) -> Response:
        """Revoke a certificate, with its private key as proof of ownership."""
        if not p.private_key:
            raise InvalidRequest("Must have private key to revoke via the /revoke-with-key path.")
        private = await run_in_thread(pem.stored_private_key, p.private_key)
        certificate = await self._resolve_certificate(req, p)
        if spki(private.public_key()) != spki(check_key(certificate.public_key())):
            raise InvalidRequest("the private key does not match the certificate")
        await pem.validate_private_key(private, "private key")  # last, because it can take a second
        return await self._revoke_and_respond(req, certificate)

    @update("issuer/{issuer_ref}/revoke")
    async def revoke_issuer(self, req: Request, p: PathIssuer) -> Response:
        """Revoke an issuer. It can no longer issue certificates, and is listed in the CRL of its parent issuer."""
        authorities = await self.authorities(req.storage)
        issuer = authorities.require_issuer(p.issuer_ref, InvalidRequest)
        warnings = pss_warnings(issuer)
        if not issuer.revoked:
            issuer = issuer.as_revoked(self.clock.time())
            authorities = authorities.with_issuer(issuer)
            self.save_authorities(req.storage, authorities)
            if not issuer.self_signed:
                await self.revoke_certificate(req.storage, issuer.certificate)
            warnings += _revoked_issuer_warnings(
                issuer, alone=not authorities.parents(issuer), default=issuer.id == authorities.default_issuer
            )
        return Response(data=describe_issuer(authorities, issuer), warnings=warnings)

    async def _resolve_certificate(self, req: Request, p: Revocation) -> x509.Certificate:
        """Return the certificate that a request names. Raises InvalidRequest, also if it was not issued here."""
        if p.certificate and p.serial_number:
            raise InvalidRequest("Must provide either the certificate or the serial to revoke; not both.")
        if not p.certificate and not p.serial_number:
            raise InvalidRequest("The serial number or certificate to revoke must be provided.")
        authorities = await self.authorities(req.storage)
        if p.serial_number:
            certificate = await self.stored_certificate(req.storage, p.serial_number)
            if certificate is None:
                raise InvalidRequest(f"certificate with serial {p.serial_number[:128]} not found.")
        else:
            certificate = pem.certificate(p.certificate)
            serial = format_serial(certificate.serial_number)
            stored = await self.stored_certificate(req.storage, serial)
            if stored != certificate and not authorities.issuers_of_certificate(certificate):
                raise InvalidRequest(
                    "unable to verify signature on presented cert from any present issuer in this mount; certificates"
                    " from previous CAs will need to have their issuing CA and key re-imported if revocation is"
                    " necessary"
                )
        for issuer in authorities.issuers.values():
            if is_same(authorities, issuer.certificate, certificate):
                if issuer.self_signed:
                    raise InvalidRequest(f"adding issuer (id: {issuer.id}) to its own CRL is not allowed")
                if not issuer.revoked:
                    return issuer.certificate
        return certificate

    async def _revoke_and_respond(self, req: Request, certificate: x509.Certificate) -> Response:
        """Revoke ``certificate`` and build the response. An expired one is skipped unless the CRL settings allow it."""
        expired = certificate.not_valid_after_utc.timestamp() < self.clock.earliest()
        if expired and not (await self.crl_settings(req.storage))["allow_expired_cert_revocation"]:
            return Response(
                warnings=[
                    f"certificate with serial {format_serial(certificate.serial_number)} already expired; refusing to "
                    "add"
                    " to CRL. Set allow_expired_cert_revocation in config/crl to revoke it nevertheless"
                ]
            )
        authorities = await self.authorities(req.storage)
        warnings = [
            f"This is the certificate of issuer {issuer.id}, which can no longer issue certificates."
            for issuer in authorities.issuers.values()
            if issuer.certificate == certificate and not issuer.revoked
        ]
        if not any(can_sign_crls(authorities, issuer) for issuer in authorities.issuers_of_certificate(certificate)):
            warnings.append("No CRL lists this certificate, because its issuer cannot sign any: see its usage and key.")
        time = await self.revoke_certificate(req.storage, certificate)
        data: dict[str, Any] = {
            "revocation_time": int(time), "revocation_time_rfc3339": rfc3339(time), "state": "revoked",
        }  # fmt: skip
        return Response(data=data, warnings=warnings)


def _revoked_issuer_warnings(issuer: Issuer, *, alone: bool, default: bool) -> list[str]:
    """Return the warnings for a revoked issuer. ``alone`` means that its parent issuer is not in the mount."""
    warnings = []
    if issuer.self_signed:
        warnings.append(
            "This issuer is a self-signed (potentially root) certificate. This means it may not be considered revoked"
            " if there is not an external, cross-signed variant of this certificate. This issuer's serial number will"
            " not appear on its own CRL."
        )
    if alone:
        warnings.append(
            "This issuer lacks another parent issuer within the mount. This means it will not appear on any other CRLs"
            " and may not be considered revoked by clients. Consider adding this issuer to its issuer's CRL as well if"
            " it is not self-signed."
        )
    if default:
        warnings.append(
            "This issuer is currently configured as the default issuer for this mount; operations such as certificate"
            " issuance may not work until a new default issuer is selected."
        )
    return warnings

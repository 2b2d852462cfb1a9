"""``issuers/import/``, ``config/ca`` and ``intermediate/set-signed``: import CAs created or signed elsewhere."""

from dataclasses import replace
from typing import Annotated, Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_in_thread
from ...framework.messages import Request, Response
from ...framework.params import Field, Params
from ...framework.routes import update
from ...framework.vault_types import pem_bundle_problem
from . import pem
from .authorities import USAGES, Authorities, Issuer, Key, new_key, without_crl_signing
from .ca_generation import CaGenerationBase
from .keypairs import check_key
from .store import new_id


class BundleFields(Params):
    pem_bundle: Annotated[
        str,
        Field(
            "Certificates and private keys in PEM, in any order.",
            aliases=("certificate",),
            vault_check=pem_bundle_problem,
        ),
    ] = ""


class ImportRoutes(CaGenerationBase):
    @update("issuers/import/bundle", "config/ca")
    async def import_bundle(self, req: Request, p: BundleFields) -> Response:
        """Import CA certificates and their private keys.

        RSA keys are fully validated, including a primality test of their factors.
        """
        return await self._import_parsed_bundle(req, await pem.bundle(_require_pem_bundle(p)))

    @update("issuers/import/cert")
    async def import_certificates(self, req: Request, p: BundleFields) -> Response:
        """Import CA certificates without private keys."""
        bundle = await pem.bundle(_require_pem_bundle(p))
        if bundle.keys:
            raise InvalidRequest(
                "private keys found in the PEM bundle but not allowed by the path; use /issuers/import/bundle"
            )
        return await self._import_parsed_bundle(req, bundle)

    @update("intermediate/set-signed")
    async def set_signed(self, req: Request, p: BundleFields) -> Response:
        """Import the certificate that another CA signed for a key of this mount, and its chain."""
        response = await self.import_certificates(req, p)
        if not any(response.data["mapping"].values()):
            response.warnings = [*response.warnings, "None of these certificates belongs to a key of this mount."]
        return response

    async def _import_parsed_bundle(self, req: Request, bundle: pem.Bundle) -> Response:
        """Import all certificates and keys of a bundle. If one is invalid, nothing is imported."""
        before = await self.authorities(req.storage)
        authorities, data = await run_in_thread(merge_bundle, before, bundle)
        for id_ in data["imported_issuers"] or ():
            issuer = authorities.issuers[id_]
            if (revoked := await self.revocation_of(req.storage, issuer.certificate)) is not None:
                authorities = authorities.with_issuer(issuer.as_revoked(revoked.time))
        if authorities is not before:
            self.save_authorities(req.storage, authorities)
        warnings = await self.url_warnings(req.storage)
        used = {issuer.key_id for issuer in authorities.issuers.values()}
        if bundle.certificates:
            warnings += [
                (f"The key {id_} does not match any issuer. It is the wrong key, or its certificate is missing.")
                for id_ in data["imported_keys"] or ()
                if id_ not in used
            ]
        warnings += [
            f"The issuer {id_} cannot sign CRLs, because its certificate lacks the key usage cRLSign."
            for id_ in data["imported_issuers"] or ()
            if not authorities.issuers[id_].may_sign_crls
        ]
        return Response(data=data, warnings=warnings)


def new_issuer(der: bytes) -> Issuer:
    """Return an issuer with the usages that its certificate allows."""
    issuer = Issuer(new_id(), "", der)
    return issuer if issuer.may_sign_crls else replace(issuer, usage=without_crl_signing(USAGES))


def merge_bundle(before: Authorities, bundle: pem.Bundle) -> tuple[Authorities, dict[str, Any]]:
    """Merge a bundle into the mount's keys and issuers, skipping duplicates. Returns the result and the response data.

    Raises InvalidRequest if a certificate is not a CA certificate or has an unsupported key.
    """
    keys = {item.spki: item for item in before.keys.values()}
    issuers = {item.der: item for item in before.issuers.values()}
    bundle_keys: dict[str, Key] = {}
    bundle_issuers: dict[str, Issuer] = {}
    for private in bundle.keys:
        key = new_key(new_id(), "", private)
        key = keys.setdefault(key.spki, key)
        bundle_keys[key.id] = key
    for number, certificate in enumerate(bundle.certificates, 1):
        der = _require_ca_der(certificate, number)
        issuer = issuers.setdefault(der, new_issuer(der))
        bundle_issuers[issuer.id] = issuer
    new_keys = [item for id_, item in bundle_keys.items() if id_ not in before.keys]
    new_issuers = [item for id_, item in bundle_issuers.items() if id_ not in before.issuers]
    authorities = before.with_all(new_keys, new_issuers) if new_keys or new_issuers else before
    return authorities, {
        "existing_issuers": [id_ for id_ in bundle_issuers if id_ in before.issuers] or None,
        "existing_keys": [id_ for id_ in bundle_keys if id_ in before.keys] or None,
        "imported_issuers": [item.id for item in new_issuers] or None,
        "imported_keys": [item.id for item in new_keys] or None,
        "mapping": {id_: authorities.issuers[id_].key_id for id_ in bundle_issuers},
    }


def _require_ca_der(certificate: x509.Certificate, number: int) -> bytes:
    """Return the bundle's certificate at position ``number`` in DER. Raises InvalidRequest unless it is a CA's."""
    if not pem.is_authority(certificate):
        raise InvalidRequest(
            f"certificate {number} of the bundle ({certificate.subject.rfc4514_string()[:256]}) is not a "
            "CA certificate: its basic constraints do not allow it to issue certificates. Nothing was "
            "imported"
        )
    # Weak keys are allowed: without its private key, it only completes chains.
    check_key(certificate.public_key(), weak=True)
    return certificate.public_bytes(Encoding.DER)


def _require_pem_bundle(p: BundleFields) -> str:
    """Return the request's PEM bundle. Raises InvalidRequest if it is empty."""
    if not p.pem_bundle:
        raise InvalidRequest("'pem_bundle' and 'certificate' parameters were empty")
    return p.pem_bundle

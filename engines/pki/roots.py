"""``root/`` and ``issuers/generate/root/``: root CAs, whose certificates are self-signed."""

from dataclasses import replace
from typing import Annotated

from cryptography.hazmat.primitives.serialization import Encoding

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, Params
from ...framework.routes import delete, update
from ...framework.toolkit.intact_reads import IntactView
from ...framework.vault_types import empty_problem
from . import certificate_builder, constraints, pem, responses
from .aia import Urls
from .authorities import DEFAULT, Authorities, Issuer, Key
from .ca_generation import (
    AuthorityFields,
    CaGenerationBase,
    ConstraintFields,
    ExportedParams,
    authority_extensions,
    build_ca_subject,
    ca_request_warnings,
    check_name,
)
from .certificate_builder import CertificateTemplate
from .fields import CertificateFormatFields, KeyFields, PathIssuer
from .intermediates import subordinate_path_length
from .issuers import describe_default_issuer, set_default
from .keypairs import certifiable_key
from .lifetimes import Lifetime, limit_to_issuer_expiry, parse_timestamp
from .names import authorize_sans, omission_warnings
from .signature_algorithms import algorithm
from .store import new_id


class Root(ExportedParams, AuthorityFields, CertificateFormatFields, ConstraintFields, KeyFields):
    issuer_name: Annotated[str, Field("Name of the new issuer.", vault_check=empty_problem)] = ""
    exclude_urls: Annotated[bool, Field("Omit the mount's AIA, CRL and OCSP URLs from the root's certificate.")] = False


class Replacement(PathIssuer):
    default: Annotated[str, Field("Name or id of the new default issuer.")] = "next"


class Renewal(Params):
    not_after: Annotated[str, Field("The new expiry, such as 2050-01-01T00:00:00Z.")]
    issuer_ref: Annotated[str, Field("Name or id of the root.")] = DEFAULT


class SelfIssued(PathIssuer):
    certificate: Annotated[str, Field("Self-signed CA certificate to cross-sign, in PEM.")] = ""
    require_matching_certificate_algorithms: Annotated[
        bool, Field("If true, reject a certificate whose key type differs from the issuer's.")
    ] = False


class RootRoutes(CaGenerationBase):
    @update("root/generate/{exported}", "issuers/generate/root/{exported}")
    async def generate_root(self, req: Request, p: Root) -> Response:
        """Generate a root CA with a self-signed certificate."""
        return await self._generate_root_ca(req, p, p.issuer_name)

    @update("root/rotate/{exported}")
    async def rotate_root(self, req: Request, p: Root) -> Response:
        """Generate a root CA to replace the default issuer later. Its default name is next, unless that is in use."""
        taken = "next" in (await self.authorities(req.storage)).issuer_names
        response = await self._generate_root_ca(req, p, p.issuer_name or ("" if taken else "next"))
        if taken and not p.issuer_name:
            response.warnings = [
                *response.warnings,
                'The new issuer has no name, because an older issuer is already named "next". Refer to '
                f"it by its id {response.data['issuer_id']}, including as the default in root/replace.",
            ]
        return response

    @update("root/replace")
    async def replace_root(self, req: Request, p: Replacement) -> Response:
        """Change the default issuer."""
        before = await self.authorities(req.storage)
        authorities, warnings = set_default(before, p.default)
        if authorities.default_issuer == before.default_issuer:
            warnings.append(f"The issuer {p.default} was the default already, so nothing has changed.")
        self.save_authorities(req.storage, authorities)
        return Response(data=describe_default_issuer(authorities), warnings=warnings)

    @update("root/renew", sudo=True, not_in_vault=True)
    async def renew_root(self, req: Request, p: Renewal) -> Response:
        """Extend a root, usually the default issuer. Its key, subject, extensions, id and settings stay."""
        authorities = await self.authorities(req.storage)
        old, key = authorities.signer(p.issuer_ref, now=0.0)  # it may have expired
        if not old.self_signed:
            raise InvalidRequest("this issuer is not a root: have its parent sign a new certificate")
        not_after = parse_timestamp(p.not_after, "not_after")
        if not_after <= (earliest := max(old.expires_at, self.clock.time())):
            raise InvalidRequest(f"not_after must be later than {rfc3339(int(earliest))}")
        private = await self.private_key(key)
        der = await certificate_builder.extend_root(old.certificate, not_after, private, algorithm(private))
        # Roles and URLs refer to the issuer's id and name, so those go to the new certificate. The old one becomes a
        # separate issuer, which records that devices may still rely on it. It must not sign, because a policy that
        # denies the issuer by its id or name would not cover the new id.
        renewed, previous = (
            replace(old, der=der),
            replace(old, id=new_id(), name="", manual_chain=(), usage=("read-only",)),
        )
        issuers = {**authorities.issuers, renewed.id: renewed, previous.id: previous}
        self.save_authorities(req.storage, replace(authorities, issuers=issuers))
        self.store_certificate(req.storage, renewed.serial, der)
        return Response(data={"certificate": renewed.pem, "issuer_id": renewed.id, "previous_issuer_id": previous.id})

    @delete("root", sudo=True)
    async def delete_root(self, req: Request, p: NoParams) -> Response:
        """Delete all issuers and keys."""
        await self.remember_deleted(req.storage, (await self.authorities(IntactView(req.storage))).issuers.values())
        self.save_authorities(req.storage, Authorities())
        return Response(
            warnings=[
                "DELETE /root deletes all keys and issuers; prefer the new DELETE /key/:key_ref and DELETE"
                " /issuer/:issuer_ref for finer granularity, unless removal of all keys and issuers is desired."
            ]
        )

    @update("root/sign-self-issued", sudo=True)
    @update("issuer/{issuer_ref}/sign-self-issued")
    async def sign_self_issued(self, req: Request, p: SelfIssued) -> Response:
        """Cross-sign the certificate of another root, so that clients that trust this issuer trust that root too."""
        if not p.certificate:
            raise InvalidRequest("certificate could not be PEM-decoded")
        certificate = pem.certificate(p.certificate)
        certifiable_key(certificate)
        candidate = Issuer("", "", certificate.public_bytes(Encoding.DER))
        if not pem.is_authority(certificate):
            raise InvalidRequest("given certificate is not a CA certificate")
        if certificate.issuer != certificate.subject:
            raise InvalidRequest("given certificate is not self-issued: its issuer is not its subject")
        authorities = await self.authorities(req.storage)
        issuer, signing_key = authorities.signer(p.issuer_ref, self.clock.time())
        if p.require_matching_certificate_algorithms and issuer.key_type != candidate.key_type:
            raise InvalidRequest(
                f"signing certificate's public key algorithm ({issuer.key_type}) does not match submitted "
                f"certificate's ({candidate.key_type}), and require_matching_certificate_algorithms is true"
            )
        subordinate_path_length(issuer.certificate, -1)
        if issuer.leaf_not_after_behavior == "always_enforce_err":
            limit_to_issuer_expiry(
                Lifetime(0.0, candidate.expires_at), issuer.expires_at, issuer.leaf_not_after_behavior
            )
        private = await self.private_key(signing_key)
        urls = await self.urls(req.storage, issuer.id, issuer.urls)
        der = await certificate_builder.cross_sign(certificate, issuer, urls, private, algorithm(private))
        warnings = constraints.check(der, issuer, authorities.parents(issuer))
        expired = candidate.expires_at <= self.clock.time()
        return Response(
            data={"certificate": responses.format_certificate(der, "pem"), "issuing_ca": issuer.pem},
            warnings=[
                *warnings,
                *[
                    f"the certificate expired at {rfc3339(candidate.expires_at)}, so the cross-signed "
                    "certificate is also expired"
                ]
                * expired,
            ],
        )

    async def _generate_root_ca(self, req: Request, p: Root, issuer_name: str) -> Response:
        """Create a root issuer and its key, store them, and return the response."""
        responses.check_format(p.format)
        before = await self.authorities(req.storage)
        name = check_name("issuer", issuer_name, before.issuer_names)
        authorities, key = await self.resolve_key(before, p, p.exported)
        issuer, warnings = await self._create_self_signed_issuer(req, p, name, key, before)
        authorities = authorities.with_issuer(issuer)
        self.save_authorities(req.storage, authorities)
        self.store_certificate(req.storage, issuer.serial, issuer.der)
        private = (
            responses.private_key_data(key.private, p.format, p.private_key_format) if p.exported == "exported" else {}
        )
        text = responses.format_certificate(issuer.der, p.format)
        data = {
            "certificate": responses.bundle(p.format, private, text),
            "expiration": int(issuer.expires_at), "issuer_id": issuer.id, "issuer_name": name, "issuing_ca": text,
            "key_id": key.id, "key_name": key.name, "serial_number": issuer.serial, **private,
        }  # fmt: skip
        data |= await responses.archive_data(p, key.private if private else None, issuer.der)
        warnings += [*await self.url_warnings(req.storage), *ca_request_warnings(p)]
        if p.max_path_length == 0:
            warnings.append(
                "Max path length of the generated certificate is zero. This certificate cannot be used to issue"
                " intermediate CA certificates."
            )
        return Response(data=data, warnings=warnings)

    async def _create_self_signed_issuer(
        self, req: Request, p: Root, name: str, key: Key, before: Authorities
    ) -> tuple[Issuer, list[str]]:
        """Create an issuer whose certificate is self-signed with ``key``, and return it with warnings.

        ``before`` holds the existing issuers. If some have the same key, their subject encoding and key identifier are
        reused.
        """
        limits = authority_extensions(p, p.max_path_length if p.max_path_length >= 0 else None)
        common_name = "" if p.exclude_cn_from_sans else p.common_name
        omitted = authorize_sans(req, alt_names=p.alt_names, common_name=common_name)
        subject, names = build_ca_subject(
            p, before.subjects(key), ancestors=(), root_extensions=limits, omitted=omitted
        )
        validity = self.authority_lifetime(p)
        public, private = key.public, await self.private_key(key)
        extensions = [*limits, *names]
        id_ = new_id()
        signature_algorithm = algorithm(private, p.signature_bits, pss=p.use_pss)
        template = CertificateTemplate(subject, public, validity, extensions, before.identifier(key))
        urls = Urls() if p.exclude_urls else await self.urls(req.storage, id_)
        der = await certificate_builder.sign_certificate(
            template, certificate_builder.new_serial(), None, urls, private, signature_algorithm
        )
        issuer = Issuer(id_, name, der, key.id, revocation_signature_algorithm=signature_algorithm.name)
        warnings = [*validity.warnings, *certificate_builder.missing_subject_warnings(template)]
        return issuer, [*warnings, *omission_warnings(omitted)]

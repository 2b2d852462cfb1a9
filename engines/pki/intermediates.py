"""``intermediate/`` and ``sign-intermediate``: CAs that are signed by another CA."""

from dataclasses import field
from typing import Annotated

from cryptography import x509

from ...common.errors import InvalidRequest
from ...framework.messages import Request, Response
from ...framework.params import Field
from ...framework.routes import update
from . import certificate_builder, pem, responses
from .authorities import key_identifier
from .ca_generation import (
    AuthorityFields,
    CaGenerationBase,
    ConstraintFields,
    ExportedParams,
    authority_extensions,
    build_ca_subject,
    ca_request_warnings,
)
from .certificate_builder import CertificateTemplate
from .fields import CertificateFormatFields, FormatFields, KeyFields, PathIssuer
from .lifetimes import Lifetime, limit_to_issuer_expiry
from .names import Address, authorize_sans, omission_warnings
from .signature_algorithms import algorithm
from .x509_extensions import key_usage, usage_names


class RequestFields(AuthorityFields, FormatFields, KeyFields):
    add_basic_constraints: Annotated[
        bool, Field("Add basic constraints with CA:TRUE to the signing request, as some CAs require.")
    ] = False
    key_usage: Annotated[list[str], Field("Key usages to include in the signing request, such as CertSign.")] = field(
        default_factory=list
    )


class Intermediate(RequestFields, ExportedParams):
    pass


class CrossSigned(RequestFields):
    exported: Annotated[str, Field("Ignored. The key is always an existing one of this mount.")] = "existing"


class SignIntermediateParams(AuthorityFields, CertificateFormatFields, ConstraintFields, PathIssuer):
    csr: Annotated[str, Field("The certificate signing request, in PEM.")] = ""
    use_csr_values: Annotated[bool, Field(
        "Take the subject and the extensions from the signing request. Limits in parameters have priority.",
    )] = False  # fmt: skip
    skid: Annotated[str, Field("Subject key identifier in hexadecimal. By default, it is computed from the key.")] = ""
    issuer_name: Annotated[str, Field("Ignored. Accepted because clients send it.")] = ""
    enforce_leaf_not_after_behavior: Annotated[bool, Field(
        "If true, apply the issuer's leaf_not_after_behavior when the certificate would expire after the "
        "issuer. By default, it is truncated to the issuer's expiration.",
    )] = False  # fmt: skip


class IntermediateRoutes(CaGenerationBase):
    @update("intermediate/generate/{exported}", "issuers/generate/intermediate/{exported}")
    async def generate_intermediate(self, req: Request, p: Intermediate) -> Response:
        """Generate a key and a signing request for an intermediate CA."""
        return await self._generate_csr(req, p, p.exported)

    @update("intermediate/cross-sign")
    async def cross_sign(self, req: Request, p: CrossSigned) -> Response:
        """Generate a signing request with the key of an issuer, so that another CA can cross-sign it."""
        return await self._generate_csr(req, p, "existing")

    @update("root/sign-intermediate", "issuer/{issuer_ref}/sign-intermediate")
    async def sign_intermediate(self, req: Request, p: SignIntermediateParams) -> Response:
        """Sign the certificate of an intermediate CA."""
        responses.check_format(p.format)
        authorities = await self.authorities(req.storage)
        issuer, _ = authorities.signer(p.issuer_ref, self.clock.time())
        csr = await self.parse_verified_csr(pem.request(p.csr))
        ancestors = None if p.use_csr_values else authorities.chain(issuer)
        omitted: tuple[Address, ...] = ()
        csr_common_name = "" if p.use_csr_values or p.common_name else csr.subject_names.common_name
        if not p.use_csr_values or csr.alternative_names is None:
            omitted += authorize_sans(req, alt_names=p.alt_names)
        if not (p.use_csr_values or p.exclude_cn_from_sans):
            omitted += authorize_sans(req, common_name=p.common_name, csr=csr_common_name)
        if csr_common_name:
            req.authorize_parameter("common_name", [csr_common_name])
        subject, requested = build_ca_subject(p, [csr.name], csr.subject_names, ancestors, omitted=omitted)
        if p.use_csr_values:
            subject = csr.subject if csr.name else subject
            requested = [*csr.copyable_extensions, *(requested if csr.alternative_names is None else ())]
        max_path_length = subordinate_path_length(issuer.certificate, p.max_path_length)
        warnings = omission_warnings(omitted)
        validity = self.authority_lifetime(p)
        if validity.not_after > issuer.expires_at:
            behavior = issuer.leaf_not_after_behavior
            enforce_behavior = p.enforce_leaf_not_after_behavior or behavior == "always_enforce_err"
            validity = limit_to_issuer_expiry(validity, issuer.expires_at, behavior if enforce_behavior else "truncate")
            if not enforce_behavior and behavior != "truncate":
                warnings.append(
                    "The certificate expires at the same time as its issuer, because clients would "
                    "reject it after that. To change this, use enforce_leaf_not_after_behavior."
                )
            if validity.not_after > issuer.expires_at:
                warnings.append(
                    "The expiration time for the signed certificate is after the CA's expiration time. If the new"
                    " certificate is not treated as a root, validation paths with the certificate past the issuing CA's"
                    " expiration time will fail."
                )
        key_usages = [
            name
            for extension, _ in requested
            if isinstance(extension, x509.KeyUsage)
            for name in usage_names(extension)
        ]
        extensions = authority_extensions(p, max_path_length, key_usages)  # Parameters take precedence over the CSR.
        overridden_oids = {extension.oid for extension, _ in extensions}
        extensions = [*extensions, *(extension for extension in requested if extension[0].oid not in overridden_oids)]
        identifier = _parse_skid(p.skid) or (csr.key_identifier if p.use_csr_values else b"")
        template = CertificateTemplate(
            subject, csr.key, Lifetime(validity.not_before, validity.not_after), extensions, identifier
        )
        issued = await self.sign_template(req.storage, authorities, issuer, template, p.signature_bits, pss=p.use_pss)
        self.store_certificate(req.storage, issued.serial, issued.der)
        data = responses.issued_certificate_data(issued, p.format, {})
        data |= await responses.archive_data(p, None, issued.der, *(each.der for each in issued.issuers))
        del data["not_before"]
        data["ca_chain"] = [responses.format_certificate(issued.der, p.format), *data["ca_chain"]]
        warnings += [*await self.url_warnings(req.storage), *ca_request_warnings(p)]
        if max_path_length == 0:
            warnings.append(
                "Max path length of the signed certificate is zero. This certificate cannot be used to issue"
                " intermediate CA certificates."
            )
        return Response(data=data, warnings=[*warnings, *issued.warnings, *validity.warnings])

    async def _generate_csr(self, req: Request, p: RequestFields, exported: str) -> Response:
        """Generate or look up a key, and return the response with a CSR for an intermediate CA certificate."""
        responses.check_format(p.format, is_csr=True)
        authorities, key = await self.resolve_key(await self.authorities(req.storage), p, exported)
        omitted = authorize_sans(req, alt_names=p.alt_names)
        subject, names = build_ca_subject(p, authorities.subjects(key), omitted=omitted)
        extensions = [*names]
        if p.add_basic_constraints:
            extensions.append((x509.BasicConstraints(True, None), True))
        if (usage := key_usage(tuple(p.key_usage))) is not None:
            extensions.append((usage, True))
        if (existing_skid := authorities.identifier(key)) not in (b"", key_identifier(key.spki)):
            extensions.append((x509.SubjectKeyIdentifier(existing_skid), False))
        signing_key = await self.private_key(key)
        signature_algorithm = algorithm(signing_key, p.signature_bits, pss=p.use_pss)
        csr = await certificate_builder.sign_csr(subject, extensions, signing_key, signature_algorithm)
        self.save_authorities(req.storage, authorities)
        private = (
            responses.private_key_data(key.private, p.format, p.private_key_format) if exported == "exported" else {}
        )
        text = responses.bundle(p.format, private, responses.format_csr(csr, p.format))
        warnings = await self.url_warnings(
            req.storage,
            " Since this certificate is an intermediate, it might be useful to regenerate this certificate after fixing"
            " this problem for the root mount.",
        )
        warnings += [*ca_request_warnings(p), *omission_warnings(omitted)]
        return Response(data={"csr": text, "key_id": key.id, **private}, warnings=warnings)


def subordinate_path_length(issuer: x509.Certificate, requested: int) -> int | None:
    """Return the path length for a new CA certificate below ``issuer``, or None for no limit.

    A negative ``requested`` means the maximum allowed. Raises InvalidRequest if the issuer's own limit forbids the
    length.
    """
    allowed = issuer.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length
    if allowed == 0:
        raise InvalidRequest(
            "the issuer's certificate has a maximum path length of zero: it cannot sign CA certificates"
        )
    length = requested if requested >= 0 else None
    if allowed is not None:
        length = allowed - 1 if length is None else length
        if length >= allowed:
            raise InvalidRequest(
                f"max_path_length {length} must be less than the issuer's max_path_length, which is {allowed} "
                "(RFC 5280, section 6.1)"
            )
    return length


def _parse_skid(text: str) -> bytes:
    """Decode a subject key identifier from hexadecimal, ignoring colons and hyphens. Raises InvalidRequest if it is
    malformed.
    """
    try:
        return bytes.fromhex(text.replace(":", "").replace("-", ""))
    except ValueError:
        raise InvalidRequest("cannot parse requested SKID value as hex") from None

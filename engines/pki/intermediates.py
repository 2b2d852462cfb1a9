"""``intermediate/`` and ``sign-intermediate``: CAs that are signed by another CA."""

from __future__ import annotations

from dataclasses import field
from typing import Annotated

from cryptography import x509

from ...framework.errors import InvalidRequest
from ...framework.messages import Request, Response
from ...framework.params import Field
from ...framework.routes import update
from . import certificate_builder, pem, responses
from .authorities import key_identifier
from .ca_generation import (
    AuthorityFields,
    ConstraintFields,
    Exported,
    Signing,
    authority_extensions,
    subject_of,
    warnings_about,
)
from .certificate_builder import CertificateTemplate
from .fields import KeyFields, PathIssuer
from .lifetimes import Lifetime, within
from .signature_algorithms import algorithm
from .x509_extensions import key_usage, usage_names


class RequestFields(AuthorityFields, KeyFields):
    add_basic_constraints: Annotated[
        bool, Field("Add basic constraints with CA:TRUE to the signing request, as some CAs require.")
    ] = False
    key_usage: Annotated[list[str], Field("Key usages to ask for in the signing request, such as CertSign.")] = field(
        default_factory=list
    )


class Intermediate(RequestFields, Exported):
    pass


class CrossSigned(RequestFields):
    exported: Annotated[str, Field("Ignored. The key is always an existing one of this mount.")] = "existing"


class SignedAuthority(AuthorityFields, ConstraintFields, PathIssuer):
    csr: Annotated[str, Field("The certificate signing request, in PEM.")] = ""
    use_csr_values: Annotated[bool, Field(
        "Take the subject and the extensions from the signing request. Limits in parameters have priority.",
    )] = False  # fmt: skip
    skid: Annotated[str, Field("Subject key identifier in hexadecimal. By default, it is computed from the key.")] = ""
    issuer_name: Annotated[str, Field("Ignored. Accepted because clients send it.")] = ""
    enforce_leaf_not_after_behavior: Annotated[bool, Field(
        "Let leaf_not_after_behavior of the issuer decide if the certificate would end after that of the issuer. "
        "By default, both end at the same time.",
    )] = False  # fmt: skip


class IntermediateRoutes(Signing):
    @update("intermediate/generate/{exported}", "issuers/generate/intermediate/{exported}")
    async def generate_intermediate(self, req: Request, p: Intermediate) -> Response:
        """Generate a key and a signing request for an intermediate CA."""
        return await self._request(req, p, p.exported)

    @update("intermediate/cross-sign")
    async def cross_sign(self, req: Request, p: CrossSigned) -> Response:
        """Generate a signing request with the key of an issuer, so that another CA can cross-sign it."""
        return await self._request(req, p, "existing")

    @update("root/sign-intermediate", "issuer/{issuer_ref}/sign-intermediate")
    async def sign_intermediate(self, req: Request, p: SignedAuthority) -> Response:
        """Sign the certificate of an intermediate CA."""
        responses.check_format(p.format)
        authorities = await self.authorities(req.storage)
        issuer, _ = authorities.signer(p.issuer_ref, self.clock.time())
        csr = await self.signing_request(pem.request(p.csr))
        above = None if p.use_csr_values else authorities.chain(issuer)
        subject, wanted = subject_of(p, [csr.name], csr.subject_names, above)
        if p.use_csr_values:
            subject = csr.subject if csr.name else subject
            wanted = [*csr.copied, *(wanted if csr.alternative_names is None else ())]
        most = path_length(issuer.certificate, p.max_path_length)
        warnings = []
        valid = self.authority_lifetime(p)
        if valid.ends > issuer.ends:
            behavior = issuer.leaf_not_after_behavior
            decides = p.enforce_leaf_not_after_behavior or behavior == "always_enforce_err"
            valid = within(valid, issuer.ends, behavior if decides else "truncate")
            if not decides and behavior != "truncate":
                warnings.append(
                    "The certificate ends at the same time as that of its issuer, because clients would refuse it from"
                    " then on. To decide otherwise, use enforce_leaf_not_after_behavior."
                )
            if valid.ends > issuer.ends:
                warnings.append(
                    "The expiration time for the signed certificate is after the CA's expiration time. If the new"
                    " certificate is not treated as a root, validation paths with the certificate past the issuing CA's"
                    " expiration time will fail."
                )
        key_usages = [name for each, _ in wanted if isinstance(each, x509.KeyUsage) for name in usage_names(each)]
        extensions = authority_extensions(p, most, key_usages)  # parameters win over what the request asks for
        own = {each.oid for each, _ in extensions}
        extensions = [*extensions, *(each for each in wanted if each[0].oid not in own)]
        identifier = _identifier(p.skid) or (csr.key_identifier if p.use_csr_values else b"")
        plan = CertificateTemplate(subject, csr.key, Lifetime(valid.begins, valid.ends), extensions, identifier)
        issued = await self.sign_plan(req.storage, authorities, issuer, plan, p.signature_bits, pss=p.use_pss)
        self.keep(req.storage, issued.serial, issued.der)
        data = responses.issued(issued, p.format, {})
        del data["not_before"]
        data["ca_chain"] = [responses.certificate(issued.der, p.format), *data["ca_chain"]]
        warnings += [*await self.url_warnings(req.storage), *warnings_about(p)]
        if most == 0:
            warnings.append(
                "Max path length of the signed certificate is zero. This certificate cannot be used to issue"
                " intermediate CA certificates."
            )
        return Response(data=data, warnings=[*warnings, *issued.warnings, *valid.warnings])

    async def _request(self, req: Request, p: RequestFields, exported: str) -> Response:
        responses.check_format(p.format)
        authorities, key = await self.key_for(await self.authorities(req.storage), p, exported)
        subject, names = subject_of(p, authorities.subjects(key))
        extensions = [*names]
        if p.add_basic_constraints:
            extensions.append((x509.BasicConstraints(True, None), True))
        if (usage := key_usage(tuple(p.key_usage))) is not None:
            extensions.append((usage, True))
        if (known := authorities.identifier(key)) not in (b"", key_identifier(key.spki)):
            extensions.append((x509.SubjectKeyIdentifier(known), False))
        signing = await self.private_key(key)
        how = algorithm(signing, p.signature_bits, pss=p.use_pss)
        csr = await certificate_builder.sign_csr(subject, extensions, signing, how)
        self.save_authorities(req.storage, authorities)
        private = responses.key(key.private, p.format, p.private_key_format) if exported == "exported" else {}
        text = responses.request(csr, p.format)
        if private and p.format == "pem_bundle":
            text = f"{private['private_key']}\n{text}"
        warnings = await self.url_warnings(
            req.storage,
            " Since this certificate is an intermediate, it might be useful to regenerate this certificate after fixing"
            " this problem for the root mount.",
        )
        return Response(data={"csr": text, "key_id": key.id, **private}, warnings=[*warnings, *warnings_about(p)])


def path_length(issuer: x509.Certificate, asked: int) -> int | None:
    """Return the path length for a new CA certificate below ``issuer``; None: no limit. Raises InvalidRequest."""
    allowed = issuer.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length
    if allowed == 0:
        raise InvalidRequest("the issuer's certificate has a maximum path length of zero: it cannot sign authorities")
    most = asked if asked >= 0 else None
    if allowed is not None:
        most = allowed - 1 if most is None else most
        if most >= allowed:
            raise InvalidRequest(
                f"max_path_length {most} is not below that of the issuer, which is {allowed} (RFC 5280, section 6.1)"
            )
    return most


def _identifier(text: str) -> bytes:
    try:
        return bytes.fromhex(text.replace(":", "").replace("-", ""))
    except ValueError:
        raise InvalidRequest("cannot parse requested SKID value as hex") from None

"""Shared code for generating root and intermediate CA certificates: keys, subjects and extensions."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import field, replace
from typing import Annotated

from cryptography import x509

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_external
from ...framework.params import Field, Params
from ...framework.storage import ReadView
from ...framework.wire import LIMITS, SECONDS
from ..external_keys import public_key
from . import certificate_builder, constraints, signature_algorithms, subject, x509_extensions
from .authorities import DEFAULT, Authorities, Issuer, Key, new_key
from .fields import KeyFields, LifetimeFields, NameFields, SignatureFields, SubjectFields, UsageFields
from .issuance import IssuanceBase
from .keypairs import check_key, generate
from .lifetimes import Lifetime, compute_validity
from .name_policy import compare_alt_names
from .names import Address, Names, requested_names
from .role_fields import RoleFields
from .store import new_id
from .x509_extensions import Extensions

NO_URLS_WARNING = (
    "This mount hasn't configured any authority information access (AIA) fields; this may make it harder for systems to"
    " find missing certificates in the chain or to validate revocation status of certificates. Consider updating"
    " /config/urls or the newly generated issuer with this information."
)
NO_NAMES = Names()
_NAME_PATTERN = re.compile(r"\w(?:[\w.-]*\w)?", re.ASCII)
_MAX_NAME_LENGTH = 255


class AuthorityFields(NameFields, LifetimeFields, SubjectFields, SignatureFields):
    """Parameters for a CA certificate, or for a request for one."""

    not_before_duration: Annotated[
        int, Field("Start the validity period this long before now, for clients with slow clocks.", SECONDS)
    ] = 30


class ConstraintFields(UsageFields):
    """Parameters that restrict what a CA certificate may be used for."""

    max_path_length: Annotated[int, Field("Maximum number of CAs in a chain below this one. -1 means no limit.")] = -1
    permitted_dns_domains: Annotated[
        list[str],
        Field(
            "Domains for which the CA may issue certificates, with their subdomains. If empty, there is no limit.",
            LIMITS,
        ),
    ] = field(default_factory=list)
    excluded_dns_domains: Annotated[
        list[str], Field("Domains for which the CA may not issue certificates, with their subdomains.", LIMITS)
    ] = field(default_factory=list)
    permitted_ip_ranges: Annotated[
        list[str],
        Field(
            "CIDR blocks of the IP addresses for which the CA may issue certificates. If empty, there is no limit.",
            LIMITS,
        ),
    ] = field(default_factory=list)
    excluded_ip_ranges: Annotated[
        list[str], Field("CIDR blocks of the IP addresses for which the CA may not issue certificates.", LIMITS)
    ] = field(default_factory=list)
    permitted_email_addresses: Annotated[list[str], Field(
        "E-mail addresses, hosts (example.com) or domains (.example.com) for whose e-mail addresses the CA may issue "
        "certificates. If empty, there is no limit.", LIMITS,
    )] = field(default_factory=list)  # fmt: skip
    excluded_email_addresses: Annotated[
        list[str], Field("E-mail addresses, hosts or domains for whose e-mail addresses the CA may not issue.", LIMITS)
    ] = field(default_factory=list)
    permitted_uri_domains: Annotated[list[str], Field(
        "Hosts (example.com) or domains (.example.com) for whose URIs the CA may issue certificates. If empty, there "
        "is no limit.", LIMITS,
    )] = field(default_factory=list)  # fmt: skip
    excluded_uri_domains: Annotated[
        list[str], Field("Hosts or domains for whose URIs the CA may not issue certificates.", LIMITS)
    ] = field(default_factory=list)
    key_usage: Annotated[list[str], Field("Key usages in addition to CertSign and CRLSign.")] = field(
        default_factory=list
    )


class ExportedParams(Params):
    exported: Annotated[
        str, Field("internal: generate a key; exported: also return the private key; existing: use the key in key_ref.")
    ]


class CaGenerationBase(IssuanceBase):
    """Base class of the routes that create or import CA certificates and keys."""

    async def resolve_key(self, authorities: Authorities, p: KeyFields, exported: str) -> tuple[Authorities, Key]:
        """Generate or look up the key for a request, and return it with the updated authorities, which are not yet
        saved.

        ``exported`` is the path parameter: internal, exported, existing or kms.
        """
        if exported not in ("internal", "existing", "exported", "kms"):
            raise InvalidRequest('the "exported" path parameter must be "internal", "existing", exported" or "kms"')
        if exported != "kms" and p.external_key_ref:
            raise InvalidRequest(f'cannot specify "external_key_ref" on "{exported}"-typed generation requests')
        if exported in ("existing", "kms") and {"key_type", "key_bits"} & p.given:
            raise InvalidRequest(
                "invalid parameter for the kms/existing path parameter, key_type nor key_bits arguments can be set"
                " in this mode"
            )
        if exported == "existing":
            try:
                return authorities, authorities.require_key(p.key_ref, InvalidRequest)
            except InvalidRequest as error:
                raise InvalidRequest(f"key_ref: {error}") from None
        if exported == "kms":
            return await self._resolve_external_key(authorities, p)
        name = check_name("key", p.key_name, authorities.key_names)
        key = new_key(new_id(), name, await generate(p.key_type, p.key_bits))
        return authorities.with_key(key), key

    async def _resolve_external_key(self, authorities: Authorities, p: KeyFields) -> tuple[Authorities, Key]:
        """Return the mount's entry for the external key in ``p.external_key_ref``, adding one if necessary."""
        if not p.external_key_ref:
            raise InvalidRequest('must specify "external_key_ref" on "kms"-typed generation requests')
        external = await self.external_key(p.external_key_ref)
        for existing_key in authorities.keys.values():
            if existing_key.external == p.external_key_ref:
                return authorities, existing_key
        spki = await run_external(external.public_key)
        check_key(public_key(spki))
        key = Key(new_id(), check_name("key", p.key_name, authorities.key_names), b"", p.external_key_ref, spki)
        return authorities.with_key(key), key

    def authority_lifetime(self, p: AuthorityFields) -> Lifetime:
        """Return the validity period of a CA certificate. No role applies, and an explicit ``not_after`` is not
        capped.
        """
        limits = RoleFields(not_before_duration=p.not_before_duration, not_after=p.not_after)
        return compute_validity(p, limits, self.mount_ttls(), self.clock.time(), may_backdate=True)

    async def url_warnings(self, storage: ReadView, suffix: str = "") -> list[str]:
        """Return a warning, with ``suffix`` appended, if the mount puts no AIA or CRL URLs in certificates."""
        urls = (await self.mount_urls(storage)).dump()
        return [] if any(isinstance(value, tuple) and value for value in urls.values()) else [NO_URLS_WARNING + suffix]


def check_name(kind_: str, name: str, taken: dict[str, str], own_id: str = "") -> str:
    """Return the stripped name for an issuer or key (``kind_``). Raises InvalidRequest if it is invalid or in use.

    ``taken`` maps existing names to IDs, and ``own_id`` is the ID of the issuer or key being renamed.
    """
    name = name.strip()
    if name == DEFAULT:
        raise InvalidRequest(f"reserved keyword 'default' can not be used as {kind_} name")
    if name and (not _NAME_PATTERN.fullmatch(name) or len(name) > _MAX_NAME_LENGTH):
        raise InvalidRequest(f"{kind_} name contained invalid characters")
    if name and taken.get(name, own_id) != own_id:
        raise InvalidRequest(f"{kind_} name already in use")
    return name


def build_ca_subject(
    p: AuthorityFields,
    existing_subjects: Iterable[x509.Name],
    default: Names = NO_NAMES,
    ancestors: Iterable[Issuer] | None = None,
    root_extensions: Extensions = (),
    omitted: tuple[Address, ...] = (),
) -> tuple[x509.Name, Extensions]:
    """Return the subject for a CA certificate, and the extension with its subject alternative names (SANs).

    If the request matches one of ``existing_subjects``, that subject is reused byte for byte, because Go clients
    compare the encoded names, and OpenSSL and Vault encode them differently. ``default`` supplies the common name and
    serial number if ``p`` has none.

    Unless ``ancestors`` (the issuers above this CA) is None, a common name that looks like a host name is also added as
    a SAN, as in Vault. It is omitted if their name constraints forbid it, because clients would reject the whole chain.
    A root is its own issuer, so the constraints in its ``root_extensions`` count too. The addresses in ``omitted``
    do not become SANs.
    """
    names = requested_names(p).without_addresses(omitted)
    compare_alt_names(p.alt_names)
    names = replace(
        names,
        common_name=names.common_name or default.common_name,
        serial_number=names.serial_number or default.serial_number,
    )
    subject_name = next(
        (name for name in existing_subjects if name.rdns and subject.matches_request(name, vars(p), names)), None
    )
    if subject_name is None:
        subject_name = subject.build(subject.attributes(vars(p)), names)
    if ancestors is not None and not p.exclude_cn_from_sans:
        with_common_name = names.with_common_name()
        violations = constraints.violations_by_issuer(with_common_name, ancestors)
        if not violations and constraints.allows(root_extensions, with_common_name):
            names = with_common_name
    return subject_name, certificate_builder.alternative_names(names, subject_name)


def ca_request_warnings(p: AuthorityFields) -> list[str]:
    """Return warnings about requested values that were ignored, or that some clients reject."""
    fields = vars(p)
    return [
        *requested_names(p).warnings,
        *subject.subject_warnings(fields),
        *x509_extensions.key_usage_warnings(fields),
        *signature_algorithms.signature_warnings(fields),
    ]


def authority_extensions(
    p: ConstraintFields, max_path_length: int | None, key_usages: Sequence[str] = ()
) -> Extensions:
    """Return the basic constraints, key usage, extended key usage and name constraints of a CA certificate.

    A ``max_path_length`` of None means no limit. ``key_usages`` are added to those in ``p``.
    """
    usage = x509_extensions.key_usage((*p.key_usage, *key_usages), authority=True)
    assert usage is not None
    extensions: list[tuple[x509.ExtensionType, bool]] = [
        (x509.BasicConstraints(True, max_path_length), True),
        (usage, True),
    ]
    if extended := x509_extensions.extended_key_usage_oids(tuple(p.ext_key_usage), tuple(p.ext_key_usage_oids)):
        extensions.append((x509.ExtendedKeyUsage(extended), False))
    return [*extensions, *constraints.extension(vars(p))]

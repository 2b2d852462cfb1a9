"""What the creation of root and intermediate certificates has in common: keys, names and extensions."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import field, replace
from typing import Annotated

from cryptography import x509

from ...framework.errors import InvalidRequest
from ...framework.offload import outside
from ...framework.params import Field, Params
from ...framework.storage import ReadView
from ...framework.wire import LIMITS, SECONDS
from ..external_keys import public_key
from . import certificate_builder, constraints, signature_algorithms, subject, x509_extensions
from .authorities import DEFAULT, Authorities, Issuer, Key, new_key
from .fields import FormatFields, KeyFields, LifetimeFields, NameFields, SignatureFields, SubjectFields, UsageFields
from .issuance import Issuing
from .keypairs import check_key, generate
from .lifetimes import Lifetime, lifetime
from .names import Names, asked
from .role_fields import RoleFields
from .store import URLS, new_id
from .x509_extensions import Extensions

NO_URLS = (
    "This mount hasn't configured any authority information access (AIA) fields; this may make it harder for systems to"
    " find missing certificates in the chain or to validate revocation status of certificates. Consider updating"
    " /config/urls or the newly generated issuer with this information."
)
NO_NAMES = Names()
_NAME = re.compile(r"\w(?:[\w.-]*\w)?", re.ASCII)
_LONGEST_NAME = 255


class AuthorityFields(NameFields, LifetimeFields, SubjectFields, SignatureFields, FormatFields):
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


class Exported(Params):
    exported: Annotated[
        str, Field("internal: generate a key; exported: also return the private key; existing: use the key in key_ref.")
    ]


class Signing(Issuing):
    async def key_for(self, authorities: Authorities, p: KeyFields, exported: str) -> tuple[Authorities, Key]:
        """Find or create the key for a request; return it with the updated authorities. ``exported``: from the path."""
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
                return authorities, authorities.need_key(p.key_ref)
            except InvalidRequest as error:
                raise InvalidRequest(f"key_ref: {error}") from None
        if exported == "kms":
            return await self._external(authorities, p)
        name = check_name("key", p.key_name, authorities.key_names)
        key = new_key(new_id(), name, await generate(p.key_type, p.key_bits))
        return authorities.with_key(key), key

    async def _external(self, authorities: Authorities, p: KeyFields) -> tuple[Authorities, Key]:
        """Find or add a key that is outside the server."""
        if not p.external_key_ref:
            raise InvalidRequest('must specify "external_key_ref" on "kms"-typed generation requests')
        external = await self.external_key(p.external_key_ref)
        for known in authorities.keys.values():
            if known.external == p.external_key_ref:
                return authorities, known
        spki = await outside(external.public_key)
        check_key(public_key(spki))
        key = Key(new_id(), check_name("key", p.key_name, authorities.key_names), b"", p.external_key_ref, spki)
        return authorities.with_key(key), key

    def authority_lifetime(self, p: AuthorityFields) -> Lifetime:
        """Return the validity period of an issuer's certificate. No role limits it, and whoever creates an issuer may
        choose its end."""
        limits = RoleFields(not_before_duration=p.not_before_duration, not_after=p.not_after)
        return lifetime(p, limits, self.lifetimes(), self.clock.time())

    async def url_warnings(self, storage: ReadView, more: str = "") -> list[str]:
        """Return a warning if the mount has no URLs for its certificates. ``more``: text to add to the warning."""
        urls = await self.settings(storage, URLS)
        return [] if any(isinstance(value, list) and value for value in urls.values()) else [NO_URLS + more]


def check_name(kind_: str, name: str, taken: dict[str, str], own_id: str = "") -> str:
    """Return the name for an issuer or a key (``kind_``), stripped; raises InvalidRequest if it is invalid or taken.

    ``taken``: ids by name; ``own_id``: id of the issuer or key that is renamed.
    """
    name = name.strip()
    if name == DEFAULT:
        raise InvalidRequest(f"reserved keyword 'default' can not be used as {kind_} name")
    if name and (not _NAME.fullmatch(name) or len(name) > _LONGEST_NAME):
        raise InvalidRequest(f"{kind_} name contained invalid characters")
    if name and taken.get(name, own_id) != own_id:
        raise InvalidRequest(f"{kind_} name already in use")
    return name


def subject_of(
    p: AuthorityFields, known: Iterable[x509.Name], default: Names = NO_NAMES, above: Iterable[Issuer] | None = None
) -> tuple[x509.Name, Extensions]:
    """Return the requested subject, and the extension with its alternative names.

    ``known`` are names that the authority already has. If it keeps one, every byte stays the same, because clients
    written in Go compare them. OpenSSL and Vault encode names differently.

    ``default`` has the common name and the serial number if ``p`` lacks them.

    ``above`` are the issuers above the authority. Unless it is None, a common name that looks like a host name becomes
    an alternative name too, as in Vault. If their name constraints forbid it, clients would refuse the whole chain.
    """
    names = asked(p)
    names = replace(
        names,
        common_name=names.common_name or default.common_name,
        serial_number=names.serial_number or default.serial_number,
    )
    subject_name = next((name for name in known if name.rdns and subject.is_asked(name, vars(p), names)), None)
    if subject_name is None:
        subject_name = subject.build(subject.attributes(vars(p)), names)
    if above is not None and not p.exclude_cn_from_sans:
        more = names.with_common_name()
        names = names if constraints.forbidding(more, above) else more
    return subject_name, certificate_builder.alternative_names(names, subject_name)


def warnings_about(p: AuthorityFields) -> list[str]:
    """Return warnings about values that were left out, or that some programs refuse."""
    fields = vars(p)
    return [
        *asked(p).warnings,
        *subject.warnings_about(fields),
        *x509_extensions.warnings_about(fields),
        *signature_algorithms.warnings_about(fields),
    ]


def authority_extensions(p: ConstraintFields, most: int | None, key_usages: Sequence[str] = ()) -> Extensions:
    """Return the extensions for the use of an issuer's certificate. ``most``: maximum path length; None: no limit.
    ``key_usages``: names in addition to those in ``p``."""
    usage = x509_extensions.key_usage((*p.key_usage, *key_usages), authority=True)
    assert usage is not None
    found: list[tuple[x509.ExtensionType, bool]] = [(x509.BasicConstraints(True, most), True), (usage, True)]
    if extended := x509_extensions.extended(tuple(p.ext_key_usage), tuple(p.ext_key_usage_oids)):
        found.append((x509.ExtendedKeyUsage(extended), False))
    return [*found, *constraints.extension(vars(p))]

"""Signs and stores certificates, for the routes of this engine and for ACME.

Route classes inherit from ``IssuanceBase``. Its methods run in the transaction of their ``storage`` argument, and raise
InvalidRequest with a message that explains what to change.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.x509.oid import ExtendedKeyUsageOID

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.concurrency.offload import run_in_thread
from ...framework.external_keys import ExternalKey
from ...framework.messages import Client
from ...framework.storage import ReadView, View
from ..external_keys import private_key
from . import certificate_builder, constraints, name_policy, pem, subject, x509_extensions
from .authorities import Authorities, Issuer, Key, format_serial
from .certificate_builder import CertificateTemplate
from .csr_parser import SigningRequest, parse_csr
from .expiry import ExpiryRoutes
from .keypairs import PrivateKey, PublicKey, key_type_and_bits
from .lifetimes import Lifetime, MountTtls, compute_validity, limit_to_issuer_expiry
from .names import Names, host_name
from .role_fields import FLAGS, KEY_TYPES_WITHOUT_BITS, RoleFields
from .signature_algorithms import algorithm
from .store import Cluster
from .x509_extensions import Extensions

__all__ = ["Cluster", "IssuanceBase", "IssuedCertificate", "is_for_servers"]

_SECONDS_PER_DAY = 86400
_MAX_INLINE_CSR_BYTES = 4096


@record_class(frozen=True, slots=True)
class IssuedCertificate:
    """A signed certificate in DER, with warnings for the client.

    ``serial`` has the form ``"1f:02:..."``. ``issuers`` is the CA chain, starting with the direct issuer.
    """

    der: bytes
    serial: str
    lifetime: Lifetime
    issuer: Issuer
    issuers: tuple[Issuer, ...]
    warnings: list[str]

    @property
    def pem(self) -> str:
        """The certificate and its chain in PEM, as TLS servers need them."""
        return "".join(f"{text}\n" for text in (pem.encode(self.der), *(issuer.pem for issuer in self.issuers)))


@record_class(frozen=True, slots=True)
class RequestedValidity:
    """The requested lifetime of a certificate."""

    ttl: int = 0
    not_before: str = ""
    not_after: str = ""


class IssuanceBase(ExpiryRoutes):
    """Base class with the certificate signing logic that the routes share."""

    async def parse_verified_csr(self, der: bytes) -> SigningRequest:
        """Parse a signing request, and verify its signature. Raises InvalidRequest."""
        csr = parse_csr(der) if len(der) <= _MAX_INLINE_CSR_BYTES else await run_in_thread(parse_csr, der)
        is_signed = (
            csr.has_valid_signature() if _verifies_quickly(csr.key) else await run_in_thread(csr.has_valid_signature)
        )
        if not is_signed:
            raise InvalidRequest("request signature invalid: the CSR was modified, or was not signed with its own key")
        return csr

    async def has_role(self, storage: ReadView, name: str) -> bool:
        return await self.role(storage, name) is not None

    async def has_issuer(self, storage: ReadView, ref: str) -> bool:
        """Check whether the issuer ``ref`` (a name, an id or ``default``) exists."""
        return (await self.authorities(storage)).issuer(ref) is not None

    async def require_role(self, storage: ReadView, name: str) -> RoleFields:
        """Return the role ``name``. Raises InvalidRequest if it does not exist."""
        role = await self.role(storage, name)
        if role is None:
            raise InvalidRequest(f"unknown role: {name[:128]}")
        return role

    async def _allowed_names(self, role: RoleFields, client: Client | None) -> tuple[Sequence[str], Sequence[str], str]:
        """Return the role's domains and URI patterns with identity templates expanded, and the token's display name."""
        domains: Sequence[str] = role.allowed_domains
        uris: Sequence[str] = role.allowed_uri_sans
        globs = role.allow_globs_in_identity_templates
        if role.allowed_domains_template:
            domains = await self._expand_identity_templates(role.allowed_domains, client, globs)
        if role.allowed_uri_sans_template:
            uris = await self._expand_identity_templates(role.allowed_uri_sans, client, globs)
        return domains, uris, client.display_name if client else ""

    async def without_forbidden_names(self, names: Names, role: RoleFields, client: Client | None) -> Names:
        """Return ``names`` with a warning in place of each alternative name that ``role`` forbids for ``client``."""
        return name_policy.without_forbidden(names, role, *await self._allowed_names(role, client))

    async def sign(
        self, storage: View, names: Names, key: PublicKey, role: RoleFields, issuer_ref: str, requested: Any,
        client: Client | None = None, *, exclude_common_name: bool = False,
    ) -> IssuedCertificate:  # fmt: skip
        """Issue a certificate for ``key`` with ``names``, if ``role`` allows them for ``client``."""
        allowed = await self._allowed_names(role, client)
        sans = names
        if not exclude_common_name or names.trusted_common_address in names.omitted:
            sans = names.with_common_name(is_for_servers=is_for_servers(role))
        elif (address := names.trusted_common_address) and is_for_servers(role):
            name_policy.check_ip_sans(replace(names, addresses=(address,)), role)
        if role.enforce_hostnames:
            sans = sans.without_invalid_hosts()
        name_policy.check(sans, role, *allowed)
        if self.context.system and self.system.signs_listener() and is_for_servers(role):
            name_policy.check_server_names(sans, role, await self.system.listener_names())
        _check_role_allows_key(key, role)
        attributes, role_extensions = _role_subject_and_extensions(role)
        name = names.common_name
        name_too_long = len(name) > subject.MAX_COMMON_NAME_LENGTH and host_name(name) in sans.hosts
        names = replace(names, common_name="") if name_too_long else names
        subject_ = subject.build(attributes, names)
        extensions = [*certificate_builder.alternative_names(sans, subject_), *role_extensions]
        issued = await self._sign_and_store(storage, subject_, key, extensions, role, issuer_ref, requested)
        if name_too_long:
            issued.warnings.append(
                f"The common name is only a subject alternative name: it has {len(name)} characters, but may"
                f" have only {subject.MAX_COMMON_NAME_LENGTH} (RFC 5280)."
            )
        issued.warnings.extend(subject.subject_warnings(names.subject_fields))
        issued.warnings.extend(sans.warnings)
        return issued

    async def _expand_identity_templates(
        self, templates: Sequence[str], client: Client | None, wildcards: bool
    ) -> list[str]:
        """Expand identity templates with the values of ``client``. Templates that have no value are omitted."""
        system = self.context.system
        assert system is not None
        filled = [await system.fill_template(template, client, wildcards=wildcards) for template in templates]
        return [template for template in filled if template]

    async def sign_verbatim(
        self, storage: View, csr: SigningRequest, names: Names, role: RoleFields, issuer_ref: str, requested: Any
    ) -> IssuedCertificate:
        """Issue a certificate with the subject and extensions of ``csr``, except the extensions that the issuer sets.

        ``names`` are used if the CSR has no subject or no SANs.
        """
        subject_, copied = csr.subject, csr.copyable_extensions
        if not csr.name:
            subject_, names = subject.build((), names), names.with_common_name()
        copied_oids = {extension.oid for extension, _ in copied}
        added = [*certificate_builder.alternative_names(names, subject_), *_role_extensions(role, flags=False)]
        extensions = [*copied, *(extra for extra in added if extra[0].oid not in copied_oids)]
        return await self._sign_and_store(storage, subject_, csr.key, extensions, role, issuer_ref, requested)

    async def _sign_and_store(
        self, storage: View, subject: x509.Name, key: PublicKey, extensions: Extensions,
        role: RoleFields, issuer_ref: str, requested: Any,
    ) -> IssuedCertificate:  # fmt: skip
        """Sign a certificate with the role's validity limits, and store it unless the role has ``no_store``."""
        authorities = await self.authorities(storage)
        issuer, _ = authorities.signer(issuer_ref, self.clock.time())
        validity = limit_to_issuer_expiry(
            compute_validity(requested, role, self.mount_ttls(), self.clock.time()),
            issuer.expires_at,
            issuer.leaf_not_after_behavior,
        )
        template = CertificateTemplate(subject, key, validity, extensions)
        issued = await self.sign_template(storage, authorities, issuer, template, role.signature_bits, pss=role.use_pss)
        if not role.no_store:
            await self.store_issued(storage, issued.serial, issued.der)
        return issued

    async def sign_template(
        self,
        storage: View,
        authorities: Authorities,
        issuer: Issuer,
        template: CertificateTemplate,
        bits: int,
        *,
        pss: bool,
    ) -> IssuedCertificate:
        """Sign the certificate in ``template`` without storing it. ``bits`` (the hash size) and ``pss`` apply to RSA
        keys.

        Raises InvalidRequest if signing fails or name constraints forbid its names.
        """
        key = await self.private_key(authorities.keys[issuer.key_id])
        signature_algorithm = algorithm(key, bits, pss=pss)
        serial = certificate_builder.new_serial()
        urls = await self.urls(storage, issuer.id, issuer.urls)
        der_ = await certificate_builder.sign_certificate(template, serial, issuer, urls, key, signature_algorithm)
        constraint_warnings = constraints.check(der_, issuer, authorities.parents(issuer))
        warnings = [
            *template.lifetime.warnings,
            *certificate_builder.missing_subject_warnings(template),
            *constraint_warnings,
        ]
        return IssuedCertificate(
            der_, format_serial(serial), template.lifetime, issuer, authorities.chain(issuer), warnings
        )

    async def private_key(self, key: Key) -> PrivateKey:
        """Return the private key, or a signing proxy for an external key.

        Raises InvalidRequest if the mount is no longer allowed to use the external key.
        """
        return key.private if not key.external else private_key(await self.external_key(key.external), key.public)

    async def external_key(self, reference: str) -> ExternalKey:
        """Return the key of ``sys/external-keys`` that ``reference`` (``CONFIG:KEY``) names. Raises InvalidRequest if
        there is none, or this mount may not use it.
        """
        system = self.context.system
        assert system is not None
        return await system.external_key(reference)

    def mount_ttls(self) -> MountTtls:
        """Return the default and the maximum lifetime of certificates in this mount."""
        system = self.context.system
        return (
            MountTtls(system.default_ttl(), system.max_ttl())
            if system
            else MountTtls(32 * _SECONDS_PER_DAY, 32 * _SECONDS_PER_DAY)
        )


def _verifies_quickly(key: PublicKey) -> bool:
    """Return whether verifying a signature with ``key`` is so fast that handing it to a thread would gain nothing."""
    if isinstance(key, RSAPublicKey):
        return key.key_size <= 4096 and key.public_numbers().e <= 65537
    return key_type_and_bits(key) in (("ec", 256), ("ed25519", 0))


def _check_role_allows_key(key: PublicKey, role: RoleFields) -> None:
    """Raise InvalidRequest unless the role allows the type and the size of ``key``."""
    type_, bits = key_type_and_bits(key)
    if role.key_type == "any":
        return
    if type_ != role.key_type:
        raise InvalidRequest(f"role requires keys of type {role.key_type}, and the CSR has one of type {type_}")
    if type_ not in KEY_TYPES_WITHOUT_BITS and bits < role.key_bits:
        raise InvalidRequest(f"role requires a minimum of a {role.key_bits}-bit key, but CSR's key is {bits} bits")


def is_for_servers(role: RoleFields) -> bool:
    """Return whether a TLS client could accept the role's certificates from a server."""
    names = (*(usage for flag, usage in FLAGS.items() if getattr(role, flag)), *role.ext_key_usage)
    usages = set(x509_extensions.extended_key_usage_oids(names, tuple(role.ext_key_usage_oids)))
    return usages != {ExtendedKeyUsageOID.CLIENT_AUTH}


def _role_extensions(role: RoleFields, *, flags: bool = True) -> Extensions:
    """Build the extensions that a role defines, such as key usage. ``flags``: include ``server_flag`` and the like."""
    extensions: list[tuple[x509.ExtensionType, bool]] = []
    usage = x509_extensions.key_usage(tuple(role.key_usage))
    if usage is not None:
        extensions.append((usage, True))
    names = [usage for flag, usage in FLAGS.items() if flags and getattr(role, flag)]
    if extended := x509_extensions.extended_key_usage_oids(
        (*names, *role.ext_key_usage), tuple(role.ext_key_usage_oids)
    ):
        extensions.append((x509.ExtendedKeyUsage(extended), False))
    if role.basic_constraints_valid_for_non_ca:
        extensions.append((x509.BasicConstraints(False, None), True))
    if policies := x509_extensions.policies(role.policy_identifiers):
        extensions.append((policies, False))
    return extensions


@lru_cache(256)  # A stored role keeps the same object until it changes.
def _role_subject_and_extensions(role: RoleFields) -> tuple[Sequence[x509.RelativeDistinguishedName], Extensions]:
    """Return what all certificates of a role share: a part of the subject, and extensions."""
    return subject.attributes(vars(role)), tuple(_role_extensions(role))

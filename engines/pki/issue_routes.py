"""``issue``, ``sign`` and ``sign-verbatim``, also below ``issuer/REF/``."""

from dataclasses import field
from typing import Annotated, Any

from cryptography import x509

from ...framework.leases import revoke
from ...framework.leniency import vault_would_reject
from ...framework.messages import Lease, Request, Response
from ...framework.params import Field
from ...framework.routes import update
from ...framework.vault_types import no_problem
from . import pem, responses
from .fields import CertificateFormatFields, LifetimeFields, NameFields, PathIssuer, SignatureFields, UsageFields
from .issuance import IssuanceBase, IssuedCertificate, is_for_servers
from .keypairs import PrivateKey, PublicKey, generate
from .name_policy import compare_alt_names
from .names import Address, Names, authorize_sans, omission_warnings, requested_names
from .role_fields import ALLOW_ALL, FIELDS, JSON, KEY_USAGE, RoleFields

_EXPIRY_MARGIN_SECONDS = 5  # A certificate that expires sooner than this is not revoked.


class RolePathParams(PathIssuer):
    role: Annotated[str, Field("Name of the role.")]


class Leaf(NameFields, LifetimeFields, CertificateFormatFields, RolePathParams):
    user_ids: Annotated[list[str], Field("User ids of the subject.")] = field(default_factory=list)
    remove_roots_from_chain: Annotated[bool, Field("Leave self-signed certificates out of ca_chain.")] = False


class Issue(Leaf):
    key_type: Annotated[
        str, Field("Type of the key, if the role's key_type is any: rsa (default), ec, ed25519 or mldsa.")
    ] = ""
    key_bits: Annotated[
        int,
        Field(
            "Size of the key in bits, if the role's key_type is any. 0 means the default of the type.",
            vault_check=no_problem,
        ),
    ] = 0


class Sign(Leaf):
    csr: Annotated[str, Field("The certificate signing request, in PEM.")] = ""


class Verbatim(Sign, SignatureFields, UsageFields):
    role: Annotated[
        str,
        Field(
            "Name of a role. Its lifetimes and issuer apply, but not its limits on names and keys.",
            path=True,
            completes_path=True,
        ),
    ] = ""
    key_usage: Annotated[list[str], Field("Key usages, if the signing request has none.")] = field(
        default_factory=lambda: list(KEY_USAGE)
    )
    basic_constraints_valid_for_non_ca: Annotated[bool, Field("Add basic constraints with CA:FALSE.")] = False


class IssueRoutes(IssuanceBase):
    @update("issue/{role}", "issuer/{issuer_ref}/issue/{role}")
    async def issue(self, req: Request, p: Issue) -> Response:
        """Generate a key and issue a certificate for it."""
        responses.check_format(p.format)
        role = await self.require_role(req.storage, p.role)
        warnings = []
        type_, bits = role.key_type, role.key_bits
        if type_ == "any":
            vault_would_reject("a role with key_type=any can only sign CSRs")
            type_, bits = p.key_type or "rsa", p.key_bits
            if not p.key_type:
                req.authorize_parameter("key_type", type_)
        elif (p.key_type, p.key_bits) != ("", 0):
            warnings.append("parameters key_type and key_bits ignored as role had specific values")
        names = requested_names(p)
        compare_alt_names(p.alt_names, role)
        common_name = p.common_name if _certifies_common_name(p, names, role) else ""
        omitted = authorize_sans(req, alt_names=p.alt_names, common_name=common_name)
        warnings += omission_warnings(omitted)
        private = await generate(type_, bits)
        issued = await self._sign_leaf(req, p, role, names.without_addresses(omitted), private.public_key())
        return await self._leaf_response(issued, p, role, private, warnings)

    @update("sign/{role}", "issuer/{issuer_ref}/sign/{role}")
    async def sign_csr(self, req: Request, p: Sign) -> Response:
        """Issue a certificate for a signing request. The private key stays with the client."""
        responses.check_format(p.format)
        role = await self.require_role(req.storage, p.role)
        csr = await self.parse_verified_csr(pem.request(p.csr))
        requested = requested_names(p)
        if role.use_csr_sans and not csr.names.has_sans:
            # Vault then ignores the names in the parameters, so its clients can send some that the role forbids.
            requested = await self.without_forbidden_names(requested, role, req.client)
        names, warnings = _merge_names(csr.names, requested, role)
        if not role.use_csr_sans:  # otherwise, Vault ignores alt_names
            compare_alt_names(p.alt_names, role)
        omitted: tuple[Address, ...] = ()
        if not (role.use_csr_sans and csr.names.has_sans):
            omitted += authorize_sans(req, alt_names=p.alt_names)
        # With use_csr_sans, the role lets the CSR choose addresses, as in Vault.
        is_chosen_by_csr = role.use_csr_sans and names.common_name == csr.names.common_name
        if _certifies_common_name(p, names, role) and not is_chosen_by_csr:
            source = "common_name" if names.common_name == p.common_name else "csr"
            omitted += authorize_sans(req, **{source: names.common_name})
        warnings += omission_warnings(omitted)
        if names.user_ids and not p.user_ids:
            req.authorize_parameter("user_ids", list(names.user_ids))
        if csr.has_basic_constraints:
            warnings.append("specified CSR contained a Basic Constraints extension that was ignored during issuance")
        issued = await self._sign_leaf(req, p, role, names.without_addresses(omitted), csr.key)
        return await self._leaf_response(issued, p, role, None, warnings)

    @update("sign-verbatim[/{role}]", "issuer/{issuer_ref}/sign-verbatim[/{role}]")
    async def sign_as_it_is(self, req: Request, p: Verbatim) -> Response:
        """Sign a CSR verbatim, with any names. Grant this only to clients that may obtain any certificate."""
        responses.check_format(p.format)
        role = await self.require_role(req.storage, p.role) if p.role else ALLOW_ALL
        overrides: dict[str, Any] = {
            "key_usage": p.key_usage, "ext_key_usage": p.ext_key_usage, "ext_key_usage_oids": p.ext_key_usage_oids,
            "signature_bits": p.signature_bits or role.signature_bits, "use_pss": p.use_pss or role.use_pss,
            "basic_constraints_valid_for_non_ca": p.basic_constraints_valid_for_non_ca,
            "policy_identifiers": [],  # Policies would assert that the role's checks were applied.
        }  # fmt: skip
        role = RoleFields(**{name: getattr(role, name) for name in FIELDS} | overrides)
        issuer_ref = _issuer_ref(req, p, role) if p.role else p.issuer_ref
        (await self.authorities(req.storage)).signer(issuer_ref, self.clock.time())  # Report issuer errors first.
        csr = await self.parse_verified_csr(pem.request(p.csr))
        warnings = []
        if csr.has_basic_constraints:
            warnings.append("specified CSR contained a Basic Constraints extension that was ignored during issuance")
        asks_for_ca = any(isinstance(each.value, x509.BasicConstraints) and each.value.ca for each in csr.extensions)
        vault_would_reject("the CSR requests a CA certificate", when=asks_for_ca)
        omitted: tuple[Address, ...] = ()
        if csr.alternative_names is None:
            omitted = authorize_sans(req, alt_names=p.alt_names, common_name="" if csr.name else p.common_name)
        warnings += omission_warnings(omitted)
        names = requested_names(p).without_addresses(omitted)
        issued = await self.sign_verbatim(req.storage, csr, names, role, issuer_ref, p)
        return await self._leaf_response(issued, p, role, None, warnings)

    @revoke("certificate")
    async def revoke_leased_certificate(self, req: Request, lease: Lease) -> None:
        """Revoke the certificate of a revoked lease, unless it has expired or is about to."""
        certificate = await self.stored_certificate(req.storage, lease.internal["serial_number"])
        if (
            certificate is not None
            and certificate.not_valid_after_utc.timestamp() > self.clock.time() + _EXPIRY_MARGIN_SECONDS
        ):
            await self.revoke_certificate(req.storage, certificate, is_expiry=not lease.is_revoked)

    async def _sign_leaf(
        self, req: Request, p: Leaf, role: RoleFields, names: Names, key: PublicKey
    ) -> IssuedCertificate:
        """Sign a leaf certificate for ``names`` and the public ``key`` under the role's rules, with the issuer from the
        request path, or else the role's.
        """
        return await self.sign(
            req.storage,
            names,
            key,
            role,
            _issuer_ref(req, p, role),
            p,
            req.client,
            exclude_common_name=p.exclude_cn_from_sans,
        )

    async def _leaf_response(
        self, issued: IssuedCertificate, p: Leaf, role: RoleFields, private: PrivateKey | None, warnings: list[str]
    ) -> Response:
        """Build the response for an issued certificate, with a lease if the role has ``generate_lease``."""
        key = responses.private_key_data(private, p.format, p.private_key_format) if private else {}
        data = responses.issued_certificate_data(issued, p.format, key, without_roots=p.remove_roots_from_chain)
        issuers = (issuer.der for issuer in issued.issuers if not (p.remove_roots_from_chain and issuer.self_signed))
        data |= await responses.archive_data(p, private, issued.der, *issuers)
        data["authority_key_id"] = issued.issuer.key_identifier.hex(":")
        lease = None
        if role.generate_lease and not role.no_store:
            ttl = int(data["expiration"] - self.clock.time())
            lease = Lease("certificate", ttl, ttl, renewable=False, internal={"serial_number": issued.serial})
        return Response(data=data, warnings=[*issued.warnings, *warnings], lease=lease)


def _certifies_common_name(p: Leaf, names: Names, role: RoleFields) -> bool:
    """Return whether the common name becomes a SAN, or is an address that clients trust like one."""
    return not p.exclude_cn_from_sans or (names.trusted_common_address is not None and is_for_servers(role))


def _issuer_ref(req: Request, p: Leaf, role: RoleFields) -> str:
    """Return the issuer from the path, or else from the role."""
    return p.issuer_ref if req.path.startswith("issuer/") else role.issuer_ref


def _merge_names(csr: Names, request: Names, role: RoleFields) -> tuple[Names, list[str]]:
    """Combine the names in the CSR with those in the request parameters, as the role specifies. Also returns warnings.

    Names that the CSR lacks are always taken from the parameters. The reverse would let clients bypass policies that
    restrict the parameters.
    """
    use_csr_name = role.use_csr_common_name and csr.common_name
    use_csr_sans = role.use_csr_sans and csr.has_sans
    warnings = []
    for name, ignored in (
        ("common_name", use_csr_name and request.common_name),
        ("alt_names", use_csr_sans and (request.hosts or request.emails)),
        ("ip_sans", use_csr_sans and request.addresses),
        ("uri_sans", use_csr_sans and request.uris),
        ("other_sans", use_csr_sans and request.others),
    ):
        if ignored:
            setting = "use_csr_common_name" if name == "common_name" else "use_csr_sans"
            warnings.append(f'the {name} field was provided but the role is set with "{setting}" set to true')
    sans = csr if use_csr_sans else request
    serial_number = request.serial_number or (csr.serial_number if role.serial_number_source != JSON else "")
    return Names(
        csr.common_name if use_csr_name else request.common_name, sans.hosts, sans.emails, sans.addresses,
        sans.uris, sans.others, serial_number, request.user_ids or csr.user_ids, sans.source,
        (*(csr.warnings if role.use_csr_sans else ()), *(() if use_csr_sans else request.warnings)),
    ), warnings  # fmt: skip

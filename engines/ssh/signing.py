"""``sign`` and ``issue``: certificates for the keys of users and hosts."""

import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import field
from hashlib import sha256
from typing import Annotated, Any

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework.concurrency.offload import run_in_thread
from ...framework.messages import Client, Request, Response
from ...framework.params import Field
from ...framework.routes import update
from ...framework.vault_types import object_problem, ssh_public_key_problem
from ...framework.wire import COMMA_TEXT, PAIRS, SECONDS
from .certificates import TYPES, Certificate
from .issuers import DEFAULT
from .keys import PublicKey, encode_private_key, encode_public_key, generate
from .role_fields import CA, RoleFields, check_key, split_names
from .roles import RoleName
from .store import Store

_DEFAULT_KEY_ID_FORMAT = "vault-{{token_display_name}}-{{public_key_hash}}"


class CertificateParams(RoleName):
    cert_type: Annotated[str, Field("Type of the certificate: user or host.", form_choices=("user", "host"))] = "user"
    valid_principals: Annotated[
        str, Field("Names of users or hosts, separated by commas. For users, the default is default_user.", COMMA_TEXT)
    ] = ""
    ttl: Annotated[int, Field("Lifetime of the certificate. Default: that of the role.", SECONDS)] = 0
    extensions: Annotated[
        dict[str, str], Field("Extensions. Default: those of the role.", PAIRS, vault_check=object_problem)
    ] = field(default_factory=dict)
    critical_options: Annotated[
        dict[str, str], Field("Critical options, in addition to those of the role.", PAIRS, vault_check=object_problem)
    ] = field(default_factory=dict)
    key_id: Annotated[str, Field("Key ID, which SSH servers log. By default, it is determined by the role.")] = ""


class SignParams(CertificateParams):
    public_key: Annotated[
        str,
        Field(
            "The public key to sign: the content of a .pub file.",
            form_required=True,
            vault_check=ssh_public_key_problem,
        ),
    ] = ""


class IssueParams(CertificateParams):
    key_type: Annotated[
        str, Field("Type of the new key: rsa, ec or ed25519.", form_choices=("rsa", "ec", "ed25519"))
    ] = "rsa"
    key_bits: Annotated[int, Field("Size of the new key in bits; 0: 4096 for RSA, 256 for EC.")] = 0


class SigningRoutes(Store):
    @update("sign/{role:account}", writes=False)
    async def sign_key(self, req: Request, p: SignParams) -> Response:
        """Sign a public key."""
        role = await self.role(req.storage, p.role)
        if role is None:
            raise InvalidRequest(f"Unknown role: {p.role}")
        if not p.public_key:
            raise InvalidRequest("missing public_key")
        return await self._sign_certificate(req, role, p, p.public_key)

    @update("issue/{role:account}", writes=False)
    async def issue_key(self, req: Request, p: IssueParams) -> Response:
        """Generate a key and sign it. The server does not keep the key."""
        role = await self.role(req.storage, p.role)
        if role is None:
            raise InvalidRequest(f"unknown role: {p.role}")
        key = await generate(p.key_type, p.key_bits)
        response = await self._sign_certificate(req, role, p, encode_public_key(key))
        response.data |= {"private_key": encode_private_key(key), "private_key_type": p.key_type}
        return response

    async def _sign_certificate(
        self, req: Request, role: RoleFields, p: CertificateParams, public_key: str
    ) -> Response:
        """Check the request against the role, sign ``public_key`` with the role's issuer, and return the response."""
        if p.cert_type not in TYPES:
            raise InvalidRequest("cert_type must be either 'user' or 'host'")
        type_allowed = role.allow_host_certificates if p.cert_type == "host" else role.allow_user_certificates
        if role.key_type != CA or not type_allowed:
            raise InvalidRequest(f"cert_type '{p.cert_type}' is not allowed by role")
        try:
            key = PublicKey.parse(public_key)
        except ValueError as error:
            raise InvalidRequest(f"failed to parse public_key as SSH key: {error}") from None
        check_key(role, key)
        principals = await self._resolve_principals(role, p, req.client)
        extensions, warnings = await self._resolve_extensions(role, p.extensions, req.client)
        now = int(self.clock.time())
        certificate = Certificate(
            key=key,
            serial=secrets.randbits(64),
            type=p.cert_type,
            key_id=_resolve_key_id(role, p, key, req.client),
            principals=principals,
            valid_after=max(now - role.not_before_duration, 0),
            valid_before=now + self._resolve_ttl(role, p.ttl),
            critical_options=_resolve_critical_options(role, p.critical_options),
            extensions=extensions,
        )
        issuer = (await self.issuers(req.storage)).find(role.issuer_ref)
        algorithm = "rsa-sha2-256" if role.algorithm_signer == DEFAULT else role.algorithm_signer
        signed = await run_in_thread(certificate.sign, issuer.key, algorithm)
        data = {"issuer_id": issuer.id, "serial_number": f"{certificate.serial:016x}", "signed_key": signed}
        return Response(data=data, warnings=[*warnings, *_principal_warnings(p, principals)])

    async def _resolve_principals(self, role: RoleFields, p: CertificateParams, client: Client | None) -> Sequence[str]:
        """Return the principals for the certificate. Raises InvalidRequest if the role does not allow one of them."""
        host = p.cert_type == "host"
        text = role.allowed_domains if host else role.allowed_users
        allowed: Sequence[str] = ()
        if text != "*":
            template = role.allowed_domains_template if host else role.allowed_users_template
            allowed = await self._expand_names(role, text, client, template=template)
        requested = split_names(p.valid_principals)
        if not requested and not host:
            requested = await self._expand_names(role, role.default_user, client, template=role.default_user_template)
        if not requested:
            # A default_user whose template has no value must not turn into a certificate for every user.
            if role.allow_empty_principals and (host or not split_names(role.default_user)):
                return []
            raise InvalidRequest(
                "refusing to issue unsafe, globally-valid certificate with no principals specified; set"
                f" valid_principals{'' if host else ' or default_user'}"
            )
        if text == "*":
            return requested
        if not allowed:
            raise InvalidRequest("role is not configured to allow any principals")
        for name in requested:
            if not (_is_host_allowed(role, name, allowed) if host else name in allowed):
                raise InvalidRequest(f"{name} is not a valid value for valid_principals")
        return requested

    async def _expand_names(
        self, role: RoleFields, text: str, client: Client | None, *, template: bool
    ) -> Sequence[str]:
        """Split a comma-separated list, expanding identity templates if ``template`` is set.

        Templates without a value are omitted. Unless the role allows commas, raises PermissionDenied if an expanded
        value has a comma or surrounding whitespace.
        """
        if not template:
            return split_names(text)
        filled = []
        for name in split_names(text):
            value = await self._expand_template(name, client, wildcards=role.allow_wildcards_in_identity_templates)
            if value and not role.allow_commas_in_identity_templates:
                if "," in value:
                    raise PermissionDenied(
                        'template substitution contains forbidden value: ",". To treat it as a list of names, set '
                        "allow_commas_in_identity_templates on the role"
                    )
                if value != value.strip():  # trimming would give the user "ann " the principal of the user "ann"
                    raise PermissionDenied("template substitution contains forbidden value: surrounding whitespace")
            filled.append(value or "")
        return split_names(",".join(filled))

    async def _expand_template(self, template: str, client: Client | None, *, wildcards: bool) -> str | None:
        """Substitute the client's identity into ``template``, or return None if it cannot be resolved.

        Raises PermissionDenied if a value contains a slash, or a wildcard character unless ``wildcards`` is set.
        """
        system = self.context.system
        assert system is not None
        return await system.fill_template(template, client, wildcards=wildcards)

    async def _resolve_extensions(
        self, role: RoleFields, requested: Mapping[str, str], client: Client | None
    ) -> tuple[Mapping[str, str], list[str]]:
        """Return the extensions of a certificate, and warnings. Raises InvalidRequest."""
        if requested:
            allowed = split_names(role.allowed_extensions)
            if disallowed := [name for name in requested if name not in allowed and role.allowed_extensions != "*"]:
                raise InvalidRequest(f"extensions [{' '.join(disallowed)}] are not on allowed list")
            return requested, []
        if not role.default_extensions_template:
            return role.default_extensions, []
        filled = {
            name: await self._expand_template(value, client, wildcards=True)
            for name, value in role.default_extensions.items()
        }
        missing = sorted(name for name, value in filled.items() if value is None)
        warning = f"These extensions were left out, because their identity templates have no value: {missing}"
        return {name: value for name, value in filled.items() if value is not None}, [warning] if missing else []

    def _resolve_ttl(self, role: RoleFields, requested: int) -> int:
        """Return the certificate's TTL in seconds. Raises InvalidRequest if ``requested`` exceeds the maximum."""
        system = self.context.system
        assert system is not None
        max_ttl = min(role.max_ttl or system.max_ttl(), system.max_ttl())
        if requested > max_ttl:
            raise InvalidRequest(f"ttl is larger than maximum allowed {max_ttl}")
        return requested or min(role.ttl or system.default_ttl(), max_ttl)


def _principal_warnings(p: CertificateParams, principals: Sequence[str]) -> list[str]:
    """Return a warning about principals that some versions of OpenSSH do not accept."""
    if not principals:
        return ["OpenSSH 10.3 and later reject certificates without principals: set valid_principals."]
    if p.cert_type == "host" and any("*" in principal for principal in principals):
        return [
            f"The certificate is valid for {','.join(principals)[:256]}. OpenSSH understands such patterns from version"
            " 10.3 on. For older clients, set valid_principals to the names of the host."
        ]
    return []


def _is_host_allowed(role: RoleFields, name: str, domains: Sequence[str]) -> bool:
    """Return whether the host ``name`` is one of ``domains`` (with ``allow_bare_domains``) or a subdomain of one (with
    ``allow_subdomains``).
    """
    if role.allow_bare_domains and name in domains:
        return True
    return role.allow_subdomains and any(name.endswith(f".{domain}") for domain in domains)


def _resolve_critical_options(role: RoleFields, requested: Mapping[str, str]) -> Mapping[str, str]:
    """Merge the requested critical options with the role's defaults. Raises InvalidRequest if one is not allowed.

    Critical options restrict a certificate, so a client may add some, but may override a default only if the role
    allows it.
    """
    allowed = split_names(role.allowed_critical_options)
    defaults = role.default_critical_options
    changed = [name for name, value in requested.items() if defaults.get(name) != value]
    disallowed = [name for name in changed if name not in allowed and (allowed or name in defaults)]
    if disallowed:
        raise InvalidRequest(f"critical options not on allowed list: [{' '.join(disallowed)}]")
    return {**defaults, **requested}


def _resolve_key_id(role: RoleFields, p: CertificateParams, key: PublicKey, client: Client | None) -> str:
    """Return the certificate's key ID: the requested one if the role allows that, or else from ``key_id_format``."""
    if p.key_id:
        if not role.allow_user_key_ids:
            raise InvalidRequest("setting key_id is not allowed by role")
        return p.key_id
    values: dict[str, Any] = {
        "token_display_name": client.display_name if client else "",
        "role_name": p.role,
        "public_key_hash": sha256(key.blob).hexdigest(),
    }
    return re.sub(
        r"{{(\w+)}}", lambda match: values.get(match[1], match[0]), role.key_id_format or _DEFAULT_KEY_ID_FORMAT
    )

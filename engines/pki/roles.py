"""``roles/``: the roles of a mount, which define the certificates that clients may get."""

from functools import partial
from typing import Annotated, Any

from ...common.errors import InvalidRequest, existing
from ...framework.listing import list_response
from ...framework.messages import Request, Response, Trial
from ...framework.params import Field, PageParams, Params
from ...framework.routes import delete, list_, patch, read, update
from ...framework.stored_record import to_stored
from .authorities import DEFAULT, Authorities
from .constraints import violations_by_issuer
from .name_policy import is_name_allowed
from .names import Names, ip_address
from .role_fields import FIELDS, RoleFields, validate_and_fill_defaults
from .store import ROLES, Store

_MAX_TRIED_DOMAINS = 100


class RoleName(Params):
    name: Annotated[str, Field("Name of the role.")]


class Role(RoleFields, RoleName):
    backend: Annotated[str, Field("Accepted for older clients; ignored.", deprecated=True)] = ""


class RoleRoutes(Store):
    @list_("roles")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await list_response(req, ROLES, p)

    @read("roles/{name}")
    async def read_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Show a role."""
        role = existing(await self.role(req.storage, p.name))
        return _describe_role(role)

    @update("roles/{name}")
    async def write_role(self, req: Request, p: Role) -> Response:
        """Create or replace a role. Omitted fields are set to their defaults."""
        fields = {name: getattr(p, name) for name in FIELDS}
        if self.system.signs_listener():
            # Clients trust this CA for the server's address, so Vault's defaults would let any role impersonate it.
            defaults = {"allow_localhost": False, "allow_ip_sans": bool(p.allowed_ip_sans_cidr)}
            fields |= {name: value for name, value in defaults.items() if name not in p.given}
        return await self._validate_and_save_role(req, p.name, fields)

    @patch("roles/{name}")
    async def patch_role(self, req: Request, p: Role) -> Response:
        """Update a role. Omitted fields keep their values."""
        role = await self.role(req.storage, p.name)
        if role is None:
            raise InvalidRequest("Unable to fetch role entry to patch")
        changed = {name: getattr(p if name in p.given else role, name) for name in FIELDS}
        if "key_type" in p.given and "key_bits" not in p.given:
            changed["key_bits"] = 0
        removes_ranges = role.allowed_ip_sans_cidr and not changed["allowed_ip_sans_cidr"]
        if removes_ranges and "allow_ip_sans" not in p.given and self.system.signs_listener():
            changed["allow_ip_sans"] = False  # as in a write; otherwise the role would allow the server's address
        return await self._validate_and_save_role(req, p.name, changed)

    @delete("roles/{name}", loses="nothing")
    async def delete_role(self, req: Request, p: RoleName) -> None:
        """Delete a role. Certificates issued with it stay valid."""
        req.storage.delete(ROLES + p.name)

    async def _validate_and_save_role(self, req: Request, name: str, fields: dict[str, Any]) -> Response:
        """Validate ``fields``, fill in defaults and store them as the role ``name``. Returns the role in a response,
        with warnings such as for an issuer that does not exist.
        """
        warnings = validate_and_fill_defaults(fields)
        role, authorities = RoleFields(**fields), await self.authorities(req.storage)
        if role.allowed_domains and not role.allow_any_name:
            req.try_setting(Trial("the test of allowed_domains", partial(_try_domains, role, authorities), ()))
        if not authorities.issuer(fields["issuer_ref"]):
            warnings.append(
                "Issuing Certificate was set to default, but no default issuing certificate (configurable at"
                " /config/issuers) is currently set"
                if fields["issuer_ref"] == DEFAULT
                else f"Issuing Certificate was set to {fields['issuer_ref']} but no issuing certificate currently has"
                " that name"
            )
        req.storage.put(ROLES + name, to_stored(role))
        return Response(data=_describe_role(role), warnings=warnings)


async def _try_domains(role: RoleFields, authorities: Authorities) -> None:
    """Raise InvalidRequest if a certificate could not be issued for one of the role's domains."""
    domains = [
        domain
        for domain in role.allowed_domains[:_MAX_TRIED_DOMAINS]
        if not (ip_address(domain) or (domain == "localhost" and role.allow_localhost))  # other fields govern these
    ]
    if domains and not (role.allow_bare_domains or role.allow_subdomains or role.allow_glob_domains):
        raise InvalidRequest("it allows no name without allow_bare_domains, allow_subdomains or allow_glob_domains")
    if not role.allow_glob_domains:
        # Such a domain is correct if the role allows the wildcard certificate itself, or its hosts by another domain.
        for pattern in (domain for domain in domains if "*" in domain and "{{" not in domain):
            names = (pattern, pattern.replace("*", "host"))
            if not any(is_name_allowed(name, role, role.allowed_domains, "") for name in names):
                raise InvalidRequest(f"the * in {pattern[:256]!r} matches no name without allow_glob_domains")
    if (issuer := authorities.issuer(role.issuer_ref)) is None:
        return
    hosts = tuple(
        f"host.{domain}" if role.allow_subdomains else domain
        for domain in domains
        if "{{" not in domain and "@" not in domain
    )
    for problem in violations_by_issuer(Names(hosts=hosts), (issuer, *authorities.parents(issuer))).values():
        raise InvalidRequest(problem)


def _describe_role(role: RoleFields) -> dict[str, Any]:
    return {name: getattr(role, name) for name in FIELDS}

"""``config/acme``: the settings of ACME."""

from dataclasses import replace
from functools import partial
from typing import Annotated, Any, override

from ....common.errors import InvalidRequest
from ....common.formats.cidr import check_cidrs
from ....common.records import record_class
from ....framework.leniency import vault_would_reject
from ....framework.messages import Advice, Request, Response, Trial
from ....framework.params import Field, NoParams, Params
from ....framework.routes import read, update
from ....framework.settings import Settings
from ....framework.storage import ReadView
from ....framework.stored_record import later_field
from ....framework.trials import is_loopback
from ....framework.vault_types import empty_item_problem
from ....framework.wire import LIMITS, PASTED, SECONDS
from ..issuance import IssuanceBase
from .network import parse_resolver, probe_resolver

CONFIG = "config/acme"
ANY = "*"
_VERBATIM, _FORBID, _ROLE = "sign-verbatim", "forbid", "role:"
NOT_REQUIRED, ALWAYS_REQUIRED = "not-required", "always-required"
_EAB_POLICIES = (NOT_REQUIRED, "new-account-required", ALWAYS_REQUIRED)


@record_class(frozen=True, slots=True)
class AcmeSettings(Settings):
    enabled: Annotated[bool, Field("Serve ACME clients. This needs a public address, or path in config/cluster.")] = (
        False
    )
    allowed_issuers: Annotated[
        tuple[str, ...], Field("Names or ids of the issuers that ACME clients may use. * allows all.")
    ] = (ANY,)
    allowed_roles: Annotated[
        tuple[str, ...], Field("Roles that ACME clients may use. * allows all.", vault_check=empty_item_problem)
    ] = (ANY,)
    allow_role_ext_key_usage: Annotated[
        bool, Field("Issue certificates with the extended key usages of their role, instead of only ServerAuth.")
    ] = False
    default_directory_policy: Annotated[str, Field(
        "Policy for directories without a role: sign-verbatim (allow any name), role:NAME (use that role), or forbid. "
        "Unless you set it, it follows allowed_roles: sign-verbatim for *, the role if there is one, and else forbid.",
    )] = _VERBATIM  # fmt: skip
    dns_resolver: Annotated[
        str,
        Field(
            "DNS server for validation, such as 192.0.2.53:53. If empty, /etc/hosts and the system's DNS servers.",
            PASTED,
        ),
    ] = ""
    eab_policy: Annotated[str, Field(
        "Whether accounts need an external account binding: not-required, new-account-required, or always-required, "
        "which also blocks existing accounts without one.",
    )] = NOT_REQUIRED  # fmt: skip
    allowed_addresses: Annotated[tuple[str, ...], Field(
        "CIDR blocks that validation may connect to, in addition to public and private addresses. Loopback, link-local "
        "and the server's own private addresses must be listed here.",
    )] = ()  # fmt: skip
    challenge_permitted_ip_ranges: Annotated[
        tuple[str, ...],
        Field(
            "The only CIDR blocks that validation may connect to. If empty, there is no such limit. Addresses that "
            "are blocked by default must also be in allowed_addresses.",
            LIMITS,
        ),
    ] = later_field(())
    challenge_excluded_ip_ranges: Annotated[
        tuple[str, ...], Field("CIDR blocks that validation may not connect to, whatever other settings allow.", LIMITS)
    ] = later_field(())
    max_ttl: Annotated[
        int, Field("Maximum lifetime of certificates. 0 means that only the role and the mount limit it.", SECONDS)
    ] = 90 * 86400
    # Whether a request has chosen sign-verbatim, which is also what is stored if no policy was chosen.
    is_verbatim_explicit: bool = later_field(False, ignorable=True)

    @property
    def directory_policy(self) -> str:
        """The policy in effect. Unless one was chosen, the default directory allows no more than ``allowed_roles``."""
        roles = set(self.allowed_roles)
        if self.default_directory_policy != _VERBATIM or self.is_verbatim_explicit or ANY in roles:
            return self.default_directory_policy
        return _ROLE + roles.pop() if len(roles) == 1 else _FORBID

    @override
    def wire(self) -> dict[str, Any]:
        return Settings.wire(self) | {"default_directory_policy": self.directory_policy}

    @property
    def default_role(self) -> str | None:
        """The role for directories without one: empty if they sign any name, None if they are forbidden."""
        policy = self.directory_policy
        if policy == _VERBATIM:
            return ""
        return policy.removeprefix(_ROLE) or None if policy.startswith(_ROLE) else None


class SettingsParams(Params, fields_of=AcmeSettings):
    pass


class ConfigRoutes(IssuanceBase):
    async def acme_settings(self, storage: ReadView) -> AcmeSettings:
        """Return the mount's ACME settings, or the defaults if none are stored."""
        raw = await storage.get(CONFIG)
        return AcmeSettings() if raw is None else AcmeSettings.load(raw)

    @read("config/acme")
    async def read_acme(self, req: Request, p: NoParams) -> Response:
        """Show the settings of ACME. A warning says if ACME is enabled, and one of its roles has been deleted."""
        settings = await self.acme_settings(req.storage)
        missing = await self._missing_roles(req.storage, settings) if settings.enabled else []
        warnings = [f"The role {role} no longer exists, so ACME clients cannot use it." for role in missing]
        return Response(settings.wire(), warnings=warnings)

    @update("config/acme")
    async def write_acme(self, req: Request, p: SettingsParams) -> Response:
        """Update the ACME settings. Omitted settings keep their values."""
        settings = (await self.acme_settings(req.storage)).changed(p)
        if "default_directory_policy" in p.given:
            policy = settings.default_directory_policy
            vault_would_reject("default_directory_policy must not be empty", when=not policy)
            settings = replace(
                settings, default_directory_policy=policy or _VERBATIM, is_verbatim_explicit=policy == _VERBATIM
            )
        if settings.enabled or set(p.given) != {
            "enabled"
        }:  # ACME can be disabled even if a role or issuer was deleted.
            await self._validate_settings(req.storage, settings)
        req.storage.put(CONFIG, settings.dump())
        warnings = []
        if settings.enabled:
            if not await self.has_issuer(req.storage, "default"):
                warnings.append("This mount has no default issuer for ACME orders: generate or import a CA.")
            role = await self.role(req.storage, settings.default_role) if settings.default_role else None
            if role is not None and role.key_type not in ("any", "ec"):
                warnings.append(
                    f"The role {settings.default_role} rejects the EC keys that most ACME clients use: set its "
                    "key_type to any."
                )
            path = (await self.cluster(req.storage)).path
            if not path.lower().startswith("https://") and not is_loopback(path):
                warnings.append("path in config/cluster does not start with https://, which most ACME clients require.")
            if (resolver := settings.dns_resolver) and p.given & {"enabled", "dns_resolver"}:
                req.try_setting(Trial("the test of dns_resolver", partial(probe_resolver, resolver), (resolver,)))
        return Response(settings.wire(), warnings=[*map(Advice, warnings)])

    async def _missing_roles(self, storage: ReadView, settings: AcmeSettings) -> list[str]:
        named = {*settings.allowed_roles, settings.default_role or ANY} - {ANY}
        return [role for role in sorted(named) if not await self.has_role(storage, role)]

    async def _validate_settings(self, storage: ReadView, settings: AcmeSettings) -> None:
        """Raise InvalidRequest for settings that cannot work."""
        if settings.eab_policy not in _EAB_POLICIES:
            raise InvalidRequest(f"invalid eab policy name provided, valid values are {', '.join(_EAB_POLICIES)}")
        policy = settings.default_directory_policy
        if policy not in (_VERBATIM, _FORBID) and (not policy.startswith(_ROLE) or policy == _ROLE):
            raise InvalidRequest(f"invalid default_directory_policy: use {_VERBATIM}, {_FORBID} or {_ROLE}NAME")
        for name in ("allowed_roles", "allowed_issuers"):
            if not getattr(settings, name):
                raise InvalidRequest(f"{name} is empty: use * for all, or enabled=false to disable ACME")
        if missing := await self._missing_roles(storage, settings):
            raise InvalidRequest(f"role {missing[0]} does not exist")
        if settings.default_role and not {settings.default_role, ANY} & {*settings.allowed_roles}:
            raise InvalidRequest(f"role {settings.default_role} of default_directory_policy is not in allowed_roles")
        for issuer in {*settings.allowed_issuers} - {ANY}:
            if not await self.has_issuer(storage, issuer):
                raise InvalidRequest(f"unable to find PKI issuer for reference: {issuer}")
        for blocks in (
            settings.allowed_addresses, settings.challenge_permitted_ip_ranges, settings.challenge_excluded_ip_ranges,
        ):  # fmt: skip
            check_cidrs(blocks)
        if settings.dns_resolver:
            parse_resolver(settings.dns_resolver)
        if settings.enabled and not (await self.cluster(storage)).path:
            raise InvalidRequest(
                "ACME needs to know where clients reach this mount: set path in config/cluster first, or the "
                "server's public address in sys/config/address"
            )

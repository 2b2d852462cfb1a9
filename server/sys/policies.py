"""``sys/policies/acl``, the older ``sys/policy``, and ``sys/policies/password``."""

from dataclasses import replace
from math import inf
from typing import Annotated, Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, MultipleErrors, existing
from ...common.event_types import event_types_warning
from ...framework import Field, NoParams, Params, Response, delete, list_, patch, read, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.formats.base64text import decode_text
from ...framework.leniency import vault_would_reject
from ...framework.messages import Advice
from ...framework.metrics import Metrics
from ...framework.vault_policies import check_policy
from ...framework.vault_types import no_problem
from ...framework.wire import INT, MOMENT, SECONDS, name_wire
from ..access.policy import Policy
from ..access.policy.passwords import PasswordPolicies
from ..access.policy.policies import PolicyStore, StoredPolicy
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..mounts.mounts import Router
from ..mounts.route_groups import RouteGroup
from .base import measured
from .policy_rules import rules_without_effect

_MAX_NAME_LENGTH = 512
_ENTROPY_SOURCES = ("", "platform", "seal")
_MISSING_POLICY_MESSAGE = "'policy' parameter not supplied or empty"
_STORED_SETTING_NAMES = {
    "cas_required": "cas_required",
    "allow_slashes_in_identity_templates": "template_slashes",
    "allow_wildcards_in_identity_templates": "template_wildcards",
}
"""Maps the API names of policy settings to their stored names."""
_STORED_NAME = name_wire(lambda name: name.rstrip("/").lower(), ignores_case=True)
"""Normalizes names for reads and deletes. It keeps whitespace, because earlier releases could store a name that ends in
a space."""
_NEW_NAME = name_wire(lambda name: name.lstrip().rstrip("/ ").lower(), ignores_case=True)
_EXPIRATION = replace(MOMENT, parse=lambda raw: inf if raw == "never" else MOMENT.parse(raw))
"""An empty value does not mean "never", so that an unset variable in a script cannot make a policy permanent."""


class PolicyName(Params):
    name: Annotated[str, Field("Name of the policy; not case-sensitive.", _STORED_NAME)]


class PolicyFolder(Params):
    name: Annotated[
        str,
        Field("Lists only policies whose names begin with this prefix followed by a slash.", _STORED_NAME, path=True),
    ] = ""

    @property
    def prefix(self) -> str:
        return self.name and f"{self.name}/"


class PolicyText(Params):
    policy: Annotated[str, Field("The rules, in HCL or JSON; may be base64.")] = ""


class PasswordPolicyName(Params):
    name: Annotated[str, Field("Name of the policy.")]


class PasswordPolicyParams(PolicyText, PasswordPolicyName):
    entropy_source: Annotated[str, Field("Source of the random numbers: platform.")] = ""


class PolicyParams(PolicyText):
    name: Annotated[str, Field("Name of the policy; not case-sensitive.", _NEW_NAME)]
    cas: Annotated[
        int | None,
        Field(
            "Current version of the policy, for check-and-set. Use -1 if the policy must not exist yet.",
            INT,
            vault_check=no_problem,
        ),
    ] = None
    cas_required: Annotated[bool, Field("Require cas for this write and all later ones.", vault_check=no_problem)] = (
        False
    )
    expiration: Annotated[
        float | None, Field("Time when the policy expires and is deleted, or never.", _EXPIRATION)
    ] = None
    ttl: Annotated[int, Field("Lifetime of the policy, instead of expiration.", SECONDS, vault_check=no_problem)] = 0
    allow_slashes_in_identity_templates: Annotated[bool, Field("Allow slashes in values of templated paths.")] = True
    allow_wildcards_in_identity_templates: Annotated[
        bool, Field("Allow values that add wildcards to templated paths.")
    ] = False


class OldPolicyParams(PolicyParams):
    rules: Annotated[str, Field("Deprecated alias of policy.", deprecated=True, alias_of="policy")] = ""


class PolicyRoutes(RouteGroup):
    router: Router
    policies: PolicyStore
    passwords: PasswordPolicies
    metrics: Metrics

    @list_("policies/acl[/{name:some}]", in_namespaces=True, node="any")
    @measured("policy.list_policies")
    async def list_policies(self, req: CoreRequest, p: PolicyFolder) -> dict[str, Any]:
        """List the ACL policies."""
        vault_would_reject("policies cannot be listed by a prefix", when=bool(p.name))
        return {"keys": existing(await self.policies.names(root_view(req), p.prefix))}

    @list_("policies/detailed/acl[/{name:some}]", in_namespaces=True, node="any", not_in_vault=True)
    async def list_detailed_policies(self, req: CoreRequest, p: PolicyFolder) -> dict[str, Any]:
        """List the ACL policies with their contents."""
        info: dict[str, Any] = {}
        yielder = CooperativeYield()
        for name in await self.policies.names(root_view(req), p.prefix):
            if (stored := await self.policies.get(root_view(req), name)) is not None:
                info[name] = _format_policy(name, stored)
            await yielder.maybe_yield()
        return {"keys": list(existing(info)), "key_info": info}

    @read("policy[/]", in_namespaces=True, node="any")
    @list_("policy[/{name:some}]", in_namespaces=True, node="any")
    @measured("policy.list_policies")
    async def list_old_policies(self, req: CoreRequest, p: PolicyFolder) -> Response:
        """List the ACL policies, in the older format."""
        names = await self.policies.names(root_view(req), p.prefix)
        return Response(data={"keys": names, "policies": names}, flat=True)

    @read("policies/acl/{name:some}", in_namespaces=True, node="any")
    async def read_policy(self, req: CoreRequest, p: PolicyName) -> dict[str, Any]:
        """Show an ACL policy."""
        return _format_policy(p.name, existing(await self.policies.get(root_view(req), p.name)))

    @read("policy/{name:some}", in_namespaces=True, node="any")
    async def read_old_policy(self, req: CoreRequest, p: PolicyName) -> Response:
        """Show an ACL policy, in the older format."""
        stored = existing(await self.policies.get(root_view(req), p.name))
        return Response(data={"name": p.name, "rules": stored.text}, flat=True)

    @update("policies/acl/{name:some}", in_namespaces=True, restricts=True)
    @measured("policy.set_policy")
    async def write_policy(self, req: CoreRequest, p: PolicyParams) -> Response | None:
        """Create an ACL policy, or replace its rules. Omitted settings keep their values."""
        return await self._store_policy(req, p, decode_text(p.policy), [])

    @update("policy/{name:some}", in_namespaces=True, restricts=True)
    @measured("policy.set_policy")
    async def write_old_policy(self, req: CoreRequest, p: OldPolicyParams) -> Response | None:
        """Create an ACL policy or replace its rules, in the older format. Omitted settings keep their values."""
        warnings = ["'rules' is deprecated, please use 'policy' instead"] if p.rules and not p.policy else []
        return await self._store_policy(req, p, p.policy or p.rules, warnings)

    @patch("policies/acl/{name:some}", in_namespaces=True, restricts=True, not_in_vault=True)
    @measured("policy.set_policy")
    async def patch_policy(self, req: CoreRequest, p: PolicyParams) -> Response:
        """Update an ACL policy. Omitted fields keep their values."""
        if "policy" in p.given and not p.policy:
            raise InvalidRequest(_MISSING_POLICY_MESSAGE)
        stored = await self.policies.get(root_view(req), p.name)
        if stored is None:
            raise InvalidRequest("policy not found")
        text = decode_text(p.policy) or stored.text
        if req.data.get("expiration", "") is None and "ttl" not in p.given:
            p.expiration = inf
        policy = await self.policies.put(
            root_view(req), p.name, text, cas=p.cas, **_policy_settings(self.clock.time(), p, stored)
        )
        warnings = [*policy.warnings, *await rules_without_effect(self.router, policy), *_event_advice(policy)]
        return Response(status=200, warnings=warnings)

    async def _store_policy(self, req: CoreRequest, p: PolicyParams, text: str, warnings: list[str]) -> Response | None:
        """Validate and store an ACL policy, and return a response with ``warnings`` and the policy's own, if there are
        any.
        """
        if not text:
            raise InvalidRequest(_MISSING_POLICY_MESSAGE)
        if len(p.name) > _MAX_NAME_LENGTH:
            raise InvalidRequest(f"a policy name must have at most {_MAX_NAME_LENGTH} characters")
        stored = await self.policies.get(root_view(req), p.name)
        policy = await self.policies.put(
            root_view(req), p.name, text, cas=p.cas, **_policy_settings(self.clock.time(), p, stored)
        )
        check_policy(text)
        warnings = [
            *warnings,
            *policy.warnings,
            *await rules_without_effect(self.router, policy),
            *_event_advice(policy),
        ]
        return Response(warnings=warnings) if warnings else None

    @delete("policies/acl/{name:some}", in_namespaces=True, loses="nothing", restricts=True)
    @delete("policy/{name:some}", in_namespaces=True, restricts=True)
    @measured("policy.delete_policy")
    async def delete_policy(self, req: CoreRequest, p: PolicyName) -> None:
        """Delete an ACL policy. Tokens with it lose its permissions immediately."""
        await self.policies.delete(root_view(req), p.name)

    # Password policies

    @list_("policies/password", in_namespaces=True, node="any")
    async def list_password_policies(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the password policies."""
        return {"keys": existing(await self.passwords.names(root_view(req)))}

    @read("policies/password/{name}", in_namespaces=True, node="any")
    async def read_password_policy(self, req: CoreRequest, p: PasswordPolicyName) -> dict[str, Any]:
        """Show a password policy."""
        data = {"policy": await self.passwords.text(root_view(req), p.name)}
        source = await self.passwords.source(root_view(req), p.name)
        return data | {"entropy_source": source} if source else data

    @update("policies/password/{name}", in_namespaces=True)
    async def write_password_policy(self, req: CoreRequest, p: PasswordPolicyParams) -> Response | None:
        """Create or replace a password policy."""
        if not p.policy:
            raise MultipleErrors("missing policy")
        if p.entropy_source not in _ENTROPY_SOURCES:
            raise InvalidRequest(f"unsupported entropy source {p.entropy_source[:64]}")
        self.passwords.put(root_view(req), p.name, decode_text(p.policy), p.entropy_source)
        if p.entropy_source == "seal":
            return Response(
                warnings=["the seal is not supported as an entropy source, so passwords use platform entropy"]
            )
        return None

    @delete("policies/password/{name}", in_namespaces=True, loses="nothing")
    async def delete_password_policy(self, req: CoreRequest, p: PasswordPolicyName) -> None:
        """Delete a password policy."""
        self.passwords.delete(root_view(req), p.name)

    @read("policies/password/{name}/generate", in_namespaces=True, node="any")
    async def generate_password(self, req: CoreRequest, p: PasswordPolicyName) -> dict[str, Any]:
        """Generate a password with a password policy."""
        return {"password": await self.passwords.generate(root_view(req), p.name)}


def _format_policy(name: str, stored: StoredPolicy) -> dict[str, Any]:
    """Format an ACL policy for a read response, with its text, version and settings."""
    policy = stored.policy
    data = {
        "name": name,
        "policy": stored.text,
        "version": stored.version,
        "cas_required": stored.cas_required,
        "allow_slashes_in_identity_templates": policy.template_slashes,
        "allow_wildcards_in_identity_templates": policy.template_wildcards,
    }
    if stored.modified:
        data["modified"] = rfc3339(stored.modified)
    if policy.expiration is not None:
        data["expiration"] = rfc3339(policy.expiration)
    return data


def _policy_settings(now: float, p: PolicyParams, old: StoredPolicy | None) -> dict[str, Any]:
    """Return the policy settings that result from a request. Omitted settings keep their values from ``old``.

    Raises InvalidRequest if both ``expiration`` and ``ttl`` are given.
    """
    settings: dict[str, Any] = {}
    if old is not None:
        settings = {"cas_required": old.cas_required, "expiration": old.policy.expiration}
        settings |= {name: getattr(old.policy, name) for name in ("template_slashes", "template_wildcards")}
    settings |= {name: getattr(p, param) for param, name in _STORED_SETTING_NAMES.items() if param in p.given}
    if p.expiration is not None:
        settings["expiration"] = None if p.expiration == inf else p.expiration
    if "ttl" in p.given:
        if p.expiration is not None:
            raise InvalidRequest("cannot supply both 'expiration' and 'ttl' for policies")
        settings["expiration"] = now + p.ttl
    return settings


def _event_advice(policy: Policy) -> list[str]:
    warning = event_types_warning([pattern for rule in policy.rules for pattern in rule.event_types])
    return [Advice(f"subscribe_event_types {warning}")] if warning else []

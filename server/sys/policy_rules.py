"""What the rules of a policy match on this server: the warnings of a write, and ``sys/internal/acl/describe``."""

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated, Any

from ...common.errors import PermissionDenied
from ...framework import Field, Params, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.toolkit.kv_backend import KvBackend
from ..access.namespaces.routing import Routing
from ..access.policy import Policy
from ..access.policy.parse import Rule, parse_policy
from ..access.policy.paths import can_match_prefix
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..mounts.mounts import Mount, Router
from ..mounts.route_groups import RouteGroup
from .rule_descriptions import describe_rule

_WILDCARD = re.compile(r"\*|(?:^|/)\+|\{\{")
_MAX_WARNINGS = 10
_POLICIES_PATH = "sys/policies/acl/"
# Policies from Vault Enterprise name paths in these mounts that do not exist here, which should not cause warnings.
_SYSTEM_MOUNTS = ("sys/", "identity/", "cubbyhole/")
# A user who may only read a policy must not fill the threads that writes and logins need.
_PARSER = ThreadPoolExecutor(1, "describe-policy")


class DescribeParams(Params):
    policy: Annotated[str, Field("The rules, in HCL or JSON.")] = ""
    name: Annotated[str, Field("Name under which the policy would be saved.")] = ""


class PolicyRuleRoutes(RouteGroup):
    routing: Routing

    @update(
        "internal/acl/describe",
        writes=False,
        any_token=True,
        only_explains=True,
        in_namespaces=True,
        node="any",
        not_in_vault=True,
    )
    async def describe_policy(self, req: CoreRequest, p: DescribeParams) -> dict[str, Any]:
        """Describe each rule of a policy in words, without saving it.

        The caller must have a capability under sys/policies/acl/. A rule has a problem if it does not match the paths
        that it seems to name. Rules are compared with the mounts that the caller can see, or with all mounts if the
        caller may write the named policy.
        """
        if not self._grants_under(req, _POLICIES_PATH):
            raise PermissionDenied(hint=f"this request requires a capability under {_POLICIES_PATH}")
        policy = await asyncio.get_running_loop().run_in_executor(_PARSER, parse_policy, p.name, p.policy)
        # The warnings of the write would reveal the same about any mount.
        sees_all_mounts = Subrequests(req).may("update", _POLICIES_PATH + p.name, {"policy": p.policy})
        rules, yielder = list[dict[str, Any]](), CooperativeYield()
        for rule in policy.rules:
            await yielder.maybe_yield()
            mount = _mount_of(self.routing.router, rule.path)
            is_visible = mount is not None and (sees_all_mounts or self._grants_under(req, mount.point))
            rules.append(_format_rule(rule, mount if is_visible else None))
        return {"rules": rules}

    def _grants_under(self, req: CoreRequest, path: str) -> bool:
        return req.permissions.grants_under(self.routing.acl_path(req.caller, path))


async def rules_without_effect(router: Router, policy: Policy) -> list[str]:
    """Return warnings for the first rules of a policy that match no request, because the mounted engine has no such
    path.

    Rules for mounts that do not exist yet are not checked. The usual cause is KV version 2: a rule for ``secret/app``
    has no effect, since the API path is ``secret/data/app``.
    """
    warnings: list[str] = []
    yielder = CooperativeYield()
    for rule in policy.rules:
        if len(warnings) == _MAX_WARNINGS:
            break
        await yielder.maybe_yield()
        mount = _mount_of(router, rule.path)
        if mount is not None and not _may_match(mount, rule.path):
            warnings.append(_ineffective_rule_warning(mount, rule.path))
    return warnings


def _mount_of(router: Router, path: str) -> Mount | None:
    """Return the mount that contains everything that a rule's path can match."""
    literal_prefix = _WILDCARD.split(path, maxsplit=1)[0]
    match = router.match(literal_prefix)
    return match[0] if match is not None and path.startswith(match[0].point) else None


def _may_match(mount: Mount, path: str) -> bool:
    """Return whether a rule's path in a mount could match one of the engine's routes."""
    first, slash, _ = path.removeprefix(mount.point).partition("/")
    segments = mount.engine.first_segments()
    if first in ("", "+") or "{{" in path or mount.point in _SYSTEM_MOUNTS or "" in segments:
        return True
    if not slash:
        return any(name.startswith(first[:-1]) for name in segments) if first.endswith("*") else first in segments
    # Nothing is below a route such as config, unless it is a list, whose path ends in a slash.
    return first in segments and any(
        route.template.startswith(first) and (route.template != first or route.op in ("list", "scan"))
        for route in mount.engine.routes
    )


def _ineffective_rule_warning(mount: Mount, path: str) -> str:
    """Return the warning for a rule without effect, with the correct paths if the mount is KV version 2."""
    engine, point = mount.engine, mount.point
    rest = path.removeprefix(point)
    if isinstance(engine, KvBackend):
        data, metadata = (point + api_path for api_path in (engine.data_path(rest), engine.metadata_path(rest)))
        return (
            f'The rule for "{path}" has no effect, because {point} is a KV version 2 mount. Use "{data}" '
            f'for the data, and "{metadata}" to list and delete secrets.'
        )
    return f'The rule for "{path}" has no effect, because the {mount.entry.type} engine at {point} has no such path.'


def _format_rule(rule: Rule, mount: Mount | None) -> dict[str, Any]:
    path = rule.path
    if path.startswith("/"):
        description = problem = f'The rule for "/{path}" has no effect, because no path has two leading slashes.'
    elif "*" in path[:-1]:
        description = problem = f'A * is a wildcard only at the end, and not in "{path}". Use + for one segment.'
    elif mount is not None and not _may_match(mount, path):
        description = problem = _ineffective_rule_warning(mount, path)
    elif mount is not None and isinstance(mount.engine, KvBackend) and (data := mount.engine.data_path("")):
        problem = _missed_secrets(mount, data, path)
        description = f"{describe_rule(rule, mount.point)} {problem}".rstrip()
    else:
        description, problem = describe_rule(rule), ""
    return {"capabilities": sorted(rule.capabilities), "description": description, "path": path, "problem": problem}


def _missed_secrets(mount: Mount, data_folder: str, path: str) -> str:
    """Explain a rule such as ``secret/de*``, which is meant for secrets, and matches ``secret/delete/`` by chance."""
    rest = path.removeprefix(mount.point)
    is_partial = rest.endswith("*") and "/" not in rest and "{{" not in rest
    if not is_partial or rest[:-1] in mount.engine.first_segments() or can_match_prefix(rest, data_folder):
        return ""
    return (
        f'The rule for "{path}" does not match the data of any secret, because {mount.point} is a KV version 2 mount. '
        f'Use "{mount.point}{data_folder}{rest}" for the data.'
    )

"""Copies KV grants: as grants if the new server has them, and otherwise as one policy for each entity or group.

A policy never allows more than the grants did. What policy syntax cannot express is left out and reported.
"""

import json
import re
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping

from ..common.errors import CaveauError
from ..server.access.policy import parse_policy
from ..server.access.policy.kv_grants import (
    V1_ENDPOINTS,
    V2_ENDPOINTS,
    WRITER,
    KvGrant,
    MountGrants,
    is_folder,
    parent_folders,
    reduces_access,
)
from ..server.access.policy.paths import has_wild_segment, specificity
from ..server.access.policy.restrictions import matched_part, restricts
from .servers import Mount, NotCopied, ServerPair

_ONLY_IN_CAVEAU = ("detailed-metadata/", "deleted/", "restore/")
_POLICY_SYNTAX = re.compile(r"\*|\{\{|\$\{")
_TEMPLATE_AND_REST = re.compile(r"\{\{.*", re.DOTALL)

Rules = dict[str, list[str]]
"""Capabilities by the path of a policy rule."""


async def copy_grants(servers: ServerPair, mounts: Iterable[Mount]) -> None:
    """Copy the KV grants of all entities and groups. ``mounts`` are those that exist on the new server.

    Identities must already have been copied.
    """
    if "sys/grants/entity/name" not in (await servers.source_description()).listable_paths():
        return
    kv_mounts = [mount for mount in mounts if mount.kind == "kv"]
    has_grants = (
        servers.target_description is not None
        and "sys/grants/entity/name" in servers.target_description.listable_paths()
    )
    holders = [
        holder for kind in ("entity", "group") async for holder in _holders(servers, kind, has_grants=has_grants)
    ]
    restrictions = {} if has_grants or not holders else await _restricting_rules(servers)
    for label, path in holders:
        with servers.record_errors(label):
            await _copy_holder_grants(servers, kv_mounts, None if has_grants else restrictions, path, label)


async def _holders(servers: ServerPair, kind: str, *, has_grants: bool) -> AsyncIterator[tuple[str, str]]:
    """Yield the paths by name and by old ID of the grants that an entity or group has on either server.

    Requests use the ID, because a name such as ``/ann`` would address somebody else.
    """
    folder = f"sys/grants/{kind}/name"
    names = {*await servers.list_source(folder), *(await servers.new.list(folder) if has_grants else ())}
    for id, holder in (await servers.old.list(f"identity/{kind}/id")).items():
        if holder["name"] in names:
            yield f"{folder}/{holder['name']}", f"sys/grants/{kind}/id/{id}"


async def _copy_holder_grants(
    servers: ServerPair, mounts: list[Mount], restrictions: Mapping[str, str] | None, path: str, label: str
) -> None:
    """Copy the grants of one entity or group: as grants if ``restrictions`` is None, and otherwise as a policy.

    ``restrictions`` is the result of ``_restricting_rules``. Problems are reported under ``label``.
    """
    if servers.missing_denials:
        raise NotCopied(f"its grants could allow more access, because {servers.missing_denials[0]} was not copied")
    target_path = servers.ids.translate(path)
    levels: dict[str, str] = (await servers.read_source(path)).get("grants") or {}
    grants = [
        KvGrant(mount.path, full_path[len(mount.path) + 1 :], level)
        for full_path, level in levels.items()
        for mount in mounts
        if full_path.startswith(f"{mount.path}/")
    ]
    if restrictions is None:
        existing = (await servers.read_target(target_path)).get("grants") or {}
        points = tuple(f"{mount.path}/" for mount in mounts)
        wanted = {secret: level for secret, level in existing.items() if not secret.startswith(points)}
        wanted |= {f"{grant.mount}/{grant.path}": grant.level for grant in grants}
        if wanted != existing:
            await servers.send(target_path, {"grants": wanted})
        return
    rules: Rules = {}
    for mount in mounts:
        with servers.record_errors(label):
            mount_grants = [grant for grant in grants if grant.mount == mount.path]
            rules |= _check_no_override(
                _to_policy_rules(_filter_expressible(servers, label, mount_grants), mount), restrictions
            )
    if rules:
        await _attach_policy(servers, target_path.replace("sys/grants/", "identity/", 1), rules)


def _filter_expressible(servers: ServerPair, holder_path: str, grants: list[KvGrant]) -> list[KvGrant]:
    """Return the grants of one mount whose paths are literal in a policy too, and report the others."""
    literal = [grant for grant in grants if _is_literal(f"{grant.mount}/{grant.path}")]
    for grant in sorted({*grants} - {*literal}, key=lambda grant: grant.path):
        problem = f"a policy cannot express the literal path {grant.mount}/{grant.path}"
        if reduces_access(MountGrants(literal, grant.mount).level(grant.path), grant.level):
            raise NotCopied(f"{problem}, whose grant restricts another one. No grants in {grant.mount}/ were copied")
        servers.report(holder_path, f"{problem}, so its grant was not copied")
    return literal


def _is_literal(path: str) -> bool:
    return not (_POLICY_SYNTAX.search(path) or has_wild_segment(path))


def _to_policy_rules(grants: list[KvGrant], mount: Mount) -> Rules:
    """Translate the grants of one KV mount to the equivalent ACL policy rules."""
    rules: Rules = {}
    endpoints = V2_ENDPOINTS if mount.version == "2" else V1_ENDPOINTS
    mount_grants = MountGrants(grants, mount.path)
    for endpoint, by_level in endpoints.items():
        if endpoint in _ONLY_IN_CAVEAU:
            continue
        prefix = f"{mount.path}/{endpoint}"
        for grant in grants:
            # Vault has no scan, and a rule for "a" would also allow listing the folder "a/".
            allowed = by_level.get(grant.level, frozenset()) - {"scan", "" if is_folder(grant.path) else "list"}
            parents = parent_folders(grant.path)
            inherited = by_level.get(mount_grants.level(parents[-1]), frozenset()) if parents else frozenset[str]()
            if allowed or inherited:
                rules[prefix + grant.path + "*" * is_folder(grant.path)] = sorted(allowed) or ["deny"]
            if grant.level == WRITER and "list" in inherited:  # Vault cannot hide single keys in a list
                rules[prefix + parents[-1]] = ["deny"]
    return rules


async def _restricting_rules(servers: ServerPair) -> dict[str, str]:
    """Return the names of the old server's policies by the paths of their rules that restrict requests."""
    restrictions = dict[str, str]()
    for name in await servers.list_source("sys/policies/acl"):
        text = (await servers.read_source(f"sys/policies/acl/{name}")).get("policy", "") if name != "root" else ""
        try:
            rules = parse_policy(name, text).rules if text else ()
        except CaveauError as error:
            raise NotCopied(f"the policy {name} cannot be checked for restrictions: {error}") from None
        restrictions |= {rule.path: name for rule in rules if restricts(rule)}
    return restrictions


def _check_no_override(rules: Rules, restrictions: Mapping[str, str]) -> Rules:
    """Return ``rules``, or raise NotCopied if one would take priority over a restricting rule, which no grant does."""
    for restricting, policy in restrictions.items():
        for path in _overriding_paths(rules, restricting):
            raise NotCopied(f'a rule for {path} would override the restricting rule "{restricting}" of policy {policy}')
    return rules


def _overriding_paths(rules: Rules, restricting: str) -> Iterator[str]:
    """Yield the paths of the allowing ``rules`` that overlap the pattern ``restricting`` and are more specific."""
    pattern = _TEMPLATE_AND_REST.sub("*", restricting)  # a template may have any value
    for path, capabilities in rules.items():
        if capabilities == ["deny"] or path == restricting:  # rules for the same path are merged
            continue
        overlaps = matched_part(pattern, path.removesuffix("*")) is not None
        if overlaps and specificity(path) > specificity(pattern):
            yield path


async def _attach_policy(servers: ServerPair, holder_path: str, rules: Rules) -> None:
    """Write ``rules`` as a policy on the new server, and attach it to the entity or group at ``holder_path``."""
    holder = await servers.read_target(holder_path)
    name = f"grant-{holder['id']}"
    # JSON, so that quotes in a name are escaped and stay part of the path
    document = {"path": {path: {"capabilities": capabilities} for path, capabilities in sorted(rules.items())}}
    await servers.write_if_changed(
        f"sys/policies/acl/{name}", {"policy": json.dumps(document, ensure_ascii=False, indent=2)}
    )
    await servers.write_if_changed(holder_path, {"policies": sorted({*(holder.get("policies") or ()), name})})

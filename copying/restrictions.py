"""Finds the logins that the new server would restrict less than the old one, so that their users are not copied.

The check reads both servers just before an auth method is copied. It therefore gives the same result whether a
restriction was rejected, is outside the mounts or the namespace of this run, or has arrived with an earlier run.
"""

import re
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any, Final

from ..cli.http.async_api import HttpApi
from ..server.apply.api import ApiError
from .login_mfa import ENFORCEMENTS_PATH, METHODS_PATH, supports_passkeys, two_factor_status
from .policy_features import reductions
from .servers import UUID, Data, Mount, NotCopied, ServerPair

_COMMENT: Final = re.compile(r"^\s*(#|//).*", re.MULTILINE)
_CONSTRAINT: Final = re.compile(
    r'"deny"|\b(control_group|(allowed|denied|required)_parameters|m(in|ax)_wrapping_ttl)\b'
)
"""Matches the parts of a rule that also limit what other policies of a token allow."""
_ACCOUNT_FOLDERS: Final = {"auth/approle": "role", "auth/userpass": "users"}
"""The auth methods in which each alias belongs to one object, which can be skipped on its own."""
_TYPES_WITH_MAPPINGS: Final = ("auth/github", "auth/ldap", "auth/okta", "auth/radius")
"""The auth methods whose users and groups only assign policies. Skipping one of them prevents no login."""


def policy_rules(policy: Data) -> str:
    return _COMMENT.sub("", policy.get("policy", ""))


def is_restricting(policy: Data) -> bool:
    return _CONSTRAINT.search(policy_rules(policy)) is not None


class LoginRestrictions:
    """Compares the restrictions of the logins through one auth mount."""

    def __init__(self, servers: ServerPair, mount: Mount, accessor: str) -> None:
        self._servers = servers
        self._mount = mount
        self._accessor = accessor
        self._reasons: dict[str, str] = {}  # by the lowercase name of the alias
        self._policies: dict[str, tuple[bool, bool]] = {}
        self._groups: dict[tuple[HttpApi, str], Data] = {}
        self._mfa_targets: set[str] = set()  # the old IDs of the entities and groups that enforcements name

    async def check_mount(self) -> None:
        """Compare all logins. Raises NotCopied if a lost restriction is not limited to single users or roles."""
        servers, path = self._servers, self._mount.path
        if servers.missing_enforcements:
            raise NotCopied(f"its logins could bypass MFA, because {servers.missing_enforcements[0]} was not copied")
        if servers.missing_denials:
            raise NotCopied(
                "its users could gain access that is denied on the old server, because "
                f"{servers.missing_denials[0]} was not copied"
            )
        for namespace in _with_ancestors(servers.namespace):
            self._skip_if(path, await self._lost_enforcement(namespace))
        self._skip_if(path, await self._lost_by_external_groups())
        if self._mount.kind in _TYPES_WITH_MAPPINGS:
            for folder in (await servers.source_description()).folders(path):
                async for mapping in servers.walk_source(folder):
                    if reason := await self._lost_by_object(mapping):
                        self._skip_if(path, f"for {mapping}, {reason}")
        await self._compare_entities()
        locked = await self._locked_aliases()
        if self._mount.kind in _ACCOUNT_FOLDERS:
            self._reasons |= {name.lower(): "it is locked out after failed logins" for name in locked}
            return
        for name in locked:  # Skipping the mount would let anybody stop a migration with a few wrong passwords.
            servers.report(path, f"{name!r} is locked out after failed logins only on the old server")
        for name, reason in self._reasons.items():
            self._skip_if(path, f"for the login {name!r}, {reason}")

    async def check_object(self, path: str) -> None:
        """Raise NotCopied if the user, role or settings at ``path`` would lose a restriction."""
        reason = await self._lost_by_object(path)
        folder, _, name = path.rpartition("/")
        if self._reasons and folder == f"{self._mount.path}/{_ACCOUNT_FOLDERS.get(self._mount.kind)}":
            if self._mount.kind == "auth/approle":
                name = (await self._servers.old.read(f"{path}/role-id") or {})["role_id"]
            reason = reason or self._reasons.get(name.lower(), "")
        self._skip_if(path, reason)

    async def _lost_by_object(self, path: str) -> str:
        """Describe a restricting policy that the object at ``path`` assigns, and that differs on the new server."""
        data = await self._servers.read_source(path)
        policies = data.get("token_policies") or data.get("policies") or data.get("value") or []
        names = [name.strip() for name in (policies.split(",") if isinstance(policies, str) else policies)]
        if "token_policies" in data and not data.get("token_no_default_policy"):
            names.append("default")
        return await self._lost_policy(names, names)

    def _skip_if(self, path: str, reason: str) -> None:
        if not reason:
            return
        if not self._servers.allow_lost_restrictions:
            raise NotCopied(
                f"it would be more permissive on the new server, because {reason}. An earlier copy of it is unchanged. "
                "To copy it anyway, use -allow-lost-restrictions"
            )
        self._servers.report(path, f"it is more permissive on the new server, because {reason}")

    async def _lost_enforcement(self, namespace: str) -> str:
        """Describe an enforcement of ``namespace`` that applies to the whole mount only on the old server."""
        old, new = self._servers.old.inside(namespace), self._servers.new.inside(namespace)
        kind, new_accessor = self._mount.kind.removeprefix("auth/"), self._servers.ids.translate(self._accessor)
        is_enforced = False
        try:
            for name in await old.list(ENFORCEMENTS_PATH):
                path = f"{ENFORCEMENTS_PATH}/{name}"
                rule = await old.read(path) or {}
                self._mfa_targets.update(rule.get("identity_entity_ids") or (), rule.get("identity_group_ids") or ())
                if _covers(rule, kind, self._accessor):
                    is_enforced = True
                    copied = await new.read(path) or {}
                    is_optional = copied.get("with_key_only") and not rule.get("with_key_only")
                    if is_optional or not _covers(copied, kind, new_accessor):
                        return f"the login enforcement {namespace}{path} does not apply to it there"
        except ApiError as error:
            if error.status != 403:
                raise
            # The token of a namespace cannot read those above it, but it sees the methods that they could enforce.
            methods = await self._servers.old.list(METHODS_PATH)
            problem = f"the login enforcements of the namespace {namespace or 'root/'} cannot be read"
            if is_enforced or any(method.get("namespace_path") == namespace for method in methods.values()):
                return problem
            if supports_passkeys(await self._servers.source_description()):  # They are not listed as a method.
                self._servers.warnings.append(f"{problem}. If one requires a passkey, check it on the new server.")
        return ""

    async def _lost_by_external_groups(self) -> str:
        """Describe a restriction that users get at their login from an external group, but only on the old server."""
        async for name, old_id, new_id in self._aliases("group"):
            old_groups = await self._with_parents(self._servers.old, [old_id])
            new_groups = await self._with_parents(self._servers.new, [new_id] if new_id else [])
            if reason := await self._lost_by(old_groups, new_groups):
                return f"for the members of {name!r}, {reason}"
        return ""

    async def _compare_entities(self) -> None:
        """Record a reason for each alias whose entity restricts it less on the new server."""
        servers = self._servers
        old_users, new_users = await two_factor_status(servers)
        async for name, old_id, new_id in self._aliases("entity"):
            old, new = await self._holders(servers.old, old_id), await self._holders(servers.new, new_id)
            if old and old[0].get("disabled") and not (new and new[0].get("disabled")):
                reason = f"its entity {old[0]['name']!r} is disabled only on the old server"
            elif _has_factor(old_users, old_id) and not _needs_factor(new_users, new_id):
                reason = "its second factor is missing there"
            else:
                reason = await self._lost_by(old, new)
            if reason:
                self._reasons[name.lower()] = reason

    async def _aliases(self, kind: str) -> AsyncIterator[tuple[str, str, str]]:
        """Yield the name of each entity or group alias on the mount, with the old and the new ID of its owner."""
        servers, folder = self._servers, f"identity/{kind}-alias/id"
        new_accessor = servers.ids.translate(self._accessor)
        new_aliases = [each for each in (await servers.new.list(folder)).values() if _is_on(each, new_accessor)]
        owners = {alias["name"].lower(): alias["canonical_id"] for alias in new_aliases}
        owners |= {alias["name"]: alias["canonical_id"] for alias in new_aliases}  # for a case-sensitive mount
        for alias in (await servers.old.list(folder)).values():
            if _is_on(alias, self._accessor):
                name = servers.ids.translate_alias(alias)
                yield alias["name"], alias["canonical_id"], owners.get(name) or owners.get(name.lower(), "")

    async def _holders(self, server: HttpApi, entity_id: str) -> list[Data]:
        """Return an entity and its groups, without those that it joins at a login. The list is empty without one."""
        if not entity_id or not (entity := await server.read(f"identity/entity/id/{entity_id}")):
            return []
        direct = entity.get("direct_group_ids") or ()
        internal = [id for id in direct if (await self._group(server, id)).get("type") != "external"]
        return [entity, *await self._with_parents(server, internal)]

    async def _with_parents(self, server: HttpApi, group_ids: Iterable[str]) -> list[Data]:
        ids = list(group_ids)
        for id in ids:  # grows during the loop
            parents = (await self._group(server, id)).get("parent_group_ids") or ()
            ids += [parent for parent in parents if parent not in ids]
        return [group for id in ids if (group := await self._group(server, id))]

    async def _group(self, server: HttpApi, id: str) -> Data:
        if (server, id) not in self._groups:
            self._groups[server, id] = await server.read(f"identity/group/id/{id}") or {}
        return self._groups[server, id]

    async def _lost_by(self, old: list[Data], new: list[Data]) -> str:
        """Describe a restriction of the ``old`` entities and groups that the ``new`` ones lack."""
        new_ids = {holder["id"] for holder in new}
        for holder in old:
            is_target = not self._mfa_targets.isdisjoint((holder["id"], *(holder.get("merged_entity_ids") or ())))
            if is_target and self._servers.ids.translate(holder["id"]) not in new_ids:
                return f"it does not belong to {holder['name']!r} there, which requires MFA"
        old_names, new_names = ([name for each in side for name in each.get("policies") or ()] for side in (old, new))
        return await self._lost_policy(old_names, new_names)

    async def _lost_policy(self, old_names: Iterable[str], new_names: Iterable[str]) -> str:
        """Describe a restricting policy among ``old_names`` that differs on the new server, or is not assigned."""
        assigned = {name.lower() for name in new_names}
        for name in sorted({name.lower() for name in old_names} - {"", "root"}):
            if name not in self._policies:
                self._policies[name] = await self._compare_policy(f"sys/policies/acl/{name}")
            restricts, is_same = self._policies[name]
            if restricts and not (is_same and name in assigned):
                return f"it lacks the restrictions of the policy {name} there"
        return ""

    async def _compare_policy(self, path: str) -> tuple[bool, bool]:
        """Return whether a policy restricts, and whether the new server has the same rules."""
        old, new = await self._servers.old.read(path) or {}, await self._servers.read_target(path)
        expected, actual = self._servers.ids.translate(policy_rules(old)), policy_rules(new)
        old_words, new_words = (re.sub(UUID, "", rules).split() for rules in (expected, actual))
        # A run for some mounts does not know the new IDs of the other mounts' objects, such as issuers.
        id_pairs = zip(re.findall(UUID, expected), re.findall(UUID, actual), strict=False)
        has_new_ids = all(wanted == id for wanted, id in id_pairs if wanted not in policy_rules(old))
        is_reduced = any(text.split() == actual.split() for _, text in reductions(expected))
        return is_restricting(old), (old_words == new_words and has_new_ids) or is_reduced

    async def _locked_aliases(self) -> list[str]:
        """Return the names that are locked out of the mount on the old server."""
        response = await self._servers.old.read("sys/locked-users") or {}
        mounts = (mount for each in response.get("by_namespace") or () for mount in each["mount_accessors"] or ())
        return [name for mount in mounts if _is_on(mount, self._accessor) for name in mount["alias_identifiers"] or ()]


def _with_ancestors(namespace: str) -> list[str]:
    """Return the path of a namespace, after those of the namespaces above it."""
    names = [name for name in namespace.split("/") if name]
    return ["".join(f"{name}/" for name in names[:depth]) for depth in range(len(names) + 1)]


def _covers(rule: Data, auth_type: str, accessor: str) -> bool:
    return auth_type in (rule.get("auth_method_types") or ()) or accessor in (rule.get("auth_method_accessors") or ())


def _is_on(data: Data, accessor: str) -> bool:
    return data.get("mount_accessor") == accessor


def _has_factor(users: Mapping[str, Any] | None, id: str) -> bool:
    return bool(users and users.get(id, {}).get("enabled"))


def _needs_factor(users: Mapping[str, Any] | None, id: str) -> bool:
    """Return whether the password of a user is not enough to log in or to set up a factor.

    On a server without a status, no enforcement depends on whether the user has a key.
    """
    return users is None or _has_factor(users, id)

"""Policy mappings (``users/NAME`` and ``groups/NAME``) for auth methods whose users live on an external server."""

import unicodedata
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import field
from typing import Annotated, Any

import orjson

from ..common.errors import existing
from ..framework import Engine, Field, Params, Request, delete, list_, read, update
from ..framework.listing import list_recursive, recursive_list_response
from ..framework.params import PageParams
from ..framework.storage import ReadView
from ..framework.wire import ANY_CASE

_MAX_NAME_LENGTH, _MAX_PASSWORD_LENGTH = 255, 1024
_IGNORED_CHARACTERS = frozenset("\u034f\u1806\u180b\u180c\u180d\ufffc") | frozenset(map(chr, range(0xFE00, 0xFE10)))
"""Characters that LDAP directories ignore in names (RFC 4518 section 2.2), in addition to control characters."""


def normalize_username(username: str) -> str:
    """Return the canonical form of a username (NFKC, with whitespace collapsed), which is stored and sent upstream.

    Many servers also accept variants such as full-width letters. Without normalization, each variant would create a new
    entity, to which nothing configured for the original entity applies.
    """
    if len(username) > _MAX_NAME_LENGTH:  # ``is_safe_to_forward`` rejects it anyway, and normalizing could be slow.
        return username
    return " ".join(unicodedata.normalize("NFKC", username).split())


def is_safe_to_forward(username: str, password: str) -> bool:
    """Return whether a username and password may be sent to an external server for verification.

    Rejects empty or overlong values, names with control characters or others that the server may ignore, and lone
    surrogates, which JSON allows but UTF-8 cannot encode.
    """
    return (
        0 < len(username) <= _MAX_NAME_LENGTH
        and not any(unicodedata.category(char)[0] == "C" or char in _IGNORED_CHARACTERS for char in username)
        and 0 < len(password) <= _MAX_PASSWORD_LENGTH
        and not any("\ud800" <= char <= "\udfff" for char in password)
    )


def encode_member(policies: Iterable[str], **extra_fields: Any) -> bytes:
    """Serialize the policies and any extra fields of a user or group for storage."""
    return orjson.dumps({"policies": sorted({policy.lower() for policy in policies})} | extra_fields)


class Name(Params):
    # hvac repeats the name of a user in the body, as username.
    name: Annotated[str, Field("Name of the user or group.", ANY_CASE, aliases=("username",))]


class PolicyParams(Name):
    policies: Annotated[list[str], Field("Policies of the tokens.", names_policy="acl")] = field(default_factory=list)


class UserParams(PolicyParams):
    groups: Annotated[
        list[str], Field("Groups of the user, in addition to those from the external service.", response_type="any")
    ] = field(default_factory=list)


class Users(Engine):
    """Endpoints to list, read and delete users. Subclasses add the one that writes a user."""

    async def name_normalizer(self, storage: ReadView) -> Callable[[str], str]:
        """Return the function that converts a name to the one under which it is stored."""
        return str.lower

    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return (internal.get("username", ""),)

    @list_("users")
    async def list_users(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the users that have a policy mapping."""
        return await recursive_list_response(req, "user/", p)

    @read("users/{name:some}")
    async def read_user(self, req: Request, p: Name) -> dict[str, Any]:
        """Read the policy mapping of a user."""
        return await self._require_member(req, "user", p)

    @delete("users/{name:some}", loses="nothing")
    async def delete_user(self, req: Request, p: Name) -> None:
        """Delete the policy mapping of a user. The user can still log in."""
        req.storage.delete(f"user/{(await self.name_normalizer(req.storage))(p.name)}")

    async def get_member(self, storage: ReadView, kind: str, name: str) -> dict[str, Any] | None:
        """Return the stored mapping of a user or group (``kind`` is ``user`` or ``group``), or None."""
        raw = await storage.get(f"{kind}/{(await self.name_normalizer(storage))(name)}")
        mapping: dict[str, Any] | None = None if raw is None else orjson.loads(raw)
        return mapping

    async def store_member(self, req: Request, kind: str, p: PolicyParams, **extra_fields: Any) -> None:
        """Store the policies and any extra fields of a user or group under its normalized name."""
        name = (await self.name_normalizer(req.storage))(p.name)
        req.storage.put(f"{kind}/{name}", encode_member(p.policies, **extra_fields))

    async def _require_member(self, req: Request, kind: str, p: Name) -> dict[str, Any]:
        """Return the stored mapping of a user or group. Raises NotFound if there is none."""
        return existing(await self.get_member(req.storage, kind, p.name))


class Members(Users):
    """Endpoints for user and group mappings."""

    @update("users/{name:some}")
    async def write_user(self, req: Request, p: UserParams) -> None:
        """Set the policies and groups of a user. The user need not exist yet."""
        # Group names keep their case, because Terraform compares them.
        await self.store_member(req, "user", p, groups=sorted(set(p.groups)))

    @list_("groups")
    async def list_groups(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the groups that have policies."""
        return await recursive_list_response(req, "group/", p)

    @read("groups/{name:some}")
    async def read_group(self, req: Request, p: Name) -> dict[str, Any]:
        """Read the policies of a group."""
        return await self._require_member(req, "group", p)

    @update("groups/{name:some}")
    async def write_group(self, req: Request, p: PolicyParams) -> None:
        """Set the policies of a group."""
        await self.store_member(req, "group", p)

    @delete("groups/{name:some}", loses="nothing")
    async def delete_group(self, req: Request, p: Name) -> None:
        """Delete the policies of a group."""
        req.storage.delete(f"group/{(await self.name_normalizer(req.storage))(p.name)}")

    async def resolve_policies_and_groups(
        self, storage: ReadView, username: str, groups: Iterable[str]
    ) -> tuple[list[str], list[str]]:
        """Return a user's policies and group names, combining the external server's ``groups`` with the local
        mappings.
        """
        normalize = await self.name_normalizer(storage)
        user = await self.get_member(storage, "user", username) or {"policies": [], "groups": []}
        names = sorted({normalize(group) for group in (*groups, *user["groups"])})
        policies = set(user["policies"])
        for name in names:
            policies.update((await self.get_member(storage, "group", name) or {"policies": ()})["policies"])
        return sorted(policies), names

    async def mapped_policies(self, storage: ReadView, username: str, issued: Collection[str]) -> list[str]:
        """Return a user's policies without calling the external server, which knows the user's groups.

        A policy that was ``issued`` earlier counts as long as any group has it.
        """
        policies, _ = await self.resolve_policies_and_groups(storage, username, ())
        for key in await list_recursive(storage, "group/"):
            if (raw := await storage.get(key)) is not None:
                policies += [name for name in orjson.loads(raw)["policies"] if name in issued]
        return policies

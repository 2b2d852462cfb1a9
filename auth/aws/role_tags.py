"""Role tags: signed EC2 tags that restrict what a role grants to an instance (``role/NAME/tag``,
``roletag-denylist``).
"""

import hashlib
import hmac
import secrets
from base64 import b64encode
from dataclasses import field
from typing import Annotated, Any

import orjson

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Params, Request, Response, delete, list_, read, update
from ...framework.formats.base64text import decode_text
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import ReadView
from ...framework.wire import SECONDS
from ..roles import RoleName
from .instances import Instance
from .roles import Role, Roles
from .tidy import DENY_LIST_PREFIX, AccessLists, format_list_entry

_VERSION = "v1"
_MAX_TAG_LENGTH = 255  # EC2's limit for a tag value, in characters.


class TagParams(RoleName):
    policies: Annotated[
        list[str], Field("Policies for the instance: a subset of the role's policies. Defaults to all of them.")
    ] = field(default_factory=list)
    max_ttl: Annotated[int, Field("Maximum TTL of the instance's tokens.", SECONDS)] = 0
    instance_id: Annotated[str, Field("The only instance that can use the tag.")] = ""
    allow_instance_migration: Annotated[
        bool, Field("Accepted for older clients and ignored. The role's setting applies.")
    ] = False
    disallow_reauthentication: Annotated[bool, Field("Allow the instance to log in only once.")] = False


class DeniedTag(Params):
    role_tag: Annotated[str, Field("Value of the tag, which can be encoded in base64.")]


@record_class(frozen=True, slots=True)
class RoleTag:
    """A verified role tag. ``policies`` is None if the tag does not restrict the role's policies."""

    instance_id: str = ""
    policies: tuple[str, ...] | None = None
    max_ttl: int = 0
    disallow_reauthentication: bool = False


class RoleTags(Roles, AccessLists):
    @update("role/{name}/tag")
    async def create_tag(self, req: Request, p: TagParams) -> Response:
        """Create a role tag (key and value) to attach to instances that use the role."""
        role = await self.get_role(req.storage, p.name)
        if role is None:
            raise InvalidRequest(f"entry not found for role {p.name}")
        if not role.role_tag:
            raise InvalidRequest("tag creation is not enabled for this role")
        if p.allow_instance_migration and p.disallow_reauthentication:
            raise InvalidRequest("cannot set both disallow_reauthentication and allow_instance_migration")
        parts = [_VERSION, b64encode(secrets.token_bytes(8)).decode(), f"r={p.name}"]
        parts += [f"d={str(p.disallow_reauthentication).lower()}", f"m={str(p.allow_instance_migration).lower()}"]
        warnings = []
        if "policies" in p.given:
            policies = sorted({policy.lower() for policy in p.policies}) or ["default"]
            if not _has_policies(role, policies):
                warnings.append("The role does not have all these policies, so logins with this tag will fail.")
            if any(":" in policy for policy in policies):
                raise InvalidRequest("policy names in a role tag cannot contain a colon")
            parts.append(f"p={','.join(policies)}")
        if p.instance_id:
            parts.append(f"i={p.instance_id.lower()}")
        if p.max_ttl:
            parts.append(f"t={p.max_ttl}")
        text = ":".join(parts)
        value = f"{text}:{_sign_tag(role, text)}"
        if len(value) > _MAX_TAG_LENGTH:
            raise InvalidRequest(f"role tag 'value' exceeding the limit of {_MAX_TAG_LENGTH} characters")
        return Response(data={"tag_key": role.role_tag, "tag_value": value}, warnings=warnings)

    async def verify_role_tag(self, storage: ReadView, name: str, role: Role, instance: Instance) -> RoleTag:
        """Verify and return an instance's tag for the role ``name``. Raises InvalidRequest if it is missing or
        invalid.
        """
        value = instance.tags.get(role.role_tag, "")
        if not value:
            raise InvalidRequest(f'missing tag with key "{role.role_tag}" on the instance')
        text, _, signature = value.rpartition(":")
        if not hmac.compare_digest(signature.encode(), _sign_tag(role, text).encode()):
            raise InvalidRequest("role tag signature verification failed")
        items = dict(part.split("=", 1) for part in text.split(":")[2:])
        if items["r"] != name:
            raise InvalidRequest("role on the tag is not matching the role supplied")
        if items.get("i", instance.id) != instance.id:
            raise InvalidRequest("role tag is being used by an unauthorized instance")
        if await storage.get(_deny_list_key(value)) is not None:
            raise InvalidRequest("role tag is deny listed")
        policies = tuple(items["p"].split(",")) if "p" in items else None
        if policies and not _has_policies(role, policies):
            raise InvalidRequest("policies on the role tag must be subset of policies on the role")
        return RoleTag(items.get("i", ""), policies, int(items.get("t", 0)), items["d"] == "true")

    @list_("roletag-denylist", "roletag-blacklist")
    async def list_denied(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the role tags on the deny list."""
        after = _deny_list_key(p.after).removeprefix(DENY_LIST_PREFIX) if p.after else ""
        names = (await list_response(req, DENY_LIST_PREFIX, PageParams(after=after, limit=p.limit)))["keys"]
        return {
            "keys": [
                orjson.loads(await req.storage.get(DENY_LIST_PREFIX + name) or b"{}").get("role_tag") for name in names
            ]
        }

    @read("roletag-denylist/{role_tag:some}", "roletag-blacklist/{role_tag:some}")
    async def read_denied(self, req: Request, p: DeniedTag) -> dict[str, Any]:
        """Read when a role tag was added to the deny list, and when its entry expires."""
        entry = format_list_entry(await req.storage.get(_deny_list_key(decode_text(p.role_tag))))
        return {name: entry[name] for name in ("creation_time", "expiration_time")}

    @update("roletag-denylist/{role_tag:some}", "roletag-blacklist/{role_tag:some}")
    async def deny_tag(self, req: Request, p: DeniedTag) -> None:
        """Add a role tag to the deny list. Existing tokens remain valid."""
        tag = decode_text(p.role_tag)
        text, _, signature = tag.rpartition(":")
        name = next((part[2:] for part in text.split(":") if part.startswith("r=")), "")
        role = await self.get_role(req.storage, name) if name else None
        if role is None or not hmac.compare_digest(signature.encode(), _sign_tag(role, text).encode()):
            raise InvalidRequest("invalid role tag: its role does not exist, or its signature does not match")
        now, system = self.clock.time(), self.context.system
        max_ttl = max(role.settings.token_max_ttl, system.max_ttl() if system else 0)
        req.storage.put(*deny_list_entry(tag, now, now + max_ttl))

    @delete("roletag-denylist/{role_tag:some}", "roletag-blacklist/{role_tag:some}")
    async def allow_tag(self, req: Request, p: DeniedTag) -> None:
        """Remove a role tag from the deny list."""
        req.storage.delete(_deny_list_key(decode_text(p.role_tag)))


def deny_list_entry(tag: str, created: float, expires_at: float) -> tuple[str, bytes]:
    """Return the storage key and value of the ``roletag-denylist`` entry for a tag."""
    return _deny_list_key(tag), orjson.dumps({"role_tag": tag, "creation_time": created, "expiration_time": expires_at})


def _deny_list_key(tag: str) -> str:
    return DENY_LIST_PREFIX + hashlib.sha256(tag.encode()).hexdigest()


def _sign_tag(role: Role, text: str) -> str:
    """Return the base64 HMAC-SHA-256 of a tag's text under the role's key."""
    return b64encode(hmac.digest(role.tag_key.encode(), text.encode(), "sha256")).decode()


def _has_policies(role: Role, policies: list[str] | tuple[str, ...]) -> bool:
    """Return whether tokens of the role have all these policies."""
    role_policies = {policy.lower() for policy in role.settings.token_policies}
    if not role.settings.token_no_default_policy:
        role_policies.add("default")
    return set(policies) <= role_policies

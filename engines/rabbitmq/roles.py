"""Roles, which define the permissions of new users: ``roles``."""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Request, update
from ...framework.settings import Settings
from ...framework.wire import COMMA_TEXT, OBJECT
from ..stored_roles import RoleName, RoleRoutes

_PERMISSIONS = ("configure", "write", "read")
_TOPIC_PERMISSIONS = ("write", "read")


def _parse_map(raw: Any) -> dict[str, Any]:
    """Parse a map or its JSON text. An empty string is an empty map."""
    parsed: dict[str, Any] = {} if raw == "" else OBJECT.parse(raw)
    return parsed


def _json_text_problem(raw: Any) -> str:
    return "must be JSON text, and not an object" if isinstance(raw, dict | list) else ""


_MAP = replace(OBJECT, parse=_parse_map)


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored role."""

    tags: Annotated[
        str, Field("Comma-separated tags for the management UI, such as management or monitoring.", COMMA_TEXT)
    ] = ""
    vhosts: Annotated[
        Mapping[str, Any],
        Field(
            'Permissions for each virtual host: {"/": {"write": ".*", "read": ".*"}}.',
            _MAP,
            vault_check=_json_text_problem,
        ),
    ] = field(default_factory=dict)
    vhost_topics: Annotated[
        Mapping[str, Any],
        Field(
            'Topic permissions for each exchange: {"/": {"amq.topic": {"write": ".*", "read": ".*"}}}.',
            _MAP,
            vault_check=_json_text_problem,
        ),
    ] = field(default_factory=dict)


class RoleParams(RoleName, fields_of=Role):
    pass


class RabbitmqRoles(RoleRoutes[Role]):
    role_record = Role
    event_family = "rabbitmq"

    @update("roles/{name:account}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or replace a role. Permissions are regular expressions that match the names of queues and
        exchanges.
        """
        role = Role.given(p)
        # Terraform sends the string "{}" for a role without permissions.
        if not role.tags and not req.data.get("vhosts"):
            raise InvalidRequest("both tags and vhosts not specified")
        self.store_role(req, p.name, build_role(role.tags, role.vhosts, role.vhost_topics))


def build_role(tags: str, vhosts: Mapping[str, Any], vhost_topics: Mapping[str, Any]) -> Role:
    """Return a role with normalized permissions. Raises InvalidRequest if they are malformed.

    An omitted permission becomes an empty pattern, which grants nothing.
    """
    topics = {
        vhost: {
            exchange: _normalize_permissions(permissions, _TOPIC_PERMISSIONS)
            for exchange, permissions in _require_mapping(exchanges).items()
        }
        for vhost, exchanges in vhost_topics.items()
    }
    return Role(
        tags,
        {vhost: _normalize_permissions(permissions, _PERMISSIONS) for vhost, permissions in vhosts.items()},
        topics,
    )


def _normalize_permissions(raw: Any, names: tuple[str, ...]) -> dict[str, str]:
    """Return the pattern for each permission in ``names``, matching keys case-insensitively and defaulting to "".

    Raises InvalidRequest unless ``raw`` is a map of strings.
    """
    patterns = {name.lower(): "" if value is None else value for name, value in _require_mapping(raw).items()}
    permissions = {name: patterns.get(name, "") for name in names}
    if not all(isinstance(value, str) for value in permissions.values()):
        raise InvalidRequest(f"{', '.join(names)} must be regular expressions, such as '.*'")
    return permissions


def _require_mapping(value: Any) -> Mapping[str, Any]:
    """Return ``value`` if it is a mapping, and raise InvalidRequest otherwise."""
    if not isinstance(value, Mapping):
        raise InvalidRequest(f"expected a map of permissions, such as {{'read': '.*'}}, got {str(value)[:64]!r}")
    return value

"""The fields that an engine returns in another form than it accepts, or resets if a write omits them."""

import json
from collections.abc import Callable, Mapping
from typing import Any, Final

from .api import ApiError
from .compare import is_equivalent
from .entry import Data

Fields = Mapping[str, Any]


def request_for(generic_path: str, fields: Fields) -> Data:
    """Return the request body that writes ``fields``.

    ``generic_path`` is the object's path with the mount's type as the mount point, such as ``rabbitmq/roles/shop`` or
    ``auth/radius/config``.
    """
    return (_lookup_path(_REQUEST_CONVERTERS, generic_path) or dict)(fields)


def as_written(generic_path: str, actual: Data) -> Data:
    """Convert a read response to the field names and units of a write. See ``request_for`` for ``generic_path``."""
    return (_lookup_path(_RESPONSE_CONVERTERS, generic_path) or dict)(actual)


def preserved_fields(generic_path: str, fields: Fields, actual: Data | None) -> Data:
    """Return the current values that must be sent with ``fields`` because a write replaces the whole object.

    Raises ApiError if the write would remove a secret that the server does not return and no file declares.
    """
    read_only = _lookup_path(_REPLACED_ON_WRITE, generic_path)
    if actual is None or read_only is None:
        return {}
    for name in read_only:
        secret_field = name.removesuffix("_set")  # the server returns only whether the secret is set
        if secret_field != name and actual.get(name) and secret_field not in fields:
            raise ApiError(
                f"this write would remove the object's {secret_field}, which is not declared: add it to "
                "the configuration files",
                400,
            )
    invalidated = {
        other for name, others in _DEPENDENT_FIELDS.items() for other in others
        if fields.get(name) and not is_equivalent(fields[name], actual.get(name))
    }  # fmt: skip
    return {
        name: value for name, value in actual.items() if value is not None and name not in {*read_only, *invalidated}
    }


def password_account_field(generic_path: str) -> str | None:
    """Return the field that names the account, or None unless the object's password can change outside the files."""
    return _lookup_path(_PASSWORD_ACCOUNT_FIELDS, generic_path)


def _lookup_path[T](table: Mapping[str, T], generic_path: str) -> T | None:
    """Return the table's value for ``generic_path``, whose last segment may be an object name, or None."""
    return table.get(generic_path, table.get(f"{generic_path.rpartition('/')[0]}/{{}}"))


def _drop_if_empty(*names: str) -> Callable[[Fields], Data]:
    return lambda fields: {name: value for name, value in fields.items() if value or name not in names}


def _convert_fields(convert: Callable[[Any], Any], *names: str) -> Callable[[Fields], Data]:
    return lambda fields: {name: convert(value) if name in names else value for name, value in fields.items()}


def _format_labels(value: Any) -> Any:
    """Convert a mapping of labels to a list of ``name:value`` strings."""
    return [f"{name}:{label}" for name, label in value.items()] if isinstance(value, Mapping) else value


def _join_with_commas(value: Any) -> Any:
    return value if isinstance(value, str) else ",".join(value or ())


def _alias_rotation_statements(actual: Fields) -> Data:
    """Add a database's root rotation statements under the name with which they are written."""
    return {**actual, "root_rotation_statements": actual.get("root_credentials_rotate_statements")}


def _to_json_string(value: Any) -> Any:
    """Encode a value as JSON unless it is already a string. An empty value becomes an empty string."""
    return value if isinstance(value, str) else json.dumps(value) if value else ""


_REQUEST_CONVERTERS: Final[dict[str, Callable[[Fields], Data]]] = {
    "azure/config": _drop_if_empty("environment"),
    "pki/config/cluster": _drop_if_empty("aia_path", "path"),
    "rabbitmq/roles/{}": _convert_fields(_to_json_string, "vhosts", "vhost_topics"),
    "auth/gcp/role/{}": _convert_fields(_format_labels, "bound_labels"),
    "auth/radius/config": _convert_fields(_join_with_commas, "unregistered_user_policies"),
}
"""Converters for request bodies, by generic path. ``{}`` stands for an object name."""
_RESPONSE_CONVERTERS: Final[dict[str, Callable[[Fields], Data]]] = {
    "auth/azure/config": _convert_fields(lambda nanoseconds: nanoseconds // 10**9, "max_retry_delay", "retry_delay"),
    "database/config/{}": _alias_rotation_statements,
}
_PASSWORD_ACCOUNT_FIELDS: Final = {
    "auth/aws/config/client": "access_key",
    "auth/ldap/config": "binddn",
    "auth/userpass/users/{}": "",
    "aws/config/root": "access_key",
    "azure/config": "client_id",
    "database/config/{}": "username",
    "gcp/config": "",
    "ldap/config": "binddn",
}
"""Objects whose password can change outside the files, with the field that names the account. They keep their password
if a write omits it.
"""
_REPLACED_ON_WRITE: Final[dict[str, tuple[str, ...]]] = {
    "auth/jwt/config": ("status",),
    "auth/kubernetes/config": ("token_reviewer_jwt_set",),
    "consul/config/access": (),
    "consul/roles/{}": ("lease", "policies", "policy", "token_type"),
    "identity/mfa/method/{}": ("id", "name", "namespace_id", "namespace_path", "type"),
    "nomad/config/access": (),
    "pki/roles/{}": ("backend",),
    "ssh/roles/{}": (),
    "system/config/cors": ("enabled",),
    "system/quotas/config": (),
    "system/quotas/lease-count/{}": ("counter", "name", "type"),
    "system/quotas/rate-limit/{}": ("name", "type"),
}
"""Objects that a write replaces entirely, so that omitted fields, such as a role's limits, would be reset. The values
are the fields that the server returns but does not accept.
"""
_JWT_KEY_SOURCES: Final = ("jwks_pairs", "jwks_url", "jwt_validation_pubkeys", "oidc_discovery_url")
_DEPENDENT_FIELDS: Final = {
    "key_type": ("key_bits", "signature_bits"),
    "lease": ("ttl",),
    "policies": ("consul_policies",),
    "ttl": ("expiration",),
    **{name: tuple(other for other in _JWT_KEY_SOURCES if other != name) for name in _JWT_KEY_SOURCES},
}
"""For each field, the other fields whose old values must not be sent again if it changes."""

"""Formats Vault's response envelope (a "secret") as table rows, as a single field, or for JSON output."""

from __future__ import annotations

import re
from typing import Any

from ..common import durations
from . import values

Secret = dict[str, Any]
Row = tuple[str, str]

_DURATION_KEY = re.compile(r"(.*_)?(period|ttl|duration)|lease_max|ttl_max")
_AUTH_KEYS = ("client_token", "accessor", "policies", "token_policies", "identity_policies", "metadata",
              "orphan", "entity_id", "lease_duration", "renewable", "mfa_requirement")  # fmt: skip
_AUTH_DEFAULTS: dict[str, Any] = {"client_token": "", "accessor": "", "orphan": False, "entity_id": "",
                               "lease_duration": 0, "renewable": False}  # fmt: skip
_WRAP_KEYS = ("token", "accessor", "ttl", "creation_time", "creation_path", "wrapped_accessor")


def structured_output(secret: Secret) -> dict[str, Any]:
    """Return the response for JSON or YAML output, with only the keys that the Vault CLI prints, in its order."""
    output: dict[str, Any] = {
        "request_id": secret.get("request_id") or "",
        "lease_id": secret.get("lease_id") or "",
        "lease_duration": secret.get("lease_duration") or 0,
        "renewable": bool(secret.get("renewable")),
        "data": values.sort_keys(secret.get("data")),
        "warnings": secret.get("warnings"),
    }
    if auth := secret.get("auth"):
        output["auth"] = {key: values.sort_keys(auth.get(key, _AUTH_DEFAULTS.get(key))) for key in _AUTH_KEYS}
    if wrap := secret.get("wrap_info"):
        output["wrap_info"] = {key: wrap.get(key, 0 if key == "ttl" else "") for key in _WRAP_KEYS}
    if kind := secret.get("mount_type"):
        output["mount_type"] = kind
    return output


def secret_rows(secret: Secret) -> list[Row]:
    """Return the rows of the Key/Value table for a response: its lease, auth, wrapping information and data."""
    lease = secret.get("lease_duration") or 0
    table: list[Row] = []
    if secret.get("lease_id"):
        table += [("lease_id", secret["lease_id"]), ("lease_duration", durations.format_compact(lease)),
                  ("lease_renewable", values.to_text(bool(secret.get("renewable"))))]  # fmt: skip
    elif lease:
        table.append(("refresh_interval", durations.format_compact(lease)))
    if auth := secret.get("auth"):
        table += _mfa_rows(auth["mfa_requirement"]) if auth.get("mfa_requirement") else _auth_rows(auth)
    if wrap := secret.get("wrap_info"):
        table += [
            ("wrapping_token:", wrap.get("token", "")),
            ("wrapping_accessor:", wrap.get("accessor", "")),
            ("wrapping_token_ttl:", durations.format_compact(wrap.get("ttl") or 0)),
            ("wrapping_token_creation_time:", _format_go_time(wrap.get("creation_time", ""))),
            ("wrapping_token_creation_path:", wrap.get("creation_path", "")),
        ]
        if wrap.get("wrapped_accessor"):
            table.append(("wrapped_accessor:", wrap["wrapped_accessor"]))
    return table + data_rows(secret.get("data") or {})


def data_rows(data: dict[str, Any]) -> list[Row]:
    """Return sorted Key/Value rows for a map. Integers with names such as ``ttl`` are formatted as durations."""
    return [(key, _format_cell(key, data[key])) for key in sorted(data)]


def get_field(secret: Secret, name: str) -> Any:
    """Return the value for ``-field=name``, or None if the response has no such field."""
    auth, wrap = secret.get("auth"), secret.get("wrap_info")
    data = secret.get("data")
    if auth:
        special = {"token": "client_token", "token_accessor": "accessor", "token_duration": "lease_duration",
                   "token_renewable": "renewable", "token_policies": "token_policies",
                   "identity_policies": "identity_policies", "policies": "policies"}  # fmt: skip
        if name in special:
            return auth.get(special[name])
    if wrap:
        if name.startswith("wrapping_"):
            key = {"wrapping_token_creation_time": "creation_time", "wrapping_token_creation_path": "creation_path",
                   "wrapping_token_ttl": "ttl", "wrapping_accessor": "accessor", "wrapping_token": "token"}  # fmt: skip
            return wrap.get(key.get(name, ""))
        if name == "wrapped_accessor":
            return wrap.get(name)
    if name == "data":  # for KV version 2, the secret without its metadata
        return data["data"] if isinstance(data, dict) and "data" in data else data
    top = {"lease_duration": "lease_duration", "refresh_interval": "lease_duration", "lease_id": "lease_id",
           "lease_renewable": "renewable", "request_id": "request_id"}  # fmt: skip
    if isinstance(data, dict) and data.get(name) is not None and name not in top:
        return data[name]
    return secret.get(top[name]) if name in top else None


def _auth_rows(auth: dict[str, Any]) -> list[Row]:
    """Return the key-value table rows for a response's ``auth`` block: the token, its accessor, TTL, policies and
    metadata.
    """
    duration = auth.get("lease_duration") or 0
    table = [
        ("token", auth.get("client_token") or ""),
        ("token_accessor", auth.get("accessor") or ""),
        ("token_duration", durations.format_compact(duration) if duration else "∞"),
        ("token_renewable", values.to_text(bool(auth.get("renewable")))),
        ("token_policies", values.quote_list(auth.get("token_policies"))),
        ("identity_policies", values.quote_list(auth.get("identity_policies"))),
        ("policies", values.quote_list(auth.get("policies"))),
    ]
    metadata = auth.get("metadata") or {}
    return table + [(f"token_meta_{key}", values.to_text(metadata[key])) for key in sorted(metadata)]


def _mfa_rows(requirement: dict[str, Any]) -> list[Row]:
    """Return the key-value table rows for a login's MFA requirement: the request ID and the methods of each
    constraint.
    """
    table = [("mfa_request_id", requirement.get("mfa_request_id", ""))]
    for name, constraint in sorted((requirement.get("mfa_constraints") or {}).items()):
        for method in constraint.get("any") or ():
            prefix = f"mfa_constraint_{name}_{method.get('type', '')}"
            table += [
                (f"{prefix}_id", method.get("id", "")),
                (f"{prefix}_uses_passcode", values.to_text(bool(method.get("uses_passcode")))),
                (f"{prefix}_name", method.get("name", "")),
            ]
    return table


def _format_cell(key: str, value: Any) -> str:
    """Format a value for a table, as a duration if it is an integer whose key names one."""
    if isinstance(value, int) and not isinstance(value, bool) and _DURATION_KEY.fullmatch(key):
        return durations.format_compact(value)
    return values.to_text(value)


def _format_go_time(text: str) -> str:
    """Format an RFC 3339 time as Go prints a ``time.Time``."""
    match = re.fullmatch(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d(?:\.\d+)?)(Z|[+-]\d\d:\d\d)", text)
    if not match:
        return text
    day, clock, zone = match.groups()
    offset = zone.replace(":", "")
    return f"{day} {clock} " + ("+0000 UTC" if zone == "Z" else f"{offset} {offset}")

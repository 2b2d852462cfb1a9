"""Rejects a request whose unknown field is a misspelled restriction. Other unknown fields only cause a warning."""

import re
from collections.abc import Mapping
from itertools import islice
from typing import Any

from ..common.errors import InvalidRequest
from .params import Params, Spec
from .wire import LIMITS

_SIMILARITY_CUTOFF = 0.85
_MAX_COMPARED_FIELDS, _MAX_NAME_LENGTH = 32, 64  # A comparison is slow, and a body can have many long names.
_RESTRICTING_PATTERN = re.compile(r"(bound|disallowed|excluded|permitted)_.+|(.+_)?(ttl|num_uses|no_default_policy)")
_RESTRICTING_NAMES = frozenset({
    # auth methods and tokens
    "allowed_entity_aliases", "allowed_policies", "allowed_policies_glob", "deny_identity_tokens",
    "disallow_reauthentication", "allow_gce_inference", "max_age", "max_jwt_exp", "ocsp_enabled",
    "ocsp_this_update_max_age", "renewable", "userfilter", "groupfilter", "starttls", "token_period",
    "token_strictly_bind_ip", "ocsp_query_all_servers", "ocsp_servers_override", "iam_server_id_header_value",
    "role_tag", "organization_id", "clock_skew_leeway", "expiration_leeway", "not_before_leeway", "audience",
    "disable_iss_validation", "pem_keys",
    # PKI and SSH
    "allow_ip_sans", "allow_localhost", "allow_wildcard_certificates", "allowed_critical_options", "allowed_issuers",
    "allowed_user_key_lengths", "client_flag", "default_critical_options", "default_directory_policy", "eab_policy",
    "exclude_cidr_list", "max_path_length", "not_after", "not_after_bound", "not_before", "not_before_bound",
    "not_before_duration", "server_flag", "cn_validations", "key_bits",
    # other engines, and the server
    "permissions_boundary_arn", "lease_max", "disable_upsert", "min_decryption_version", "min_encryption_version",
    "cas_required", "disabled", "expiration",
})  # fmt: skip
_GRANTING_NAMES = frozenset({"bound_claims_type", "refresh_token_ttl"})  # although they match the pattern


def _is_restriction(spec: Spec) -> bool:
    """Return whether the field allows more by default than with another value.

    A field that grants something, such as ``allowed_domains``, is none, because ignoring it only denies more.
    """
    if spec.key == "allowed_roles":  # A database connection allows none by default, and ACME all.
        return bool(_default(spec))
    if spec.key in _GRANTING_NAMES:
        return False
    if spec.field.wrong_names:
        return True
    return spec.wire is LIMITS or spec.key in _RESTRICTING_NAMES or bool(_RESTRICTING_PATTERN.fullmatch(spec.key))


def reject_misspelled_restrictions(params: Params, body: Mapping[str, Any]) -> None:
    """Raise InvalidRequest if an unknown field of ``body`` has a value for a restriction that ``params`` lacks."""
    if params.open:
        return
    specs = {_simplify(key): spec for spec in params.specs.values() for key in (*spec.keys, *spec.field.wrong_names)}
    if not any(map(_is_restriction, specs.values())):
        return
    known = {key for spec in params.specs.values() for key in spec.keys}
    unknown = (key for key, raw in body.items() if key not in known and raw not in (None, "", [], {}))
    for key in islice(unknown, _MAX_COMPARED_FIELDS):
        spec = _intended_field(_simplify(key[:_MAX_NAME_LENGTH]), specs)
        # A typed client sends every field, so the right name with an empty value restricts no more than its absence.
        is_unset = spec and _is_restriction(spec) and _is_default(spec, getattr(params, spec.name))
        if spec and is_unset and not _parses_to_default(spec, body[key]):
            raise InvalidRequest(
                f'unknown field "{key[:_MAX_NAME_LENGTH]}": did you mean "{spec.key}"? Correct or remove it, '
                "because ignoring a restriction would allow more than you intend"
            )


def _intended_field(name: str, specs: Mapping[str, Spec]) -> Spec | None:
    """Return the field that a simplified name misspells, or abbreviates as in ``bound_sub``."""
    from difflib import get_close_matches  # Few requests need it.

    # Only the closest name counts: allow_uri_sans means allowed_uri_sans, although it resembles allow_ip_sans too.
    matches = get_close_matches(name, specs, 1, _SIMILARITY_CUTOFF)
    if not matches and name.startswith("bound"):
        matches = [known for known in specs if known.startswith(name)]
    return specs[matches[0]] if matches else None


def _simplify(name: str) -> str:
    """Remove the differences between snake_case, kebab-case and camelCase."""
    return re.sub(r"[\W_]", "", name).lower()


def _default(spec: Spec) -> Any:
    return spec.factory() if spec.factory else spec.default


def _is_default(spec: Spec, value: Any) -> bool:
    default = _default(spec)
    return value == default or not (value or default)


def _parses_to_default(spec: Spec, raw: Any) -> bool:
    try:
        return _is_default(spec, spec.parse(spec.key, raw))
    except InvalidRequest:
        return False

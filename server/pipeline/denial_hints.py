"""Builds the hints that accompany a "permission denied" error.

Only callers who may read their own ACL (``sys/internal/ui/resultant-acl``) are told which rule is missing, and they
learn nothing that they could not read there. A hint never depends on what exists, so it does not reveal mounts or their
types.
"""

import json
import re
from typing import Final

from ...framework.routes import Route
from ..access.namespaces.routing import Routing
from ..access.policy import ACL, Decision
from ..access.tokens.tokens import TokenEntry

_RESULTANT_ACL_PATH: Final = "sys/internal/ui/resultant-acl"
_CAPABILITIES: Final = {"create": '"create", "update"', "update": '"create", "update"'}
"""A write needs one of the two, depending on whether the secret exists. A denial must not reveal which."""
_KV2_PATH_SEGMENT: Final = re.compile(r"(?<=/)(?:meta)?data/")
"""Matches the segment that KV v2 API paths have between the mount and the name of the secret."""


def denial_hint(routing: Routing, token: TokenEntry, acl: ACL, op: str, path: str, decision: Decision) -> str:
    """Describe the policy rule that the caller lacks, or return an empty string if they may not read their own ACL.

    ``path`` is relative to the token's namespace.
    """
    if not acl.always_allows("read", routing.acl_path(token, _RESULTANT_ACL_PATH)):
        return ""
    capabilities = _CAPABILITIES.get(op, f'"{op}"')
    if decision.path:
        if decision.lacks_capability:
            return f'Your rule for "{decision.path}" does not grant {capabilities.replace(", ", " or ")}.'
        return f'Your rule for "{decision.path}" does not allow this: {decision.reason}.'
    kv1_rule = acl.allow(op, _KV2_PATH_SEGMENT.sub("", path, count=1)).path  # a common mistake: a KV v1 rule
    if kv1_rule:
        return f'Your rule for "{kv1_rule}" does not apply, since the API path of the secret is "{path}".'
    return (
        f"Your policies have no rule for this, such as: path {json.dumps(path)} {{ capabilities = [{capabilities}] }}"
    )


def key_shares_hint(route: Route) -> str:
    """Explain what to do if ``route`` is authorized by key shares, but the configuration also requires a token."""
    return (
        "This server requires a token for this operation, in addition to key shares. If no token is "
        f'available, add "{route.by_shares}" to enable_unauthenticated_access in the server '
        "configuration and send the server SIGHUP. Canceling a lockdown always requires a token."
    )

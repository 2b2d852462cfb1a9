"""What KV grants need from a namespace. See ``Scope``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ...access.requests.request import CoreRequest
from ..scope import AccountScope

if TYPE_CHECKING:
    from ...access.policy.policies import PolicyStore


class GrantScope(AccountScope, Protocol):
    policies: PolicyStore


GrantRequest = CoreRequest[GrantScope]

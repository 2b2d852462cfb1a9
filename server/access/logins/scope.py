"""What logins and the token auth method need from a namespace. See ``Scope``."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal, Protocol

from ..policy.subject import Subject, Subjects
from ..requests.quota_enforcement import QuotaScope
from ..requests.request import CoreRequest

if TYPE_CHECKING:
    from ....framework import View
    from ....framework.metrics import Metrics
    from ...mounts.layout import Namespace
    from ...mounts.mounts import MountEntry
    from ..policy.policies import PolicyStore
    from ..tokens.entry import TokenEntry
    from .lockout import Lockout


class LoginScope(QuotaScope, Protocol):
    """For counting login attempts and issuing tokens."""

    metrics: Metrics

    @property
    def lockout(self) -> Lockout: ...
    @property
    def cluster_name(self) -> str: ...


class Entities(Subjects, Protocol):
    """The entities of a namespace, as far as creating and renewing tokens changes them."""

    async def login(self, txn: View, mount: MountEntry, alias_name: str) -> Subject: ...
    async def refresh_groups(
        self, txn: View, mount: MountEntry, entity_id: str, group_aliases: Iterable[str]
    ) -> None: ...


class TokenScope(LoginScope, Protocol):
    """For managing tokens, which may belong to other namespaces."""

    policies: PolicyStore

    @property
    def identity(self) -> Entities: ...
    async def token_tenant(self, token: TokenEntry) -> TokenScope: ...
    def token_namespace(self, token: TokenEntry) -> Namespace: ...
    def contains_token(self, token: TokenEntry) -> bool: ...
    def storage(self, view: View, point: str) -> View: ...
    def tidy(self, target: Literal["tokens"]) -> bool: ...


LoginRequest = CoreRequest[LoginScope]
TokenRequest = CoreRequest[TokenScope]

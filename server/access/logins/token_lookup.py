"""Finds the token that a request names in its body, within the namespaces that the caller may access."""

from ....common.errors import MultipleErrors, PermissionDenied
from ..namespaces.routing import Routing
from ..requests.privileged import root_view
from ..requests.request import CoreRequest
from ..requests.subrequests import is_allowed_in_namespace
from ..tokens.tokens import TokenEntry, TokenStore


class TokenLookup:
    """Read-only access to whole tokens, for the kernel."""

    def __init__(self, routing: Routing, tokens: TokenStore) -> None:
        self._routing = routing
        self._tokens = tokens

    async def by_accessor(self, req: CoreRequest, accessor: str) -> TokenEntry:
        """Return the valid token with this accessor, if the caller may access it.

        Raises InvalidRequest or PermissionDenied.
        """
        if not accessor:
            raise MultipleErrors("missing accessor")
        entry = self.accessible(req, await self._tokens.by_accessor(root_view(req), accessor))
        if entry is None:
            raise MultipleErrors("invalid accessor")
        return entry

    async def by_value(self, req: CoreRequest, text: str, *, live: bool = True) -> TokenEntry | None:
        """Look up a token by its value, if the caller may access it. With ``live``, return only valid tokens.

        Raises PermissionDenied.
        """
        tokens = self._tokens
        return self.accessible(
            req,
            await (
                tokens.lookup(root_view(req), text)
                if live
                else tokens.for_revocation(root_view(req), tokens.hash(text))
            ),
        )

    async def related(self, req: CoreRequest, text: str) -> TokenEntry | None:
        """Return the valid token with this value, if it belongs to this namespace, an ancestor or a descendant."""
        entry, routing = await self._tokens.lookup(root_view(req), text), self._routing
        return entry if entry is not None and (routing.contains_token(entry) or routing.accepts_token(entry)) else None

    def accessible(self, req: CoreRequest, entry: TokenEntry | None) -> TokenEntry | None:
        """Return ``entry`` if it belongs to the request's namespace or a descendant, otherwise None.

        Raises PermissionDenied if the caller's policies do not allow the same request in the token's namespace.
        """
        if entry is None or not self._routing.contains_token(entry):
            return None
        namespace = self._routing.tree.of_token(entry).path
        if not is_allowed_in_namespace(req, namespace):
            raise PermissionDenied(hint=f"the token belongs to {namespace}, where your policies do not allow this")
        return entry


class RedactedTokenLookup:
    """The lookups for handlers outside the kernel. They omit ``internal``, which may hold a login's password."""

    def __init__(self, routing: Routing, tokens: TokenStore) -> None:
        self._lookup = TokenLookup(routing, tokens)

    async def by_accessor(self, req: CoreRequest, accessor: str) -> TokenEntry:
        return (await self._lookup.by_accessor(req, accessor))._replace(internal={})

    async def related(self, req: CoreRequest, text: str) -> TokenEntry | None:
        entry = await self._lookup.related(req, text)
        return entry and entry._replace(internal={})

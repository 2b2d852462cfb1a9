"""Where a namespace is in the tree, and which mounts it has. Nothing here reads or writes the store."""

from collections.abc import Callable

from ....framework.wire import whole_seconds
from ...config import ServerConfig
from ...mounts.layout import Namespace
from ...mounts.mounts import MountInfo, Router
from ..tokens.entry import TokenEntry
from .tree import NamespaceTree


class RoutingTable:
    """What code outside the kernel gets instead of ``Routing``. Its mounts have no engines and cannot be changed."""

    def __init__(
        self, namespace: Namespace, tree: NamespaceTree, config: Callable[[], ServerConfig], router: Router
    ) -> None:
        self.namespace = namespace
        self.tree = tree
        self._router = router
        self._config = config

    def mounts(self) -> list[MountInfo]:
        return [mount.without_engine() for mount in self._router]

    def mount_of(self, path: str) -> MountInfo | None:
        return None if (match := self._router.match(path)) is None else match[0].without_engine()

    def ttls(self, point: str) -> tuple[int, int]:
        """Return the default and maximum lease TTL of a mount, in seconds."""
        mount = self._router.get(point)
        config = mount.entry.config if mount else None
        maximum = (config.max_lease_ttl if config else 0) or whole_seconds(self._config().max_lease_ttl)
        default = (config.default_lease_ttl if config else 0) or whole_seconds(self._config().default_lease_ttl)
        return min(default, maximum), maximum

    def acl_path(self, token: TokenEntry, path: str) -> str:
        """Convert a path in this namespace to a path relative to the token's namespace, for its policies."""
        if token.namespace == self.namespace.token_id:
            return path
        return self.namespace.path.removeprefix(self.tree.of_token(token).path) + path

    def accepts_token(self, token: TokenEntry) -> bool:
        """Return whether the token belongs to this namespace or an ancestor, so that it can be used here."""
        return token.namespace in ("", self.namespace.token_id) or self.tree.of_token(token).contains(self.namespace)

    def contains_token(self, token: TokenEntry) -> bool:
        """Return whether the token belongs to this namespace or a descendant."""
        return token.namespace == self.namespace.token_id or self.namespace.contains(self.tree.of_token(token))


class Routing(RoutingTable):
    def __init__(self, namespace: Namespace, tree: NamespaceTree, config: Callable[[], ServerConfig]) -> None:
        self.router = Router()
        self.table = RoutingTable(namespace, tree, config, self.router)
        super().__init__(namespace, tree, config, self.router)

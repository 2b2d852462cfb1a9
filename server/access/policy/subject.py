"""What policies and approvals need to know about an entity. The ``Profile`` of the identity system provides it."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from ....framework.recent_cache import RecentCache

if TYPE_CHECKING:
    from ....framework.storage import ReadView, View
    from ...mounts.mounts import MountEntry


class Named(Protocol):
    """An entity, an alias or a group."""

    @property
    def id(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def metadata(self) -> Mapping[str, str]: ...


class Subject(Named, Protocol):
    """An entity with its aliases, its direct and inherited groups, and the policies of all of them."""

    @property
    def aliases(self) -> Mapping[str, Named]:
        """The aliases by mount accessor."""

    @property
    def alias_metadata(self) -> Mapping[str, Mapping[str, str]]:
        """What a token records at its login. See ``TokenEntry.alias_metadata``."""

    @property
    def disabled(self) -> bool: ...
    @property
    def groups(self) -> Sequence[Named]: ...
    @property
    def policies(self) -> tuple[str, ...]: ...

    @property
    def compiled(self) -> RecentCache[Any, Any]:
        """A cache that is discarded when the entity or one of its groups changes."""


class Subjects(Protocol):
    """The entities of a namespace."""

    async def profile(self, view: ReadView, entity_id: str) -> Subject | None: ...
    async def login(self, txn: View, mount: MountEntry, alias_name: str) -> Subject: ...
    async def refresh_groups(
        self, txn: View, mount: MountEntry, entity_id: str, group_aliases: Iterable[str]
    ) -> None: ...

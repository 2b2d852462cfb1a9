"""A storage view that is restricted to a key prefix."""

from collections.abc import Coroutine, Sequence
from typing import Any

from ...framework.storage import View
from .transaction import Names


class PrefixView:
    """A view of the keys under a prefix, relative to that prefix. This is how an engine sees its mount's storage."""

    __slots__ = ("_prefix", "_view")

    def __init__(self, view: View, prefix: str) -> None:
        """Wrap ``view``. ``prefix`` must be empty or end in ``/``."""
        self._view = view
        self._prefix = prefix

    @property
    def parent(self) -> View:
        """The underlying view, without the prefix."""
        return self._view

    def get(self, key: str) -> Coroutine[Any, Any, bytes | None]:
        return self._view.get(self._prefix + key)

    def get_each(self, prefix: str, names: Sequence[str]) -> Coroutine[Any, Any, Sequence[bytes | None]]:
        return self._view.get_each(self._prefix + prefix, names)

    def list(self, prefix: str = "", after: str = "", limit: int = 0) -> Coroutine[Any, Any, Names]:
        return self._view.list(self._prefix + prefix, after, limit)

    def list_tree(self, prefix: str) -> Coroutine[Any, Any, Names]:
        return self._view.list_tree(self._prefix + prefix)

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        self._view.put(self._prefix + key, value, new=new)

    def delete(self, key: str) -> None:
        self._view.delete(self._prefix + key)

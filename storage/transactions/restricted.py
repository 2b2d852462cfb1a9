"""A storage view that is restricted to some keys, without changing their names."""

from collections.abc import Coroutine, Sequence
from typing import Any

from ...framework.storage import ReadView, View

_Names = list[str]  # the class below has a method named list


class RestrictedView:
    """A view of ``keys``, and of everything below those that end in a slash. It can also read ``read_only``. Any other
    key raises RuntimeError."""

    __slots__ = ("_keys", "_parent", "_readable")

    def __init__(self, parent: View, keys: tuple[str, ...], read_only: tuple[str, ...] = ()) -> None:
        self._parent = parent
        self._keys = keys
        self._readable = keys + read_only

    def check(self, key: str) -> str:
        """Return ``key`` if this view may write it."""
        return _check(key, self._keys)

    def get(self, key: str) -> Coroutine[Any, Any, bytes | None]:
        return self._parent.get(_check(key, self._readable))

    def get_each(self, prefix: str, names: Sequence[str]) -> Coroutine[Any, Any, Sequence[bytes | None]]:
        assert prefix.endswith("/")  # or a name could extend a single key that is allowed
        return self._parent.get_each(_check(prefix, self._readable), names)

    def list(self, prefix: str = "", after: str = "", limit: int = 0) -> Coroutine[Any, Any, _Names]:
        return self._parent.list(_check(prefix, self._readable), after, limit)

    def list_tree(self, prefix: str) -> Coroutine[Any, Any, _Names]:
        return self._parent.list_tree(_check(prefix, self._readable))

    def put(self, key: str, value: bytes, *, new: bool = False) -> None:
        self._parent.put(self.check(key), value, new=new)

    def delete(self, key: str) -> None:
        self._parent.delete(self.check(key))


def unrestricted[V: ReadView](view: V) -> V | View:
    """Return the view behind a ``RestrictedView``. Any other view is returned unchanged."""
    return view._parent if isinstance(view, RestrictedView) else view


def _check(key: str, keys: tuple[str, ...]) -> str:
    for allowed in keys:
        if key.startswith(allowed) if allowed[-1] == "/" else key == allowed:
            return key
    raise RuntimeError(f"a component that was given {', '.join(keys) or 'no keys'} has used another storage key")

"""The storage of a mount, as its plugin uses it.

What a plugin writes is stored at once, and not with the request that it answers. Before it creates something in another
system, it writes a note about that, with Vault's SDK below ``wal/``, and deletes the note when it has finished. If it
finds an old note, it undoes that work. So that nothing is left between the plugin's answer and the lease in the store,
such a note is deleted in the same transaction in which the request stores its result. Plugins that were built with an
old version of the SDK do not say for which request they delete it. Theirs is deleted at once, as in Vault.
"""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import TypeVar

from ..framework.engine import System
from ..framework.errors import CaveauError, Unavailable
from ..framework.protobuf import Message, written
from ..framework.storage import View
from . import rpc
from .rpc import Handler

T = TypeVar("T")
U = TypeVar("U")
_NOTES = "wal/"
_READ_ERROR, _WRITE_ERROR = 2, 1
"""The field for the error in the replies to List and Get, and in those to Put and Delete."""


class PluginStorage:
    def __init__(self, system: System) -> None:
        self._system = system
        self._answering = set[str]()  # the numbers of the requests that the plugin is answering
        # Notes that are deleted for the plugin, but not yet in the store, with the numbers of their requests.
        self._finished: dict[str, str] = {}

    @property
    def methods(self) -> Mapping[str, Handler]:
        return {
            "/pb.Storage/List": self._list,
            "/pb.Storage/Get": self._get,
            "/pb.Storage/Put": self._put,
            "/pb.Storage/Delete": self._delete,
        }

    @asynccontextmanager
    async def request(self, view: View) -> AsyncIterator[str]:
        """The plugin answers a request, whose transaction has ``view``. Yields its number for ``rpc.call``: the lowest
        free one, because equal headers are read faster."""
        number = next(text for text in map(str, itertools.count(1)) if text not in self._answering)
        self._answering.add(number)
        try:
            yield number
        except Unavailable:  # nobody knows what it has done, so it finds its notes again
            self._take(number)
            raise
        except CaveauError:
            if finished := self._take(number):
                await self._system.transact(lambda own: _delete(own, finished))
            raise
        else:
            await _delete(view, self._take(number))
        finally:
            self._answering.discard(number)

    def _take(self, number: str) -> set[str]:
        """The notes that a request has finished."""
        finished = {key for key, request in self._finished.items() if request == number}
        for key in finished:
            del self._finished[key]
        return finished

    async def _list(self, request: Message) -> bytes:
        prefix = request.text(1)
        found = await self._reply(lambda view: view.list(prefix), lambda keys: keys, _READ_ERROR)
        if isinstance(found, bytes):
            return found
        return written({1: [name for name in found if prefix + name not in self._finished]})

    async def _get(self, request: Message) -> bytes:
        key = request.text(1)
        if key in self._finished:
            return b""
        return await self._reply(
            lambda view: view.get(key),
            lambda value: b"" if value is None else written({1: written({1: key, 2: value})}),
            _READ_ERROR,
        )

    async def _put(self, request: Message) -> bytes:
        entry = request.message(1)
        key, value = entry.text(1), entry.raw(2)

        async def put(view: View) -> None:
            view.put(key, value)

        self._finished.pop(key, None)
        return await self._reply(put, lambda _: b"", _WRITE_ERROR)

    async def _delete(self, request: Message) -> bytes:
        key = request.text(1)
        if key.startswith(_NOTES) and (number := rpc.answering.get()) in self._answering:
            self._finished[key] = number
            return b""
        return await self._reply(lambda view: _delete(view, {key}), lambda _: b"", _WRITE_ERROR)

    async def _reply(
        self, work: Callable[[View], Awaitable[T]], encode: Callable[[T], U], error_field: int
    ) -> U | bytes:
        """The encoded result of ``work``, or the error that the plugin gets instead."""
        try:
            return encode(await self._system.transact(work))
        except CaveauError as error:
            return written({error_field: str(error) or type(error).__name__})


async def _delete(view: View, keys: set[str]) -> None:
    for key in keys:
        view.delete(key)

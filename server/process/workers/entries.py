"""Storage reads for workers. The server returns entries as ciphertext over a stream, in the order of the requests."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import orjson

from ....common.errors import CaveauError, NeedsLeader, StoreError
from ....framework.storage import Batch
from ....storage.transactions.store import Store

MAX_REQUEST_BYTES: Final = 1 << 20
_NOT_FOUND, _FOUND, _FAILED = b"-", b"+", b"!"  # first byte of a response; a 4-byte length follows


class RemoteStorage:
    """A read-only ``Physical`` backend that reads through the server process. Writes and walks raise NeedsLeader."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._pending: deque[asyncio.Future[bytes | None]] = deque()
        self._reader_task = asyncio.create_task(self._read_responses(), name="entries")

    async def open(self) -> None: ...

    async def close(self) -> None:
        """Stop reading responses, and close the stream to the server process."""
        self._reader_task.cancel()
        self._writer.close()

    async def get(self, key: str) -> bytes | None:
        return await self._request("get", key)

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """Request the names under ``prefix`` from the server process, starting after ``after``. A ``limit`` of 0 means
        all.
        """
        names: list[str] = orjson.loads(await self._request("list", prefix, after, limit) or b"[]")
        return names

    async def keys(self, prefix: str, after: str, limit: int) -> Sequence[str]:
        """Leave the request to the server. A walk takes several reads, and a worker may not notice a commit between
        them."""
        raise NeedsLeader

    def commit(self, batch: Batch) -> Awaitable[None]:
        raise NeedsLeader

    async def is_current(self) -> bool:
        """Return whether the server has every write that any node of its cluster acknowledged before this call."""
        return await self._request("current") is not None

    def _request(self, *request: Any) -> Awaitable[bytes | None]:
        """Send a request to the server, and return a future for its response. Raises StoreError if it has
        disconnected.
        """
        future: asyncio.Future[bytes | None] = asyncio.get_running_loop().create_future()
        if self._reader_task.done():
            raise StoreError("the server process is not responding to its worker")
        self._pending.append(future)
        self._writer.write(orjson.dumps(request) + b"\n")
        return future

    async def _read_responses(self) -> None:
        """Match responses to pending requests in order. When the connection closes, fail those that remain."""
        try:
            while True:
                header = await self._reader.readexactly(5)
                payload = await self._reader.readexactly(int.from_bytes(header[1:], "big"))
                future = self._pending.popleft()
                if future.done():  # the caller was cancelled
                    continue
                if header[:1] == _FAILED:
                    future.set_exception(StoreError(payload.decode()))
                else:
                    future.set_result(payload if header[:1] == _FOUND else None)
        except EOFError, OSError:
            return
        except asyncio.CancelledError:  # this worker is exiting, and so are the callers
            self._pending.clear()
            raise
        finally:
            for future in self._pending:
                if not future.done():
                    future.set_exception(StoreError("the server process is not responding to its worker"))


async def serve_storage_requests(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, store: Store, current: Callable[[], Awaitable[bool]]
) -> None:
    """Serve one worker's storage requests from ``store`` until it disconnects. This runs in the server process."""
    try:
        while line := await reader.readline():
            operation, *arguments = orjson.loads(line)
            payload: bytes | None
            try:
                if operation == "get":
                    payload = await store.get_encrypted(*arguments)
                elif operation == "list":
                    payload = orjson.dumps(await store.list(*arguments))
                else:
                    payload = b"" if await current() else None
                kind = _NOT_FOUND if payload is None else _FOUND
            except CaveauError as error:
                kind, payload = _FAILED, str(error).encode()
            writer.write(kind + len(payload or b"").to_bytes(4, "big") + (payload or b""))
            await writer.drain()
    except OSError:
        return
    finally:
        writer.close()

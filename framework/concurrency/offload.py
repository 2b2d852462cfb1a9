"""Runs slow key operations in threads, outside the event loop. OpenSSL releases the GIL."""

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

_CRYPTO_POOL = ThreadPoolExecutor(min(4, os.cpu_count() or 1), "use keys")
_EXTERNAL_KEY_POOL = ThreadPoolExecutor(32, "use external keys")
_KEYGEN_POOL = ThreadPoolExecutor(max(1, (os.cpu_count() or 1) - 1), "make keys")


async def run_keygen[**P, T](work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run key generation or other work that takes seconds, and return its result. One CPU is left for other requests.

    These threads have normal priority. With a low one, an RSA key takes nine times as long on a busy machine, and
    clients time out.
    """
    return await asyncio.get_running_loop().run_in_executor(_KEYGEN_POOL, partial(work, *args, **kwargs))


async def run_in_thread[**P, T](work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``work``, which takes a tenth of a millisecond or more, and return its result."""

    def call() -> T:
        try:
            return work(*args, **kwargs)
        except StopIteration as error:  # a future cannot hold it, so the caller would wait forever
            raise RuntimeError("a key operation raised StopIteration") from error

    return await asyncio.get_running_loop().run_in_executor(_CRYPTO_POOL, call)


async def run_external[**P, T](work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Run ``work``, which blocks on an external key, in a separate pool, and return its result."""
    return await asyncio.get_running_loop().run_in_executor(_EXTERNAL_KEY_POOL, partial(work, *args, **kwargs))

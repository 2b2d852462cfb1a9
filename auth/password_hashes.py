"""Computes password hashes in threads: bcrypt, and Argon2id for users who were imported from another system."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Final

import bcrypt

MAX_BCRYPT_BYTES: Final = 72
BCRYPT_COST = 10
DUMMY_HASH = "$2b$10$EBl2SLv.Kv875K0mEdZU2eq5vUAxM0TbEPzZje9SaGt5erXCeVqaG"  # of an unknown password


def is_argon2(hashed: str) -> bool:
    return hashed.startswith("$argon2")


async def new_hash(password: bytes) -> str:
    """Return a bcrypt hash of a password that has at most ``MAX_BCRYPT_BYTES``."""
    loop = asyncio.get_running_loop()
    return (
        await loop.run_in_executor(_bcrypt_threads(), bcrypt.hashpw, password, bcrypt.gensalt(BCRYPT_COST))
    ).decode()


async def verify(candidates: Sequence[bytes], hashed: str) -> bool:
    """Return whether any of the passwords matches a hash. bcrypt covers only their first 72 bytes."""
    threads, matches = (
        (_argon2_thread(), _matches_argon2) if is_argon2(hashed) else (_bcrypt_threads(), _matches_bcrypt)
    )
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(threads, lambda: any(matches(candidate, hashed) for candidate in candidates))


def _matches_bcrypt(password: bytes, hashed: str) -> bool:
    return bcrypt.checkpw(password[:MAX_BCRYPT_BYTES], hashed.encode())


def _matches_argon2(password: bytes, hashed: str) -> bool:
    from cryptography.exceptions import InvalidKey
    from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

    try:
        Argon2id.verify_phc_encoded(password, hashed)
    except InvalidKey:
        return False
    return True


@cache
def _bcrypt_threads() -> ThreadPoolExecutor:
    """One for each CPU, because more would be slower. A login listener can occupy one, so there are at least two."""
    return ThreadPoolExecutor(max(os.cpu_count() or 1, 2), "bcrypt")


@cache
def _argon2_thread() -> ThreadPoolExecutor:
    """Only one, because each hash takes up to 128 MiB."""
    return ThreadPoolExecutor(1, "argon2")

"""Computes password hashes in threads: bcrypt, and Argon2id for users who were imported from another system."""

import asyncio
import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Final

MAX_PASSWORD_BYTES: Final = 72
BCRYPT_COST = 10
DUMMY_HASH = "$2b$10$EBl2SLv.Kv875K0mEdZU2eq5vUAxM0TbEPzZje9SaGt5erXCeVqaG"  # of an unknown password


def should_rehash(hashed: str) -> bool:
    """Return whether a hash is an imported one that may take much more time and memory than those of the server."""
    return hashed.startswith("$argon2")


async def hash_password(password: bytes) -> str:
    """Return a bcrypt hash of a password that has at most ``MAX_PASSWORD_BYTES``."""
    return await asyncio.get_running_loop().run_in_executor(_bcrypt_threads(), _hash_with_bcrypt, password)


async def verify_password(candidates: Sequence[bytes], hashed: str) -> bool:
    """Return whether any of the passwords matches a hash. bcrypt covers only their first 72 bytes.

    For an unknown user, pass an empty hash, which takes the same time and matches nothing.
    """
    is_argon2 = should_rehash(hashed)
    matches = _matches_argon2 if is_argon2 else _matches_bcrypt
    return await asyncio.get_running_loop().run_in_executor(
        _argon2_thread() if is_argon2 else _bcrypt_threads(),
        lambda: any(matches(candidate, hashed or DUMMY_HASH) for candidate in candidates) and bool(hashed),
    )


def _hash_with_bcrypt(password: bytes) -> str:
    import bcrypt  # Other auth methods import this module through the SDK.

    return bcrypt.hashpw(password, bcrypt.gensalt(BCRYPT_COST)).decode()


def _matches_bcrypt(password: bytes, hashed: str) -> bool:
    import bcrypt

    return bcrypt.checkpw(password[:MAX_PASSWORD_BYTES], hashed.encode())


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

"""Generates passwords for accounts in external systems."""

import secrets
import string

from ..framework import System

_DEFAULT_LENGTH = 20


async def generate(system: System, policy: str = "", length: int = _DEFAULT_LENGTH) -> str:
    """Generate a password from the password policy ``policy``, or a default one of ``length`` characters without it.

    Raises InvalidRequest if the policy cannot be used.
    """
    return await system.generate_password(policy) if policy else _generate_default(length)


def _generate_default(length: int) -> str:
    """Generate a password with at least one lowercase letter, uppercase letter and digit, and one inner hyphen."""
    characters = [
        secrets.choice(charset) for charset in (string.ascii_lowercase, string.ascii_uppercase, string.digits)
    ]
    alphabet = string.ascii_letters + string.digits
    characters += [secrets.choice(alphabet) for _ in range(length - len(characters) - 1)]
    secrets.SystemRandom().shuffle(characters)
    characters.insert(1 + secrets.randbelow(len(characters) - 1), "-")
    return "".join(characters)

"""Hashes passwords for PostgreSQL, which writes a failed statement to its log."""

import base64
import hashlib
import hmac
import re
import secrets
import stringprep
import unicodedata
from collections.abc import Sequence

_SCRAM_ROUNDS = 4096  # PostgreSQL's default
_PLACEHOLDER = re.compile(r"\{\{\s*password\s*\}\}")
_PASSWORD_CLAUSE = re.compile(rf"\b(?i:PASSWORD)\s*('*){_PLACEHOLDER.pattern}\1")
_ROLE_COMMAND = re.compile(r"\b(?:CREATE|ALTER)\s+(?:ROLE|GROUP|USER(?!\s+MAPPING\b))\b", re.IGNORECASE)
_CHOOSES_MD5 = re.compile(r"\bpassword_encryption\W+(?:TO\W+)?md5\b", re.IGNORECASE)
_PROHIBITED = (
    stringprep.in_table_a1, stringprep.in_table_c21_c22, stringprep.in_table_c3, stringprep.in_table_c4,
    stringprep.in_table_c5, stringprep.in_table_c6, stringprep.in_table_c7, stringprep.in_table_c8,
    stringprep.in_table_c9,
)  # fmt: skip


def accepts_hash(statements: Sequence[str]) -> bool:
    """Return whether the statements use ``{{password}}`` only as the password of a role.

    Anywhere else, such as in a user mapping or a function's argument, a hash could be taken for the password itself.
    Statements that choose MD5 for older clients need the password too, because PostgreSQL stores a hash unchanged.
    """
    for command in ";".join(statements).split(";"):
        if _CHOOSES_MD5.search(command):
            return False
        clauses = _PASSWORD_CLAUSE.findall(command) if _ROLE_COMMAND.search(command) else []
        if len(clauses) != len(_PLACEHOLDER.findall(command)):
            return False
    return True


def scram_hash(password: str) -> str:
    """Hash a password as PostgreSQL stores it (RFC 5803)."""
    salt = secrets.token_bytes(16)
    salted = hashlib.pbkdf2_hmac("sha256", _normalize(password).encode(), salt, _SCRAM_ROUNDS)
    stored = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server = hmac.digest(salted, b"Server Key", "sha256")
    salt_text, stored_text, server_text = (base64.b64encode(value).decode() for value in (salt, stored, server))
    return f"SCRAM-SHA-256${_SCRAM_ROUNDS}:{salt_text}${stored_text}:{server_text}"


def _normalize(password: str) -> str:
    """Apply SASLprep (RFC 4013). Like PostgreSQL, use the password unchanged if SASLprep does not allow it."""
    spaced = (" " if stringprep.in_table_c12(char) else char for char in password)
    mapped = "".join(char for char in spaced if not stringprep.in_table_b1(char))
    if not mapped or any(is_prohibited(char) for char in mapped for is_prohibited in _PROHIBITED):
        return password
    if any(map(stringprep.in_table_d1, mapped)):
        is_right_to_left = stringprep.in_table_d1(mapped[0]) and stringprep.in_table_d1(mapped[-1])
        if not is_right_to_left or any(map(stringprep.in_table_d2, mapped)):
            return password
    return unicodedata.normalize("NFKC", mapped)

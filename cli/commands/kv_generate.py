"""The fields that ``kv put`` and ``kv patch`` write, including the random ones of ``-generate``."""

from __future__ import annotations

import re
from typing import Any

from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .data import data_argument

_DEFAULT_SIZE, _MAX_SIZE = 32, 4096

GENERATE = Flag(
    "generate",
    "strings",
    "Name of a field to set to 32 random letters and digits, which are not printed. NAME=alnum:N gives N of them. "
    'NAME=hex:N and NAME=base64:N encode N random bytes, like "openssl rand". May be repeated.',
)


def fields_to_write(run: Invocation) -> dict[str, Any]:
    """Return the fields from the arguments after the path, and from ``-generate``. Raises CommandError."""
    fields, removed = data_argument(run.args[1:]), run.flags.get_strings("remove-data")
    if not (run.args[1:] or removed or run.flags.get_strings("generate")):
        raise CommandError("Must supply data", 1)
    fields |= dict.fromkeys(removed)
    for text in run.flags.get_strings("generate"):
        match = re.fullmatch(r"([^=,:]+)(?:=(alnum|hex|base64)(?::([0-9]{1,4}))?)?", text)
        if not match or not 0 < (size := int(match[3] or _DEFAULT_SIZE)) <= _MAX_SIZE:
            raise CommandError(
                f"Each -generate takes one NAME, NAME=alnum:N, NAME=hex:N or NAME=base64:N. N is 1 to {_MAX_SIZE}.", 1
            )
        if match[1] in fields:
            raise CommandError(f"The field {match[1]} is specified twice, so it is not generated.", 1)
        fields[match[1]] = _random_text(match[2], size)
    return fields


def _random_text(encoding: str | None, size: int) -> str:
    import base64  # imported lazily, so that "kv get" starts quickly
    import secrets
    import string

    if encoding == "hex":
        return secrets.token_hex(size)
    if encoding == "base64":
        return base64.b64encode(secrets.token_bytes(size)).decode()
    return "".join(secrets.choice(string.ascii_letters + string.digits) for _ in range(size))

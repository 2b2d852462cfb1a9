"""Statements that are JSON objects, for databases without SQL."""

import contextlib
from collections.abc import Sequence
from typing import Any

from ....common.errors import InvalidRequest
from ....framework.formats.base64text import decode_text, strip_file_text
from ....framework.formats.jsontext import loads


def parse_json_statement(statements: Sequence[str], example: str) -> dict[str, Any]:
    """Parse the single statement in ``statements`` as a JSON object, which may be base64-encoded.

    Raises InvalidRequest, with ``example`` in the message, unless there is exactly one and it is an object.
    """
    parsed = None
    if len(statements) == 1:
        with contextlib.suppress(ValueError):
            parsed = loads(strip_file_text(decode_text(strip_file_text(statements[0]))).encode())
    if not isinstance(parsed, dict):
        raise InvalidRequest(f"the statement must be one JSON object, such as {example}")
    return parsed

"""Forwards a plugin's output to the server's log."""

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import Any

import orjson

_HCLOG_LEVELS = {"trace": 5, "debug": 10, "info": 20, "warn": 30, "error": 40}
_HCLOG_FIELDS = ("@level", "@message", "@timestamp", "@module", "@caller")
_MAX_LINE_BYTES = 1 << 16


async def read_lines(stream: asyncio.StreamReader) -> AsyncIterator[bytes]:
    """Yield lines until the stream is closed. Overlong lines are split."""
    partial_line = b""
    while chunk := await stream.read(_MAX_LINE_BYTES):
        *lines, partial_line = (partial_line + chunk).split(b"\n")
        for line in lines:
            yield line
        if len(partial_line) > _MAX_LINE_BYTES:
            yield partial_line
            partial_line = b""
    yield partial_line


def log_line(line: bytes, logger: logging.Logger) -> None:
    """Log a line of output. A line in the JSON format of Go's hclog keeps its level and its fields."""
    text = line.decode(errors="replace").strip()[:_MAX_LINE_BYTES]
    level, extra_fields = logging.INFO, dict[str, Any]()
    if text.startswith("{"):
        try:
            record = orjson.loads(text)
        except ValueError:
            record = {}
        if "@message" in record:
            level = _HCLOG_LEVELS.get(str(record.get("@level")), logging.INFO)
            text = str(record["@message"])
            extra_fields = {name: value for name, value in record.items() if name not in _HCLOG_FIELDS}
    if text and logger.isEnabledFor(level):
        logger.log(level, "%s", text, extra={"values": extra_fields} if extra_fields else None)

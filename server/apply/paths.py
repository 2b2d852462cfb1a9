"""Paths that contain names which other people have chosen.

A request normalizes its path, so ``identity/entity/name//eve`` addresses ``eve`` instead of ``/eve``, and a brace ends
a reference. Files therefore write such a path as a JSON string, and entities and groups with such names are addressed
by their IDs.
"""

import json
import re
from contextlib import suppress
from typing import Final

from .entry import ConfigFilesError

HOLDER_PATH: Final = re.compile(r"(?P<root>identity|sys/grants)/(?P<kind>entity|group)/name/(?P<name>.+)", re.DOTALL)
"""The path of an entity or a group, or of its grants."""
_MAX_PATH_LENGTH: Final = 1000  # characters; proxies limit the length of a request line


class ExactPath(str):
    """A path that must not be normalized, because it was quoted in a file or contains a name from a listing."""


def is_addressable(path: str) -> bool:
    """Return whether a request for ``path`` arrives at the server unchanged."""
    has_plain_segments = all(segment not in ("", ".", "..") for segment in path.split("/"))
    return has_plain_segments and path.isprintable() and len(path) <= _MAX_PATH_LENGTH


def as_key(path: str) -> str:
    """Return the top-level key that declares the object at ``path``."""
    if isinstance(path, ExactPath) and (not is_addressable(path) or path.startswith('"')):
        return _quote(path)
    return path.replace("${", "$${")


def as_reference(path: str, field: str) -> str:
    """Return the reference to a field of the object at ``path``."""
    resembles_id_path = isinstance(path, ExactPath) and "/id/" in path  # such as that of an alias named "id/x"
    is_plain = is_addressable(path) and not resembles_id_path and not re.search(r'[{}]|^[\s"]', path)
    return f"${{{path if is_plain else _quote(path)}.{field}}}"


def unquote(text: str) -> ExactPath | None:
    """Return the path that ``text`` quotes, or None if it is not quoted. Raises ConfigFilesError if it is invalid."""
    if not (text.startswith('"') and text.endswith('"')):
        return None
    with suppress(ValueError):
        path = ExactPath(json.loads(text))
        path.encode()  # rejects lone surrogates
        return path
    raise ConfigFilesError(f"the quoted path {text} is not a valid JSON string")


def _quote(path: str) -> str:
    return json.dumps(path).replace("{", r"\u007b").replace("}", r"\u007d")

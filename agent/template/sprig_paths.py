"""Sprig's functions for file paths, URLs and environment variables."""

from __future__ import annotations

import posixpath
import re
from typing import Any
from urllib.parse import unquote, urlsplit, urlunsplit

from ...common.formats.gotemplate import TemplateError
from .consul_strings import env
from .values import FunctionTable


def base_name(path: str) -> str:
    """Return the last element of a path, ignoring trailing slashes."""
    return posixpath.basename(path.rstrip("/")) or ("/" if path else ".")


def directory_name(path: str) -> str:
    return posixpath.dirname(path) or "."


def extension(path: str) -> str:
    return posixpath.splitext(path)[1]


def clean_path(path: str) -> str:
    return posixpath.normpath(path)


def url_parse(url: str) -> dict[str, str]:
    """Split a URL into a map of its components."""
    try:
        parts = urlsplit(url)
    except ValueError:
        raise TemplateError("the text is not a URL") from None
    userinfo, _, host = parts.netloc.rpartition("@")
    return {
        "scheme": parts.scheme, "host": host, "hostname": parts.hostname or "",
        "path": unquote(parts.path, errors="surrogateescape"), "query": parts.query, "opaque": "",
        "fragment": parts.fragment, "userinfo": userinfo,
    }  # fmt: skip


def url_join(components: dict[str, Any]) -> str:
    """Build a URL from a map like the one that ``url_parse`` returns."""
    scheme, host, path, query, fragment, userinfo = (
        str(components.get(name) or "") for name in ("scheme", "host", "path", "query", "fragment", "userinfo")
    )
    return urlunsplit((scheme, f"{userinfo}@{host}" if userinfo else host, path, query, fragment))


def expand_env(text: str) -> str:
    """Replace ``$NAME`` and ``${NAME}`` with the values of environment variables."""
    return re.sub(r"\$(?:(\w+)|\{(\w+)\})", lambda reference: env(reference[1] or reference[2]), text)


FUNCTIONS: FunctionTable = {
    "base": base_name, "dir": directory_name, "ext": extension, "clean": clean_path, "isAbs": posixpath.isabs,
    "osBase": posixpath.basename, "osDir": posixpath.dirname, "osExt": extension, "osClean": clean_path,
    "osIsAbs": posixpath.isabs, "urlParse": url_parse, "urlJoin": url_join, "env": env, "expandenv": expand_env,
}  # fmt: skip

"""The output of ``-output-curl-string`` and ``-output-policy``."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Any

from .sudo_routes import PATTERNS
from .transport import TLS, Address, Headers

_CAPABILITIES = {
    "GET": ["read"], "HEAD": ["read"], "LIST": ["list"], "SCAN": ["scan"], "PATCH": ["patch"],
    "POST": ["create", "update"], "PUT": ["create", "update"], "DELETE": ["delete"],
}  # fmt: skip


def format_curl(address: Address, tls: TLS, method: str, url: str, headers: Headers, content: bytes | None) -> str:
    """Format a request as a curl command. The token is not included: the command fetches it when it runs.

    If this binary was invoked as ``vault``, the command uses that name, because ``caveau`` may not be on the PATH.
    """
    binary = "vault" if Path(sys.argv[0]).name == "vault" else "caveau"
    words = ["curl"]
    if method != "GET":
        words.append(f"-X {method}")
    if tls.skip_verify:
        words.append("--insecure")
    for option, value in (
        ("cacert", tls.ca_cert), ("capath", tls.ca_path), ("cert", tls.client_cert), ("key", tls.client_key),
    ):  # fmt: skip
        if value:
            words.append(f"--{option} {_quote(value)}")
    if address.scheme == "unix":
        words.append(f"--unix-socket {_quote(address.host)}")
    for name in sorted(headers, key=lambda name: (name != "X-Vault-Request", name)):
        header = headers[name]
        for value in (header,) if isinstance(header, str) else header:
            rendered = f"$({binary} print token)" if name == "X-Vault-Token" else _escape(value)
            words.append(f'-H "{name}: {rendered}"')
    if content is not None:
        words.append(f"-d {_quote(content.decode())}")
    words.append(f'"{_escape(url)}"')
    return " ".join(words)


def format_policy(method: str, path: str, query: dict[str, Any]) -> str:
    """Return an ACL policy stanza that allows the request.

    Like Vault's CLI, it adds ``sudo`` if any operation on the path requires that.
    """
    verb = "LIST" if "list" in query else "SCAN" if "scan" in query else method
    needed = _CAPABILITIES[verb] + (["sudo"] if re.fullmatch("|".join(PATTERNS), path) else [])
    names = ", ".join(f'"{name}"' for name in needed)
    return f'path "{path}" {{\n  capabilities = [{names}]\n}}'


def _quote(text: str) -> str:
    """Quote ``text`` for the shell, in single quotes."""
    return "'" + text.replace("'", "'\"'\"'") + "'"


def _escape(text: str) -> str:
    """Escape ``text`` for use inside double quotes in the shell."""
    return re.sub(r'(["\\$`])', r"\\\1", text)

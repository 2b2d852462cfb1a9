"""Generates mistaken variants of the transcripts' requests: another type for a value, a missing field, an odd path or
an odd header."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from .script import Case, Request

_DURATION = re.compile(r"\d+[smhd]")
_NAMED_OBJECT = re.compile(
    r"(\$\w+/(roles?|users|keys|certs|data|metadata|static-roles)|auth/token/roles|sys/(mounts|auth|policy)"
    r"|sys/policies/\w+|identity/(entity|group)/name|identity/oidc/(key|role|scope|client|provider|assignment))/[^/?]+"
)
"""Paths that create an object. Each variant gets its own, because a server requires more of a new object."""
_NAME_IN_PATH = re.compile(r"/([^/]*[$][^/]*|[^/]{1,2})(?=/|$)")
_DESTINATION = re.compile(r"(.*_)?(url|host|hostname|address|resolver|file_path)|connection_uri")
"""Fields that are never changed, because a server would connect or write to whatever they then name."""
_HEADERS = (
    ("X-Vault-Wrap-TTL", "60.0"), ("X-Vault-Wrap-TTL", "1d"), ("X-Vault-Wrap-TTL", ""),
    ("X-Vault-Namespace", "missing"), ("Content-Type", "text/plain"),
    ("Content-Type", "application/x-www-form-urlencoded"), ("X-Vault-Policy-Override", "yes"),
    ("X-Vault-MFA", ":"), ("X-Vault-Wrap-Format", "xml"),
)  # fmt: skip


def _other_values(value: Any) -> Iterator[tuple[str, Any]]:
    """Yield what a client might send instead of ``value``, each with a label that does not depend on the value."""
    yield from (("null", None), ("empty text", ""), ("in a list", [value]))
    if isinstance(value, list | dict):
        yield from (("empty list", []), ("empty map", {}))
    match value:
        case bool():
            yield from (("text", str(value)), ("number", int(value)), ("float", float(value)))
        case int():
            yield from (("float", float(value)), ("text", str(value)), ("float text", f"{value}.0"))
            yield from (("padded", f" {value}"), ("boolean", True), ("negative", -1), ("fraction", value + 0.5))
        case str() if _DURATION.fullmatch(value):
            yield from (("number", 3600), ("float", 3600.0), ("float text", "3600.0"), ("padded", f"{value} "))
            yield from (("days", "1d"), ("negative", "-1h"), ("boolean", True))
        case str():
            yield from (("number", 5), ("boolean", True), ("upper case", re.sub(r"\$?\w+", _upper, value)))
            yield from (("line end", f"{value}\n"), ("padded", f" {value}"))
        case list():
            yield from (("JSON text", json.dumps(value)), ("commas", ",".join(map(str, value))), ("number", 5))
            yield from (("null item", [*value, None]), ("number item", [*value, 5]), ("empty item", [*value, ""]))
            if value:
                yield "first item", value[0]
                if isinstance(value[0], dict):
                    yield from ((f"[0]{label}", [item, *value[1:]]) for label, item in _changed_fields(value[0]))
        case dict():
            pairs = [f"{key}={item}" for key, item in value.items()]
            yield from (("JSON text", json.dumps(value)), ("pairs", pairs), ("pair", ",".join(pairs)))
            yield from _changed_fields(value)


def _upper(word: re.Match[str]) -> str:
    return word[0] if word[0].startswith("$") else word[0].upper()


def _changed_fields(body: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    for key, value in list(body.items())[:16]:
        if _DESTINATION.fullmatch(key):
            continue
        yield f".{key} missing", {name: item for name, item in body.items() if name != key}
        for label, other in _other_values(value):
            yield f".{key}{'' if label[0] in '.[' else ' '}{label}", body | {key: other}


def _variants(request: Request, route: str) -> Iterator[tuple[str, Request]]:
    """Yield the variants of a request. Only the first variant with each label is sent."""
    try:
        body = json.loads(request.body)
    except ValueError:
        body = None
    if isinstance(body, dict) and len(request.body) < 4000:
        for label, changed in _changed_fields(body):
            yield f"{route} {label}", replace(request, body=json.dumps(changed))
        yield "byte order mark", replace(request, body=f"\ufeff{request.body}")
    path, mark, query = request.path.partition("?")
    folder, _, name = path.rpartition("/")
    if not path.startswith("/"):
        yield f"{route} trailing slash", replace(request, path=f"{path}/{mark}{query}")
        yield f"{route} trailing space", replace(request, path=f"{path}%20{mark}{query}")
        for odd in ("//", "/./"):
            yield f"{request.verb} {odd}", replace(request, path=f"{folder}{odd}{name}{mark}{query}")
    for header in _HEADERS if "$kv1" in path else ():  # all routes have the same headers
        yield f"{request.verb} {header}", replace(request, headers=(*request.headers, header))


def with_mistakes(case: Case, accepted: set[str], seen: set[str]) -> Case:
    """Return the case with variants after each request whose line is in ``accepted``. Their lines start with ``~``.

    ``seen`` has the labels of the variants that earlier cases have sent, and is updated.
    """
    requests: list[Request] = []
    for request in case.requests:
        requests.append(request)
        if (request.who != "root" and "login" not in request.path) or "quotas/rate-limit" in request.path:
            continue  # a changed rate limit would block the remaining requests
        if not (request.setup or request.line in accepted):
            continue
        is_named = request.verb in ("POST", "PUT") and _NAMED_OBJECT.fullmatch(request.path)
        is_new = is_named and sum(earlier.path == request.path for earlier in requests) == 1
        path = request.path.rpartition("/")[0] if is_named else request.path.partition("?")[0]
        route = request.verb + " " + _NAME_IN_PATH.sub("/*", path)
        plain = replace(request, setup=False, wait=False, capture=())
        count = len(requests)
        for label, variant in _variants(plain, route):
            if label not in seen:
                seen.add(label)
                own_name = f"-m{len(seen)}" if is_new and variant.path == request.path else ""
                requests.append(replace(variant, line=f"~ {label}", path=variant.path + own_name))
        if len(requests) > count and not is_new and request.verb != "GET":
            requests.append(plain)  # undoes what the variants have changed, as far as that is possible
    return replace(case, requests=requests)

"""Generates cases that call every API operation in every basic way, from ``operations.json``.

``operations.json`` lists what OpenBao 2.7.2 declares in the areas that Caveau serves: each path, whether it needs a
token or sudo, and its operations with their body fields. The handwritten transcripts cover the expected uses, and the
sweep ensures that no operation is missed. `ABSENT` lists what Caveau does not implement.
"""

from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import orjson

from .replay import MOUNTS
from .script import Case, Request

_PLACEHOLDERS = {
    "{urlalgorithm}": "sha2-256",
    "{urlbytes}": "8",
    "{source}": "platform",
    "{type}": "secret",
    "{method_id}": "00000000-0000-4000-8000-000000000000",
}
_MOUNTED = {
    "/kv-v1/": "/$kv1/",
    "/kv-v2/": "/$kv2/",
    "/transit/": "/$transit/",
    "/database/": "/$database/",
    "/pki/": "/$pki/",
    "/rabbitmq/": "/$rabbitmq/",
    "/ssh/": "/$ssh/",
    "/totp/": "/$totp/",
    "/auth/approle/": "/$approle/",
    "/auth/userpass/": "/$userpass/",
    "/auth/cert/": "/$cert/",
    "/auth/kubernetes/": "/$kubernetes/",
    "/auth/jwt/": "/$jwt/",
    "/kubernetes/": "/$kubesecrets/",
}
_SHAPE_ONLY = (
    "sys/tools/random",
    "sys/host-info",
    "sys/internal/",
    "sys/plugins/catalog",
    "sys/key-status",
    "auth/token/accessors",
    "identity/alias",  # Lists everything that the transcripts have left behind, in any order.
    "identity/entity",
    "identity/group",
    "identity/oidc/.well-known",
    "identity/oidc/provider",
    "identity/persona",
    "sys/config/state",
    "sys/locked-users",
    "sys/namespaces",
    "sys/policies/detailed",
    "sys/raw",
    "$transit/random",
    "$transit/wrapping_key",
)
_DEPTH = {
    "identity/oidc": 99,
    "identity/": 2,
    "sys/config/state": 1,
    "sys/host-info": 2,
    "sys/internal/specs/openapi": 1,
    "sys/loggers": 1,
    "sys/plugins/catalog": 2,
}
# Called with a valid token, these would take the servers out of service or revoke tokens that later cases need. For the
# tidy operations, whether the previous run has finished by the next request depends on timing.
_ONLY_ANONYMOUS = (
    "sys/seal",
    "sys/step-down",
    "auth/token/revoke-self",
    "auth/token/tidy",
    "$approle/tidy/secret-id",
    "sys/leases/tidy",
)
# These stream forever, take long, or report on the requests in flight. The transcripts cover them.
_NOT_SWEPT = (
    "/sys/monitor", "/sys/pprof", "/sys/metrics", "/sys/in-flight-req", "/ssh/config/ca", "/ssh/issuers/import",
)  # fmt: skip
_BODY = '{"no_such_parameter": 1}'

_NO_CLUSTER = "The comparison with OpenBao does not run a cluster, so `tests/clients` tests this path instead."
ABSENT = {
    "/sys/storage/raft/": f"Supported with Raft storage. {_NO_CLUSTER}",
    "/sys/ha-status": f"Supported. {_NO_CLUSTER}",
    "/sys/config/reload/": "Not supported. In OpenBao, this path has no effect. Send SIGHUP to reload the settings.",
    "/sys/internal/inspect/request": "Not supported. This path shows OpenBao's internal request structure.",
    "/sys/namespaces/{path}/": "Per-namespace seals are not supported. The server's seal protects all namespaces.",
    **{
        f"/sys/pprof/{name}": "Not supported. This profile is specific to the Go runtime."
        for name in ("allocs", "block", "cmdline", "mutex", "symbol", "threadcreate", "trace")
    },
    "/sys/workflows/": "Not supported. OpenBao's workflows combine several requests. Vault clients do not use them.",
}
"""Path prefixes that OpenBao declares and Caveau does not implement, with the reason for each."""


@cache
def declared() -> dict[str, dict[str, Any]]:
    """Area -> path -> ``{"unauthenticated", "sudo", "params", "operations": {VERB: {"body": {...}}}}``."""
    areas: dict[str, dict[str, Any]] = orjson.loads(Path(__file__).with_name("operations.json").read_bytes())
    return areas


def operations() -> dict[str, dict[str, Any]]:
    """Return the subset of `declared` that Caveau implements."""
    return {
        area: {path: entry for path, entry in paths.items() if not path.startswith(tuple(ABSENT))}
        for area, paths in declared().items()
    }


def with_mount_variable(template: str) -> str:
    """Rewrite an OpenAPI path to use the transcript variable for its mount."""
    for name, value in _MOUNTED.items():
        if template.startswith(name):
            return value.strip("/") + template.removeprefix(name.rstrip("/"))
    return template.strip("/")


def _concrete_path(template: str) -> str:
    """Return a concrete request path for an OpenAPI path template."""
    for name, value in _PLACEHOLDERS.items():
        template = template.replace(name, value)
    return "/".join("zq-$n" if part.startswith("{") else part for part in with_mount_variable(template).split("/"))


def _request_variants(path: str, verbs: set[str], *, unusual: bool) -> Iterator[tuple[str, str, str, str]]:
    """Yield ``(who, verb, path, body)`` for each variant of a request to ``path``.

    ``unusual`` adds other verbs, unknown fields and trailing slashes.
    """
    all_callers = ("anon", "nobody", "weak", "nosudo", "root")
    callers = ("anon", "nobody") if path in _ONLY_ANONYMOUS else all_callers
    for verb in sorted(verbs):
        for who in callers:
            if who != "nobody" or verb == min(verbs):  # An unknown token is denied for every verb, so one is enough.
                yield who, verb, path, ""
        if "root" not in callers or not unusual:
            continue
        match verb:
            case "POST":
                yield "root", "PUT", path, ""
                yield "root", "POST", path, _BODY
                yield "root", "POST", f"{path}/", ""
                yield "root", "POST", path, "[]"
            case "PATCH":
                yield "root", "PATCH", path, _BODY
            case "LIST" | "SCAN":
                yield "root", "GET", f"{path}?{verb.lower()}=true", ""
                yield "root", verb, f"{path}/", ""
                yield "root", verb, f"{path}?no_such_parameter=1", ""
            case _:
                yield "root", verb, f"{path}?no_such_parameter=1", ""
                yield "root", verb, f"{path}/", ""
    if path not in _ONLY_ANONYMOUS and unusual:
        for verb in sorted({"GET", "POST", "DELETE", "LIST", "SCAN"} - verbs):
            yield "root", verb, path, ""
    yield "weak", "HEAD", path, ""
    yield "root", "GET", f"{path}?help=1", ""


def sweep(share: int = 1) -> Iterator[Case]:
    """Yield a case for each path.

    Only one path in ``share`` also gets the unusual variants, which mostly test code that all paths have in common.
    """
    for area, paths in operations().items():
        for number, (template, entry) in enumerate(paths.items()):
            if template.startswith(_NOT_SWEPT):
                continue
            path = _concrete_path(template)
            case = Case(f"sweep {area}", template, frozenset({area.replace("-v", "")} & MOUNTS.keys()))
            for who, verb, target, body in _request_variants(
                path, set(entry["operations"]), unusual=number % share == 0
            ):
                depth = (
                    1 if "?help" in target else next((d for start, d in _DEPTH.items() if path.startswith(start)), 99)
                )
                case.requests.append(
                    Request(
                        f"{'' if who == 'root' else who + ' '}{verb} {target}{' ' + body if body else ''}",
                        verb,
                        target,
                        who,
                        body,
                        depth=depth,
                        headers=(("Content-Type", "application/merge-patch+json"),) if verb == "PATCH" else (),
                        shape_only="?help" in target or path.startswith(_SHAPE_ONLY),
                    )
                )
            yield case

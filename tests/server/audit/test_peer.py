"""For the same requests, the audit logs of Caveau and a real OpenBao have the same keys and hash the same values."""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from caveau.server.audit.anomalies.access import parse
from caveau.tests.support.peers import Server, bao_server, caveau_server

pytestmark = [pytest.mark.peer, pytest.mark.slow]

REQUESTS: list[tuple[str, str, str, object, dict[str, str]]] = [
    ("POST", "root", "secret/data/a", {"data": {"s": "v", "n": 1, "b": True, "l": ["x", {"y": "z"}], "e": ""}}, {}),
    ("GET", "root", "secret/data/a", None, {}),
    ("GET", "root", "secret/data/a?version=1", None, {}),
    ("GET", "root", "secret/data/a", None, {"X-Vault-Wrap-TTL": "60"}),
    ("GET", "root", "secret/metadata?list=true", None, {}),
    ("GET", "root", "secret/data/none", None, {}),
    ("GET", "root", "nosuch/x", None, {}),
    ("POST", "root", "sys/policies/acl/p", {"policy": 'path "secret/data/a" { capabilities = ["read"] }'}, {}),
    ("POST", "root", "auth/token/create", {"policies": ["p"], "id": "token-p", "num_uses": 3, "ttl": "1h"}, {}),
    ("GET", "token-p", "secret/data/a", None, {}),
    ("GET", "token-p", "secret/data/b", None, {}),
    ("GET", "bogus", "secret/data/a", None, {}),
    ("GET", "", "secret/data/a", None, {}),
    ("GET", "", "sys/internal/ui/mounts", None, {}),
    ("POST", "root", "sys/auth/userpass", {"type": "userpass"}, {}),
    ("POST", "root", "auth/userpass/users/u", {"password": "pw", "token_policies": "p"}, {}),
    ("POST", "", "auth/userpass/login/u", {"password": "pw"}, {}),
    ("POST", "", "auth/userpass/login/u", {"password": "bad"}, {}),
    ("POST", "root", "cubbyhole/x", {"a": "b"}, {}),
    ("GET", "root", "cubbyhole/x", None, {}),
    ("POST", "root", "sys/audit-hash/main", {"input": "v"}, {}),
    ("POST", "root", "sys/config/auditing/request-headers/x-foo", {"hmac": True}, {}),
    ("POST", "root", "sys/config/auditing/request-headers/x-bar", {"hmac": False}, {}),
    ("GET", "root", "cubbyhole/x", None, {"X-Foo": "a", "X-Bar": "b"}),
    ("DELETE", "root", "secret/data/a", None, {}),
    ("GET", "root", "secret/data/a", None, {}),
    ("GET", "root", "secret/metadata/a", None, {}),
    ("GET", "root", "auth/token/lookup-self", None, {}),
    ("GET", "root", "sys/policies/acl/p", None, {}),
    ("GET", "root", "sys/key-status", None, {}),
]
CAVEAU_ONLY = {  # Keys that only Caveau logs.
    "auth.policy_results.rule", "auth.policy_results.reason", "auth.policy_results.denying_policies",
    "request.headers", "request.headers.user-agent.0",  # Vault records these by default.
    "request.mount_accessor", "response.mount_accessor", "response.warnings",
    "response.data.last_updated_by", "response.data.versions.1.created_by", "response.data.versions.1.deleted_by",
}  # fmt: skip
OPENBAO_ONLY = {
    "auth.entity_created",  # Logged for a login.
    "response.data.error", "response.warnings",  # The two servers word these differently.
}  # fmt: skip


def collect_audit_log(start: Callable[[str], AbstractContextManager[Server]], directory: Path) -> list[dict[str, Any]]:
    """Start a dev server with ``start``, send it ``REQUESTS``, and return the resulting audit entries."""
    directory.mkdir()
    log = directory / "audit.log"
    (directory / "c.hcl").write_text(f'audit "file" "main" {{\n options {{ file_path = "{log}" }}\n}}\n')
    with start(f"-config={directory / 'c.hcl'}") as server:
        before = len(log.read_text().splitlines())
        for verb, token, path, body, headers in REQUESTS:
            with closing(HTTPConnection(server.netloc, timeout=120)) as connection:
                all_headers = headers | ({"X-Vault-Token": token} if token else {})
                connection.request(verb, f"/v1/{path}", None if body is None else json.dumps(body), all_headers)
                connection.getresponse().read()
        return [json.loads(line) for line in log.read_text().splitlines()[before:]]


def shape(value: Any, field_path: str = "") -> Iterator[str]:
    """Yield the path of every field in an entry, with its type or whether it is hashed."""
    if isinstance(value, dict):
        yield f"{field_path}: object"
        for key, child in value.items():
            yield from shape(child, f"{field_path}.{key}" if field_path else key)
    elif isinstance(value, list):
        yield f"{field_path}: list"
        for child in value[:1]:
            yield from shape(child, f"{field_path}.0")
    elif isinstance(value, str):
        is_time = value[:4].isdigit() and "T" in value and value.endswith("Z")
        yield f"{field_path}: {'time' if is_time else 'hash' if value.startswith('hmac-sha256:') else 'text'}"
    else:
        yield f"{field_path}: {'null' if value is None else type(value).__name__}"


def field_of(line: str) -> str:
    return line.partition(":")[0]


def is_under(line: str, prefixes: set[str]) -> bool:
    """Return whether the field in ``line`` is one of ``prefixes`` or nested in one."""
    return any(field_of(line) == prefix or field_of(line).startswith(prefix + ".") for prefix in prefixes)


def report_fields(entry: dict[str, Any]) -> tuple[Any, ...] | None:
    """Return the fields that a report extracts from an entry, except those that differ between runs."""
    access = parse(entry)
    if access is None:
        return None
    # OpenBao logs no mount accessor for a denied request, so the accessor is left out.
    generated = {name: bool(getattr(access, name)) for name in ("entity_id", "request_id")}
    return access._replace(time=0, mount_accessor="", **generated)


def test_entries_have_openbao_s_shape(tmp_path: Path) -> None:
    ours = collect_audit_log(caveau_server, tmp_path / "caveau")
    theirs = collect_audit_log(bao_server, tmp_path / "bao")
    assert [(e["type"], e["request"]["path"], e["request"]["operation"]) for e in ours] == [
        (e["type"], e["request"]["path"], e["request"]["operation"]) for e in theirs
    ]
    assert [report_fields(entry) for entry in ours] == [report_fields(entry) for entry in theirs]
    differences = []
    for one, other in zip(ours, theirs, strict=True):
        mine, real = set(shape(one)), set(shape(other))
        # OpenBao logs the response for a deleted version as a string.
        if "response.data.http_raw_body: hash" in real - mine:
            continue
        # Like Vault, Caveau hashes numbers and times that clients sent. OpenBao does not.
        hashed_only_here = {
            f"{field_of(line)}: hash" for line in real if line.endswith((": int", ": float", ": time"))
        } & mine - real
        mine -= hashed_only_here
        real = {line for line in real if f"{field_of(line)}: hash" not in hashed_only_here}
        label = f"{one['type']} {one['request']['operation']} {one['request']['path']}"
        differences += [
            f"{label}: only ours: {line}" for line in sorted(mine - real) if not is_under(line, CAVEAU_ONLY)
        ]
        differences += [
            f"{label}: only theirs: {line}" for line in sorted(real - mine) if not is_under(line, OPENBAO_ONLY)
        ]
    assert differences == []

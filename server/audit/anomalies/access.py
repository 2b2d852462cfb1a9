"""Parses audit entries into `Access` records, and finds the clients that have read a secret."""

from __future__ import annotations

import functools
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from ....framework.clock import parse_rfc3339
from ....framework.records import record_class
from ...access.policy.paths import PathRules, has_wild_segment

_PERMISSION_DENIED = "permission denied"
MAX_READERS: Final = 10_000


class Access(NamedTuple):
    """A completed request, as recorded in the audit log.

    ``time`` is in seconds since the epoch. ``name`` is the token's display name, followed by its role or policies if
    the name alone does not identify it; it is empty for requests without a valid token. ``namespace`` is a path that
    ends in a slash, or empty, and ``path`` and ``mount`` are relative to it. ``read`` is true if the client received
    data that is stored at ``path``.
    """

    time: float
    entity_id: str
    name: str
    operation: str
    namespace: str
    path: str
    mount: str
    address: str
    login: bool = False
    refused: bool = False
    read: bool = False
    namespace_id: str = ""

    @property
    def client(self) -> str:
        """The key that identifies the client: its entity ID, otherwise its token's name, otherwise its address."""
        return self.entity_id or self.name or self.address

    @property
    def full_path(self) -> str:
        return self.namespace + self.path

    def matches_path(self, secret: str) -> bool:
        """Return whether the request was for the path ``secret``, or for a path below it if it ends in a slash.

        ``secret`` may contain ``*`` and ``+``, as in a policy. For KV version 2, ``secret/x`` also matches
        ``secret/data/x``.
        """
        if self._matches_pattern(secret):
            return True
        mount = self.namespace + self.mount
        return secret.startswith(mount) and self._matches_pattern(f"{mount}data/{secret.removeprefix(mount)}")

    def _matches_pattern(self, secret: str) -> bool:
        """Return whether the request's full path matches ``secret``, which is an exact path, a folder, or a pattern
        with policy wildcards.
        """
        if secret.endswith(("/", "*")) or has_wild_segment(secret):
            return _compile_pattern(secret).find(self.full_path) is not None
        return self.full_path == secret


@functools.lru_cache(maxsize=64)
def _compile_pattern(secret: str) -> PathRules[bool]:
    """Compile a path pattern into a matcher. A trailing slash matches everything below the path."""
    return PathRules({secret + "*" * secret.endswith("/"): True})


def parse(entry: Any) -> Access | None:
    """Convert a Caveau, OpenBao or Vault audit entry to an `Access`.

    Returns None for a request entry, because the response entry contains the same information and more. Raises
    KeyError, TypeError, AttributeError or ValueError if ``entry`` is not an audit entry.
    """
    if entry["type"] != "response":
        if entry["type"] == "request" and "path" in entry["request"]:
            return None
        raise ValueError(entry["type"])
    request, response, error = entry["request"], entry.get("response") or {}, entry.get("error") or ""
    namespace = request.get("namespace") or {}
    path: str = request["path"]
    is_login = path.startswith("auth/") and not path.startswith("auth/token/") and bool(response.get("auth"))
    token = entry.get("auth") or {}
    if is_login and not token.get("client_token"):
        token = response["auth"]
    has_token = bool(token.get("client_token"))
    operation = request["operation"]
    access = Access(
        parse_rfc3339(entry["time"]),
        token.get("entity_id") or "",
        _client_name(token) if has_token else "",
        operation,
        namespace.get("path") or "",
        path,
        request.get("mount_point") or "",
        request.get("remote_address") or "",
        login=is_login,
        refused=bool(error) and (_PERMISSION_DENIED in error or (not has_token and path.startswith("auth/"))),
        read=operation == "read" and not error and _has_data(request, response),
        namespace_id=namespace.get("id") or "",
    )
    if set(map(type, access[1:8])) != {str}:
        raise TypeError
    return access


def format_client_name(display_name: str, policies: Sequence[str], entity_id: str, metadata: Mapping[str, str]) -> str:
    """Return a human-readable name for a token's owner: ``userpass-alice``, ``approle (ci)``, ``token (backup)``."""
    if role := metadata.get("role_name"):
        return f"{display_name} ({role})"
    other_policies = [policy for policy in policies if policy not in ("default", display_name)]
    return display_name if entity_id or not other_policies else f"{display_name} ({', '.join(other_policies)})"


def _client_name(token: Mapping[str, Any]) -> str:
    """Return the human-readable name for the ``auth`` object of an audit entry."""
    policies, metadata = token.get("policies") or (), token.get("metadata") or {}
    return format_client_name(token.get("display_name") or "token", policies, token.get("entity_id") or "", metadata)


def _has_data(request: Mapping[str, Any], response: Mapping[str, Any]) -> bool:
    """Return whether an audited response delivered data to the client, directly or in a wrapping token."""
    data = response.get("data")
    if not data:  # A wrapping token that the client did not request means that a control group has yet to approve.
        return bool(response.get("wrap_info") and request.get("wrap_ttl"))
    if isinstance(data, str):  # a single hash for many values
        return True
    if data.get("http_status_code", 200) >= 400:
        return False
    return data.get("data", True) is not None or "metadata" not in data  # otherwise the version is deleted


@record_class(slots=True)
class Reader:
    """The reads of one client from one address. ``last`` is the latest read, and ``first`` the time of the first."""

    last: Access
    first: float
    reads: int = 0


class Readers:
    """Collects the clients that have read ``secret`` (see `Access.matches_path`), with their addresses.

    Requests must be added in chronological order. Only the ``MAX_READERS`` most recent readers are kept.
    """

    def __init__(self, secret: str) -> None:
        self._secret = secret
        self._readers: OrderedDict[tuple[str, str], Reader] = OrderedDict()  # most recent first

    def observe(self, access: Access) -> None:
        """Count ``access`` if it is a read of the secret."""
        if not access.read or not access.matches_path(self._secret):
            return
        key = access.client, access.address
        reader = self._readers.setdefault(key, Reader(access, access.time))
        reader.reads += 1
        reader.last = access
        self._readers.move_to_end(key, last=False)
        if len(self._readers) > MAX_READERS:
            self._readers.popitem()

    def newest_first(self) -> list[Reader]:
        return list(self._readers.values())

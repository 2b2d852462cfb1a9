"""Parses audit entries into `Access` records, and finds the clients that have read a secret."""

import functools
import re
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from ....common.clock import parse_rfc3339
from ....common.records import record_class
from ...access.policy.paths import PathRules, has_wild_segment

_PERMISSION_DENIED = "permission denied"
MAX_READERS: Final = 10_000
_LOGIN_PATH: Final = re.compile(r"auth/(?!token/).+/(?:login|callback)(?:/|$)")
_CHILD_TOKEN_NAME: Final = re.compile(r"token(?:$|[- ])")
_RAW_RESPONSE_FIELDS: Final = frozenset({"http_content_type", "http_raw_body", "http_status_code"})


class Access(NamedTuple):
    """A completed request, as recorded in the audit log.

    ``time`` is in seconds since the epoch. ``name`` is the token's display name, followed by its role or policies if
    the name alone does not identify it; it is empty for requests without a valid token. ``namespace`` is a path that
    ends in a slash, or empty, and ``path`` and ``mount`` are relative to it. ``read`` is true if the client received
    data that is stored at ``path``, or has checked out an LDAP account there.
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
    request_id: str = ""
    mount_accessor: str = ""
    failed: bool = False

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
        ``secret/data/x``. The path of an LDAP library also matches its check-outs.
        """
        paths = [self.full_path]
        # An entry of an earlier release lacks the mount, which is then assumed to end at the first such segment.
        mount = self.mount or f"{self.path.partition('/data/')[0]}/"
        if self.path.startswith(f"{mount}data/"):
            paths.append(self.namespace + mount + self.path.removeprefix(f"{mount}data/"))
        if _is_check_out(self.operation, self.path):
            paths.append(self.full_path.removesuffix("/check-out"))
        if is_pattern(secret):
            return any(_compile_pattern(secret).find(path) is not None for path in paths)
        return secret in paths

    @property
    def is_by_child_token(self) -> bool:
        """Whether the token was created by another, whose holder has chosen its name."""
        return _CHILD_TOKEN_NAME.match(self.name) is not None


def is_pattern(secret: str) -> bool:
    """Return whether a path is a folder, or has the wildcards of a policy."""
    return secret.endswith(("/", "*")) or has_wild_segment(secret)


def _is_check_out(operation: str, path: str) -> bool:
    return operation == "update" and path.endswith("/check-out") and "/library/" in path


def is_failed_login(path: str, *, has_token: bool) -> bool:
    """Return whether a request that has failed was a login. A login ignores any token that is sent with it."""
    return _LOGIN_PATH.match(path) is not None if has_token else path.startswith("auth/")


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
    operation, namespace_path = request["operation"], namespace.get("path") or ""
    mount = request.get("mount_point") or ""
    if not path.startswith(mount):  # OpenBao includes the namespace
        mount = mount.removeprefix(namespace_path)
    has_failed_login = bool(error) and is_failed_login(path, has_token=has_token)
    if has_failed_login and not token.get("entity_id"):  # otherwise each child token's name would be another client
        has_token = False
    access = Access(
        parse_rfc3339(entry["time"]),
        token.get("entity_id") or "",
        _client_name(token) if has_token else "",
        operation,
        namespace_path,
        path,
        mount,
        request.get("remote_address") or "",
        login=is_login,
        refused=has_failed_login or _PERMISSION_DENIED in error,
        read=(operation == "read" or _is_check_out(operation, path)) and not error and _has_data(request, response),
        namespace_id=namespace.get("id") or "",
        request_id=str(request.get("id") or ""),
        mount_accessor=str(request.get("mount_accessor") or ""),
        failed=bool(error),
    )
    if set(map(type, access[1:8])) != {str}:
        raise TypeError
    return access


def format_client_name(display_name: str, policies: Sequence[str], entity_id: str, metadata: Mapping[str, str]) -> str:
    """Return a human-readable name for a token's owner: ``userpass-alice``, ``approle (ci)``, ``token (backup)``."""
    if (role := metadata.get("role_name")) and not _CHILD_TOKEN_NAME.match(display_name):  # its creator sets that
        return f"{display_name} ({role})"
    other_policies = [policy for policy in policies if policy not in ("default", display_name)]
    return display_name if entity_id or not other_policies else f"{display_name} ({', '.join(other_policies)})"


def _client_name(token: Mapping[str, Any]) -> str:
    """Return the human-readable name for the ``auth`` object of an audit entry."""
    policies, metadata = token.get("policies") or (), token.get("metadata") or {}
    return format_client_name(token.get("display_name") or "token", policies, token.get("entity_id") or "", metadata)


def _has_data(request: Mapping[str, Any], response: Mapping[str, Any]) -> bool:
    """Return whether an audited response delivered data to the client, directly or in a wrapping token."""
    data, wrap_info = response.get("data"), response.get("wrap_info")
    if not data:
        if not wrap_info or wrap_info.get("awaits_approval"):
            return False
        # In other logs, a held request shows only in a wrapping token that outlives what the client has asked for.
        return bool(0 < wrap_info.get("ttl", 1) <= (request.get("wrap_ttl") or 0))
    if isinstance(data, str):  # a single hash for many values
        return True
    # A secret of KV version 1 can have fields with any of these names, so only the exact forms are recognized.
    status = data.get("http_status_code")
    if isinstance(status, int) and data.keys() <= _RAW_RESPONSE_FIELDS:
        return status < 400
    is_deleted_version = data.keys() == {"data", "metadata"} and data["data"] is None
    return not (is_deleted_version and isinstance(data["metadata"], dict))


@record_class(slots=True)
class Reader:
    """The reads of one client from one address. ``last`` is the latest read, and ``first`` the time of the first."""

    last: Access
    first: float
    reads: int = 0


class Readers:
    """Collects the clients that have read ``secret`` (see `Access.matches_path`), with their addresses.

    Requests must be added in chronological order. Only the ``MAX_READERS`` most recent readers are kept, and
    ``is_truncated`` tells whether there were more.
    """

    def __init__(self, secret: str) -> None:
        self._secret = secret
        self._readers: OrderedDict[tuple[str, str], Reader] = OrderedDict()  # most recent first
        self._login_names: dict[str, str] = {}  # by entity ID
        self.is_truncated = False

    def observe(self, access: Access) -> None:
        """Count ``access`` if it is a read of the secret."""
        if access.entity_id and not access.is_by_child_token and len(self._login_names) < 10 * MAX_READERS:
            self._login_names[access.entity_id] = access.name
        if not access.read or not access.matches_path(self._secret):
            return
        key = access.client, access.address
        reader = self._readers.setdefault(key, Reader(access, access.time))
        reader.reads += 1
        reader.last = access
        self._readers.move_to_end(key, last=False)
        if len(self._readers) > MAX_READERS:
            self._readers.popitem()
            self.is_truncated = True

    def name_of(self, reader: Reader) -> str:
        """Return the name of a reader's login if the log has it, because a user can give a child token any name."""
        last = reader.last
        return self._login_names.get(last.entity_id, last.name) if last.is_by_child_token else last.name

    def newest_first(self) -> list[Reader]:
        return list(self._readers.values())

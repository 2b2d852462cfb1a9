"""The data sources of templates: secrets and files. Each is read once for all templates, and kept up to date."""

import hashlib
import json
import logging
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from ..cli.http.client import APIError, Client, ClientError
from ..common.host.paths import exists
from ..common.logs.logs import values
from ..server.config import ConfigError
from .config import MODE, FileTemplateConfig, TemplatesConfig
from .files import Destination, read_regular_file
from .held_secret import HeldSecret, SecretNotFound, read_secret, read_version
from .kv_versions import Offer, Version, version_of
from .lifetimes import (
    TOKEN_REPLACED,
    RenewalPlan,
    is_temporary,
    plan_reread,
)
from .persistence import Persistence
from .pki_cert import PkiCertificates
from .template import FUNCTIONS, Scratch, Struct, TemplateError, from_json

_log = logging.getLogger("caveau.agent.template")

_UNUSED = "no template uses it"
_EMPTY_WRITE = "write"
_SAVED_KEY_PREFIX = "secret/"
_FILE_POLL_SECONDS = 2.0


class Key(NamedTuple):
    """Identifies a source. ``kind`` is the name of the template function or ``_EMPTY_WRITE``, and ``given`` are the
    parameters of a write.
    """

    kind: str
    path: str
    given: tuple[tuple[str, str], ...] = ()

    @property
    def saved_name(self) -> str:
        """The name under which the secret is persisted. It is a hash, because the parameters may be secret."""
        return f"{_SAVED_KEY_PREFIX}{hashlib.sha256(json.dumps(self).encode()).hexdigest()}"


class Sources:
    """A cache of the secrets and files that templates read. It is not thread-safe.

    Leased secrets are persisted in ``saved`` for the next agent run. Certificates are recovered from the rendered
    files, which are listed in ``destinations``.
    """

    def __init__(
        self,
        client: Client,
        config: TemplatesConfig,
        saved: Persistence | None = None,
        clock: Callable[[], float] = time.monotonic,
        destinations: Sequence[str] = (),
    ) -> None:
        self._client, self._config, self._clock = client, config, clock
        self._saved = saved or Persistence()
        self._entries: dict[Key, HeldSecret] = {}
        self._mounts: dict[str, bool] = {}  # whether they are KV version 2
        self._kv_mounts: set[str] = set()  # of either version
        self._certificates = PkiCertificates(config, clock, destinations)

    def set_token(self, token: str) -> None:
        """Switch to a new token and clear the cache, because leases are revoked with the token that created them."""
        self._client = self._client.with_settings(token=token)
        for entry in self._entries.values():
            entry.give_up(TOKEN_REPLACED)
        self._entries.clear()
        self._certificates.retry_unusable()

    def evict_unused(self, used: set[Key]) -> None:
        """Remove every secret and file that is not in ``used`` from this cache and from the persistent cache. Also
        discard restored entries that no template has claimed.
        """
        for key in self._entries.keys() - used:
            self._entries.pop(key).give_up(_UNUSED)
            self._saved.remove(key.saved_name)
        for _, record in self._saved.restored_with_prefix(_SAVED_KEY_PREFIX):
            self._secret_entry(record["secret"], self._clock()).give_up(_UNUSED)
        self._saved.discard_restored(_SAVED_KEY_PREFIX)
        self._certificates.retain(used)

    @property
    def due(self) -> float:
        """The time at which the next entry must be renewed or read again."""
        return min((entry.plan.due for entry in self._entries.values()), default=float("inf"))

    def refresh(self, on_error: Callable[[Key, Exception], float]) -> Iterator[tuple[Key, bool]]:
        """Renew or reread the entries that are due. Yields the key of each that succeeded, and whether its value
        changed.

        ``on_error`` is called for each failure, and returns the seconds until the next attempt. The other entries are
        delayed too only if the server is unreachable.
        """
        now = self._clock()
        for key, entry in list(self._entries.items()):
            if entry.plan.due > now:
                continue
            try:
                fresh = entry if self._renew(entry) else self._read(key).replacing(entry)
            except (ClientError, SecretNotFound, OSError, TemplateError) as error:
                until = self._clock() + on_error(key, error)
                unreachable = isinstance(error, ClientError) and not isinstance(error, APIError)
                for delayed in self._entries.values() if unreachable else (entry,):
                    delayed.plan = delayed.plan._replace(due=max(delayed.plan.due, until))
                if unreachable:
                    return
                continue
            self._entries[key] = fresh
            yield key, fresh.value != entry.value

    def get(self, key: Key, destination: str = "") -> Any:
        """Return the value for a template that renders to ``destination``, reading it if it is not cached.

        Raises ClientError, OSError, Missing or TemplateError if it cannot be read.
        """
        if key not in self._entries and key.kind == "pkiCert":
            self._entries[key] = self._certificates.get(self._client, key, destination)
        elif key not in self._entries:
            self._entries[key] = self._restore(key) or self._read(key)
        return self._entries[key].value

    def versions(self, keys: set[Key]) -> dict[str, Offer]:
        """Return the versions of those of the sources that are secrets in KV version 2, by path."""
        return {
            key.path: Offer(version, partial(self._read_version, key.path))
            for key in keys
            if key in self._entries and (version := self._entries[key].version)
        }

    def _read_version(self, path: str, number: int) -> Version:
        name = path.partition("?")[0]
        return version_of(read_version(self._client, self.data_path(name), number)[1])

    def functions(self, used: set[Key], destination: str = "", sandbox: str = "") -> Mapping[str, Callable[..., Any]]:
        """Return the functions available to a template. The key of every source that they read is added to ``used``."""

        def get(kind: str, path: str, args: tuple[str, ...] = ()) -> Any:
            key = Key(kind, path.strip().strip("/") if kind != "file" else path, tuple(_parse_pairs(args)))
            used.add(key)
            return self.get(key, destination)

        def secret(path: str, *args: str) -> Any:
            if not args or any(args):
                return get("secret", path, args)
            return get(_EMPTY_WRITE, path)  # With only empty arguments, Vault Agent writes.

        def secrets(path: str) -> Any:
            return get("secrets", path)

        def certificate(path: str, *args: str) -> Any:
            return get("pkiCert", path, args)

        def file(path: str) -> Any:
            if sandbox and not Path(path).resolve().is_relative_to(Path(sandbox).resolve()):
                raise TemplateError(f"{path} is outside of sandbox_path")
            return get("file", path) if path else ""

        def write_to_file(path: str, user: str, group: str, perms: str, *args: str) -> str:
            return _write_to_file(self.versions(used), path, user, group, perms, *args)

        scratch = Scratch().as_struct()
        source_functions: dict[str, Callable[..., Any]] = {
            "secret": secret,
            "secrets": secrets,
            "pkiCert": certificate,
            "file": file,
            "scratch": lambda: scratch,
            "writeToFile": write_to_file,
        }
        return FUNCTIONS | source_functions

    def _restore(self, key: Key) -> HeldSecret | None:
        """Restore a secret from the previous agent run, if its lease can still be renewed."""
        record = self._saved.restored.get(key.saved_name)
        if record is None:
            return None
        entry = self._secret_entry(record["secret"], self._clock())
        if record["token"] != self._client.settings.token:  # Leases are revoked with the token that created them.
            entry.give_up(TOKEN_REPLACED)
        renewed = self._renew(entry)
        del self._saved.restored[key.saved_name]
        return entry if renewed else None

    def _renew(self, entry: HeldSecret) -> bool:
        return entry.renew(self._client, self._clock, self._config.lease_renewal_threshold)

    def _read(self, key: Key) -> HeldSecret:
        """Fetch a source from the server or the disk, and return a new cache entry."""
        match key.kind:
            case "file":
                content = Path(key.path).read_bytes().decode(errors="surrogateescape")  # A key store is binary.
                return HeldSecret(content, self._plan_reread(_FILE_POLL_SECONDS))
            case "secrets":
                return HeldSecret(
                    self._list_secrets(key.path), self._plan_reread(self._config.static_secret_render_interval)
                )
            case "pkiCert":
                return self._certificates.get(self._client, key)
        requested = self._clock()
        secret = self._write_secret(key) if key.given or key.kind == _EMPTY_WRITE else self._read_secret(key.path)
        _log.debug("read", extra=values(path=key.path))
        if not secret:
            return HeldSecret(None, self._plan_reread(self._config.static_secret_render_interval))
        is_kv = any(f"{key.path}/".startswith(mount) for mount in self._kv_mounts & self._mounts.keys())
        entry = self._secret_entry(secret, requested, is_kv=is_kv)
        with suppress(KeyError, TypeError, ValueError):  # Only a read from KV version 2 has such metadata.
            if is_kv and secret["data"]["metadata"]["version"] > 0:
                entry.version = version_of(secret["data"]["metadata"])
        if entry.plan.renews:
            self._saved.put(key.saved_name, {"token": self._client.settings.token, "secret": secret})
        return entry

    def _plan_reread(self, seconds: float) -> RenewalPlan:
        """Return a plan to read a source again after about ``seconds``."""
        return plan_reread(self._clock(), seconds)

    def _read_secret(self, path: str) -> dict[str, Any]:
        """Read a secret. Raises SecretNotFound if it does not exist or has been deleted."""
        path, _, query = path.partition("?")
        try:
            return read_secret(self._client, self.data_path(path), query, name=path)
        except SecretNotFound:
            self._mounts.clear()  # the mount may have been upgraded or replaced
            raise

    def _write_secret(self, key: Key) -> dict[str, Any] | None:
        """Write the key's parameters to its path, and return the response."""
        path, params = self.data_path(key.path), dict(key.given)
        has_versions = any(is_kv and path.startswith(f"{mount}data/") for mount, is_kv in self._mounts.items())
        body = {"data": params} if has_versions and params else params  # An empty write must not erase a KV secret.
        return self._client.with_settings(returns_held=True).write(path, body)

    def _list_secrets(self, path: str) -> list[Any]:
        """List the keys at a path. As in Vault, an empty result is not an error."""
        list_path = self.data_path(path, "metadata")
        if names := self._list_keys(list_path):
            return names
        self._mounts.clear()  # as in _read_secret
        new_path = self.data_path(path, "metadata")
        return [] if new_path == list_path else self._list_keys(new_path)

    def _list_keys(self, path: str) -> list[Any]:
        return list(((self._client.list(path) or {}).get("data") or {}).get("keys") or [])

    def data_path(self, path: str, segment: str = "data") -> str:
        """Return the API path for ``path``, inserting ``segment`` on a KV version 2 mount if the template omitted
        it.
        """
        mount = next((prefix for prefix in self._mounts if f"{path}/".startswith(prefix)), None)
        if mount is None:
            try:
                mount_info = self._client.request_data("GET", f"sys/internal/ui/mounts/{path}")
            except APIError as error:
                if is_temporary(error.status):
                    raise
                return path
            mount = str(mount_info.get("path") or "")
            is_kv = mount_info.get("type") in ("kv", "generic")
            if mount:
                self._mounts[mount] = is_kv and (mount_info.get("options") or {}).get("version") == "2"
                self._kv_mounts = self._kv_mounts | {mount} if is_kv else self._kv_mounts - {mount}
        if not self._mounts.get(mount):
            return path
        relative = f"{path}/".removeprefix(mount).rstrip("/")
        is_complete = relative.startswith(("data/", "metadata/", "subkeys/")) or relative == segment == "metadata"
        return path if is_complete else f"{mount}{segment}/{relative}".rstrip("/")

    def _secret_entry(self, secret: dict[str, Any], requested: float, *, is_kv: bool = False) -> HeldSecret:
        """Build a cache entry for a secret, with the time at which it must be renewed or read again."""
        interval, threshold = self._config.static_secret_render_interval, self._config.lease_renewal_threshold
        return HeldSecret.from_response(secret, _to_struct(secret), requested, interval, threshold, is_kv=is_kv)


def _write_to_file(versions: Mapping[str, Offer], path: str, user: str, group: str, perms: str, *args: str) -> str:
    """Implement ``writeToFile``. ``args`` are an optional string of flags ("append", "newline"), then the content."""
    *options, content = args or ("",)
    flags = {flag.strip() for option in options for flag in option.split(",") if flag.strip()}
    if len(options) > 1 or flags - {"append", "newline"}:
        raise TemplateError('writeToFile: the option must be "append", "newline" or "append,newline"')
    try:
        text = content + ("\n" if "newline" in flags else "")
        if "append" in flags and exists(Path(path)):
            text = read_regular_file(Path(path)).decode(errors="surrogateescape") + text
        config = FileTemplateConfig(
            origin="writeToFile", destination=path, user=user, group=group, perms=MODE.parse(perms)
        )
        Destination(config).write(text.encode(errors="surrogateescape"), versions, is_partial=True)
    except ConfigError as error:  # its message already starts with the origin
        raise TemplateError(str(error)) from None
    except ValueError as error:
        raise TemplateError(f"writeToFile: {error}") from None
    return ""


def _parse_pairs(args: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    """Parse ``name=value`` arguments. Raises TemplateError if one has no equals sign."""
    for arg in filter(None, args):
        name, separator, value = arg.partition("=")
        if not separator:
            raise TemplateError("parameters must have the form name=value")
        yield name.strip(), value.strip()


def _to_struct(secret: dict[str, Any]) -> Struct:
    """Convert a secret to a struct with the field names that templates use."""
    auth, wrap = secret.get("auth"), secret.get("wrap_info")
    return Struct("secret", {
        "RequestID": secret.get("request_id") or "", "LeaseID": secret.get("lease_id") or "",
        "LeaseDuration": secret.get("lease_duration") or 0, "Renewable": bool(secret.get("renewable")),
        "Data": from_json(secret.get("data") or {}), "Warnings": secret.get("warnings") or [],
        "Auth": auth and Struct("auth", {
            "ClientToken": auth.get("client_token") or "", "Accessor": auth.get("accessor") or "",
            "Policies": auth.get("policies") or [], "Metadata": auth.get("metadata") or {},
            "LeaseDuration": auth.get("lease_duration") or 0, "Renewable": bool(auth.get("renewable")),
        }),
        "WrapInfo": wrap and Struct("wrap_info", {
            "Token": wrap.get("token") or "", "TTL": wrap.get("ttl") or 0,
            "CreationTime": wrap.get("creation_time") or "", "WrappedAccessor": wrap.get("wrapped_accessor") or "",
        }),
    })  # fmt: skip

"""What templates read: secrets and files. Each is read once for all templates, and kept up to date."""

from __future__ import annotations

import contextlib
import hashlib
import json
import logging
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qs

from ..cli.client import APIError, Client, ClientError
from ..framework.files import decoded
from ..framework.records import dataclass
from ..server.config import ConfigError
from ..server.logs.logs import values
from .certificates import Issued, issued, kept
from .config import MODE, FileTemplateConfig, TemplatesConfig
from .files import Destination
from .lifetimes import Plan, is_temporary, plan, spread
from .saved import Saved
from .template import FUNCTIONS, Scratch, Struct, TemplateError, from_json

_log = logging.getLogger("caveau.agent.template")

_SAVED = "secret/"
_FILE_SECONDS = 2.0  # between looks at a file


class Missing(Exception):
    """A secret does not exist."""


class Key(NamedTuple):
    """What is read: ``kind`` is the name of the template's function. ``given`` are the parameters of a write."""

    kind: str
    path: str
    given: tuple[tuple[str, str], ...] = ()

    @property
    def saved_name(self) -> str:
        """Does not show the parameters, which may be secret."""
        return f"{_SAVED}{hashlib.sha256(json.dumps(self).encode()).hexdigest()}"


@dataclass(slots=True)
class _Entry:
    value: Any = field(repr=False)
    plan: Plan
    lease: str = ""
    token: str = field(default="", repr=False)  # if the secret is a token
    first_ttl: float = 0.0


class Sources:
    """Use it from one thread. ``clock`` measures durations. Secrets with a lease are ``saved`` for the next agent.
    Certificates are in the rendered files, the ``destinations``."""

    def __init__(
        self,
        client: Client,
        config: TemplatesConfig,
        saved: Saved | None = None,
        clock: Callable[[], float] = time.monotonic,
        destinations: Sequence[str] = (),
    ) -> None:
        self._destinations = destinations
        self._client, self._config, self._clock = client, config, clock
        self._saved = saved or Saved()
        self._entries: dict[Key, _Entry] = {}
        self._mounts: dict[str, bool] = {}  # whether they are KV version 2

    def use(self, token: str) -> None:
        """Read everything again with a new token, because leases end with the token that created them."""
        self._client = self._client.with_(token=token)
        self._entries.clear()

    def forget_unused(self, used: set[Key]) -> None:
        for key in self._entries.keys() - used:
            del self._entries[key]
            self._saved.remove(key.saved_name)
        self._saved.forget(_SAVED)

    @property
    def due(self) -> float:
        """When ``refresh`` has something to do."""
        return min((entry.plan.due for entry in self._entries.values()), default=float("inf"))

    def refresh(self, on_error: Callable[[Key, Exception], float]) -> Iterator[tuple[Key, bool]]:
        """Renew or read again what is due. Yields what this was possible for, and whether its value has changed.

        ``on_error`` gets the errors of others, and returns how many seconds to wait until the next attempt. Only if the
        server cannot be reached, the rest waits too.
        """
        now = self._clock()
        for key, entry in list(self._entries.items()):
            if entry.plan.due > now:
                continue
            try:
                renewed = entry.plan.renews and self._renewed(key, entry)
                fresh = entry if renewed else self._read(key)
            except (ClientError, Missing, OSError, TemplateError) as error:
                until = self._clock() + on_error(key, error)
                unreachable = isinstance(error, ClientError) and not isinstance(error, APIError)
                for each in self._entries.values() if unreachable else (entry,):
                    each.plan = each.plan._replace(due=max(each.plan.due, until))
                if unreachable:
                    return
                continue
            self._entries[key] = fresh
            yield key, fresh.value != entry.value

    def get(self, key: Key, destination: str = "") -> Any:
        """The value for a template with this destination. It is read if it is not known.

        Raises ClientError, OSError, Missing and TemplateError.
        """
        if key not in self._entries:
            restored = self._kept(key, destination) if key.kind == "pkiCert" else self._restored(key)
            self._entries[key] = restored or self._read(key)
        return self._entries[key].value

    def functions(self, used: set[Key], destination: str = "", sandbox: str = "") -> Mapping[str, Callable[..., Any]]:
        """The functions for a template. ``used`` gets everything that it reads."""

        def get(kind: str, path: str, given: tuple[str, ...] = ()) -> Any:
            key = Key(kind, path.strip().strip("/") if kind != "file" else path, tuple(_pairs(given)))
            used.add(key)
            return self.get(key, destination)

        def secret(path: str, *given: str) -> Any:
            return get("secret", path, given)

        def secrets(path: str) -> Any:
            return get("secrets", path)

        def certificate(path: str, *given: str) -> Any:
            return get("pkiCert", path, given)

        def file(path: str) -> Any:
            if sandbox and not Path(path).resolve().is_relative_to(Path(sandbox).resolve()):
                raise TemplateError(f"{path} is outside of sandbox_path")
            return get("file", path) if path else ""

        scratch = Scratch().as_struct()
        own: dict[str, Callable[..., Any]] = {
            "secret": secret,
            "secrets": secrets,
            "pkiCert": certificate,
            "file": file,
            "scratch": lambda: scratch,
            "writeToFile": _write,
        }
        return FUNCTIONS | own

    def _restored(self, key: Key) -> _Entry | None:
        """The secret that the last agent had, if the lease can still be renewed."""
        found = self._saved.restored.get(key.saved_name)
        if found is None:
            return None
        entry = self._leased(found["secret"])
        # Leases end with the token that created them.
        renewed = found["token"] == self._client.settings.token and self._renewed(key, entry)
        del self._saved.restored[key.saved_name]
        return entry if renewed else None

    def _renewed(self, key: Key, entry: _Entry) -> bool:
        """Renew the lease of a secret. If that is impossible, the secret has to be read again."""
        try:
            if entry.token:
                answer = self._client.with_(token=entry.token).write("auth/token/renew-self", {}) or {}
                answer = answer.get("auth") or {}
            else:
                answer = self._client.write("sys/leases/renew", {"lease_id": entry.lease}) or {}
        except ClientError as error:
            if isinstance(error, APIError) and not is_temporary(error.status):
                _log.info("a lease has ended", extra=values(path=key.path))
                return False
            raise
        ttl, renewable = float(answer.get("lease_duration") or 0), bool(answer.get("renewable"))
        entry.plan = plan(self._clock(), ttl, entry.first_ttl, renewable, self._config.lease_renewal_threshold)
        return ttl > 0

    def _read(self, key: Key) -> _Entry:
        match key.kind:
            case "file":
                return _Entry(_content(Path(key.path)), self._again(_FILE_SECONDS))
            case "secrets":
                return _Entry(self._listed(key.path), self._again(self._config.static_secret_render_interval))
            case "pkiCert":
                return self._issued(key)
        secret = self._written(key) if key.given else self._found(key.path)
        _log.debug("read", extra=values(path=key.path))
        if not secret:
            return _Entry(None, self._again(self._config.static_secret_render_interval))
        entry = self._leased(secret)
        if entry.plan.renews:
            self._saved.put(key.saved_name, {"token": self._client.settings.token, "secret": secret})
        return entry

    def _again(self, seconds: float) -> Plan:
        return Plan(self._clock() + spread(seconds), False, 0)

    def _found(self, path: str) -> dict[str, Any]:
        path, _, query = path.partition("?")
        secret = self._client.read(self.data_path(path), query=parse_qs(query)) or {}
        data = secret.get("data") or {}
        metadata = data.get("metadata")
        is_deleted = isinstance(metadata, dict) and metadata.get("deletion_time") and data.get("data") is None
        if is_deleted or not any(secret.get(part) is not None for part in ("data", "auth", "wrap_info")):
            self._mounts.clear()  # an engine may have versions now, or may be another one
            raise Missing(f"no secret exists at {path}")
        return secret

    def _written(self, key: Key) -> dict[str, Any] | None:
        path, given = self.data_path(key.path), dict(key.given)
        has_versions = any(is_kv and path.startswith(f"{mount}data/") for mount, is_kv in self._mounts.items())
        return self._client.write(path, {"data": given} if has_versions else given)

    def _listed(self, path: str) -> list[Any]:
        """The names at a path. As in Vault, it is no error if there are none."""
        asked = self.data_path(path, "metadata")
        if names := self._names(asked):
            return names
        self._mounts.clear()  # as in _found
        now = self.data_path(path, "metadata")
        return [] if now == asked else self._names(now)

    def _names(self, path: str) -> list[Any]:
        return list(((self._client.list(path) or {}).get("data") or {}).get("keys") or [])

    def data_path(self, path: str, part: str = "data") -> str:
        """The path in the API. Templates may omit the ``data/`` of KV version 2."""
        mount = next((known for known in self._mounts if f"{path}/".startswith(known)), None)
        if mount is None:
            try:
                found = self._client.answer("GET", f"sys/internal/ui/mounts/{path}")
            except APIError as error:
                if is_temporary(error.status):
                    raise
                return path
            mount = str(found.get("path") or "")
            is_kv = found.get("type") in ("kv", "generic") and (found.get("options") or {}).get("version") == "2"
            if mount:
                self._mounts[mount] = is_kv
        if not self._mounts.get(mount):
            return path
        inner = f"{path}/".removeprefix(mount).rstrip("/")
        is_complete = inner.startswith(("data/", "metadata/", "subkeys/")) or inner == part == "metadata"
        return path if is_complete else f"{mount}{part}/{inner}".rstrip("/")

    def _leased(self, secret: dict[str, Any]) -> _Entry:
        """An entry for a secret, with the time at which it must be renewed or read again."""
        data, auth = secret.get("data") or {}, secret.get("auth") or {}
        lease, now = str(secret.get("lease_id") or ""), self._clock()
        ttl = float(auth.get("lease_duration") or secret.get("lease_duration") or 0)
        renewable = bool(auth.get("renewable") if auth else secret.get("renewable"))
        share = self._config.lease_renewal_threshold
        if lease or auth:
            when = plan(now, ttl, ttl, renewable, share) if ttl else self._again(1e9)
        elif "certificate" in data and isinstance(data.get("expiration"), int):
            when = plan(now, max(data["expiration"] - time.time(), 1.0), 0, False, share)
        elif data.keys() & {"rotation_period", "rotation_schedule"} and isinstance(data.get("ttl"), int):
            when = Plan(now + data["ttl"] + 1, False, 0)  # a password that changes at a certain time
        elif "secret_id" in data and isinstance(data.get("secret_id_ttl"), int) and data["secret_id_ttl"]:
            when = plan(now, data["secret_id_ttl"], 0, False, share)
        else:
            interval = self._config.static_secret_render_interval
            when = self._again(min(ttl, interval) if ttl else interval)
        token = str(auth.get("client_token") or "")
        return _Entry(_struct(secret), when, lease, token, ttl)

    def _kept(self, key: Key, destination: str) -> _Entry | None:
        """The certificate in the rendered file, unless it expires soon."""
        texts = {}
        for path in {destination, *self._destinations}:
            with contextlib.suppress(OSError):
                texts[path] = Path(path).read_text(errors="replace")
        found = kept(texts.pop(destination, ""), texts.values(), dict(key.given))
        return self._certificate(found) if found and found.lasts(time.time()) else None

    def _issued(self, key: Key) -> _Entry:
        found = issued((self._client.write(key.path, dict(key.given)) or {}).get("data") or {})
        if found is None:
            raise Missing(f"{key.path} has issued no certificate")
        return self._certificate(found)

    def _certificate(self, found: Issued) -> _Entry:
        ca = found.chain[0] if found.chain else ""
        parts = {"Cert": found.cert, "Key": found.key, "CA": ca, "CAChain": list(found.chain)}
        value = Struct("certificate", {**parts, "Data": Struct("certificate", parts)})
        return _Entry(value, plan(self._clock(), max(found.ends - time.time(), 1.0), 0, False))


def _content(path: Path) -> str:
    """The content of a file, which may be binary, such as a key store."""
    raw = path.read_bytes()
    try:
        return decoded(raw)
    except UnicodeDecodeError:
        return raw.decode(errors="surrogateescape")


def _write(path: str, user: str, group: str, perms: str, *more: str) -> str:
    """Write a further file. ``more``: optionally "append" and "newline" in one text, and the content."""
    *options, content = more or ("",)
    flags = {flag.strip() for each in options for flag in each.split(",") if flag.strip()}
    if len(options) > 1 or flags - {"append", "newline"}:
        raise TemplateError('writeToFile: the option must be "append", "newline" or "append,newline"')
    try:
        written = content + ("\n" if "newline" in flags else "")
        if "append" in flags and Path(path).exists():
            written = Path(path).read_bytes().decode(errors="surrogateescape") + written
        config = FileTemplateConfig(
            origin="writeToFile", destination=path, user=user, group=group, perms=MODE.parse(perms)
        )
        Destination(config).write(written.encode(errors="surrogateescape"))
    except (ValueError, ConfigError) as error:
        raise TemplateError(f"writeToFile: {error}") from None
    return ""


def _pairs(given: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    for each in filter(None, given):
        name, found, value = each.partition("=")
        if not found:
            raise TemplateError("parameters are written as name=value")
        yield name.strip(), value.strip()


def _struct(secret: dict[str, Any]) -> Struct:
    """A secret with the field names of templates."""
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

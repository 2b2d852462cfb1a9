"""``sys/mounts`` and ``sys/auth``: enables, disables and tunes secrets engines and auth methods."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field, replace
from typing import Annotated, Any

from ...common.errors import InvalidRequest, MultipleErrors, UnsupportedOperation
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.concurrency.tasks import shield
from ...framework.leniency import vault_would_reject
from ...framework.misspellings import reject_misspelled_restrictions
from ...framework.params import specs_of
from ...framework.storage import ReadView
from ...framework.vault_types import check_values, duration_problem, integer_problem
from ...framework.wire import INT, MAP, PAIRS, PATH_NAME, parse_bool, parse_duration, whole_seconds
from ...plugins import Kind
from ..access.handler_checks import authorize_as
from ..access.leases.revocations import Revocations
from ..access.quotas.quotas import Quotas
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..config import ServerConfig
from ..config.model import LOCKOUT_TYPES
from ..mounts import catalog
from ..mounts.catalog import normalize_version
from ..mounts.mounts import (
    CASE_SENSITIVE_TYPES,
    NOT_CHOSEN,
    SINGLETONS,
    SYSTEM_TYPES,
    Mount,
    MountConfig,
    MountEntry,
    Router,
    clean_path,
)
from ..mounts.route_groups import RouteGroup
from ..namespaces.intents import Intents
from ..namespaces.mount_table import MountTable, has_leases

PROTECTED_PREFIXES = (*SINGLETONS, "auth/", "audit/")
TYPE_ALIASES = {"generic": ("kv", {}), "kv-v1": ("kv", {"version": "1"}), "kv-v2": ("kv", {"version": "2"})}
"""Mount types that are aliases for another type with certain options."""
_TOKEN_TYPES = ("default-service", "default-batch", "service", "batch", "")
_VISIBILITIES = ("", "unauth", "hidden")
_UNTUNABLE_SETTINGS = frozenset({
    "default_lease_ttl", "max_lease_ttl", "listing_visibility", "description", "options", "passthrough_request_headers",
    "allowed_response_headers",
})  # fmt: skip
"""Settings of ``sys/`` and ``cubbyhole/`` that cannot be changed."""
_BUILTIN_SUFFIX = "+builtin"
"""The version suffix of built-in engines. In Vault, each has its own version, such as ``v0.26.2+builtin``."""


class MountPath(Params):
    path: Annotated[str, Field("Path of the mount.", PATH_NAME)]


class EnableParams(MountPath):
    type: Annotated[str, Field("Type of engine or auth method, such as kv.")] = ""
    description: Annotated[str, Field("Description of the mount.")] = ""
    config: Annotated[
        dict[str, Any], Field("Mount settings, as for tune, such as default_lease_ttl and max_lease_ttl.", MAP)
    ] = field(default_factory=dict)
    options: Annotated[dict[str, str], Field("Engine options, such as version for the KV engine.", PAIRS)] = field(
        default_factory=dict
    )
    local: Annotated[bool, Field("Keep the mount out of replication.")] = False
    seal_wrap: Annotated[bool, Field("Request additional encryption with the seal.")] = False
    external_entropy_access: Annotated[bool, Field("Allow the engine to use the seal's source of entropy.")] = False
    plugin_name: Annotated[str, Field("Deprecated way to specify the type, when type is set to plugin.")] = ""
    plugin_version: Annotated[str, Field("Version of the plugin to use. Defaults to the installed version.")] = ""


class ConfigFields(Params, fields_of=MountConfig):
    plugin_name: Annotated[str, Field("Deprecated way to specify the type.", deprecated=True)] = ""


class TuneParams(ConfigFields, MountPath):
    description: Annotated[str, Field("Human-readable description of the mount.")] = ""
    options: Annotated[dict[str, str], Field("Options of the engine; merged with the existing ones.", PAIRS)] = field(
        default_factory=dict
    )
    plugin_version: Annotated[str, Field("Version of the plugin to use. Defaults to the installed version.")] = ""


def _table_and_point(req: CoreRequest, p: MountPath) -> tuple[str, str]:
    """Return the mount table and mount point that a request addresses. Auth methods are at both ``sys/auth/PATH`` and
    ``sys/mounts/auth/PATH``.
    """
    table = req.path.partition("/")[0]
    return table, f"{'auth/' if table == 'auth' else ''}{p.path}/"


class MountRoutes(RouteGroup):
    router: Router
    mounts: MountTable
    revocations: Revocations
    intents: Intents
    quotas: Callable[[], Quotas]
    config: Callable[[], ServerConfig]
    check_grants: Callable[[CoreRequest, Mount, MountEntry], Awaitable[None]]

    @read("mounts", "auth", in_namespaces=True, node="any")
    async def list_mounts(self, req: CoreRequest, p: NoParams) -> Response:
        """List the mounted secrets engines. At ``sys/auth``, list the enabled auth methods."""
        mounts = [mount for mount in self.router if mount.entry.table == req.path.strip("/")]
        return Response(data={mount.entry.path: mount.without_engine().describe() for mount in mounts}, flat=True)

    @read("mounts/{path:some}", in_namespaces=True, node="any")
    @read("auth/{path:some}", sudo=True, in_namespaces=True, node="any")
    async def read_mount(self, req: CoreRequest, p: MountPath) -> Response:
        """Read the configuration of a mount."""
        table, point = _table_and_point(req, p)
        mount = self.router.get(point)
        if mount is None:
            label = "auth engine" if table == "auth" else "secret engine mount"
            raise InvalidRequest(f"No {label} at {p.path}/")
        return Response(data=mount.without_engine().describe(), flat=True)

    @update("mounts/{path:some}", in_namespaces=True, checks_absence=True)
    @update("auth/{path:some}", sudo=True, in_namespaces=True, checks_absence=True)
    async def enable_mount(self, req: CoreRequest, p: EnableParams) -> Response | None:
        """Mount a secrets engine or an auth method at a path."""
        is_auth = _table_and_point(req, p)[0] == "auth"
        type_ = (p.plugin_name or str(p.config.get("plugin_name") or "")) if p.type == "plugin" else p.type
        if not type_:
            if p.type:
                raise InvalidRequest("plugin_name must be provided for plugin backend")
            raise InvalidRequest("backend type must be specified as a string")
        path = clean_path(p.path)
        if not is_auth and path.startswith(PROTECTED_PREFIXES):
            raise InvalidRequest(f'cannot mount "{path}"')
        if await self.mounts.find_conflict(root_view(req), f"auth/{path}" if is_auth else path):
            req.forbid_replacement()
        if type_ in SYSTEM_TYPES:
            if is_auth:
                raise InvalidRequest(f"{type_} credential backend cannot be instantiated")
            raise InvalidRequest(f'mount type of "{type_}" is not mountable')
        version = str(p.config.get("plugin_version") or "")
        kind: Kind = "auth" if is_auth else "secret"
        registered = await plugin_version_for_enable(root_view(req), kind, type_, version or p.plugin_version)
        old_type = "generic" if type_ == "generic" and registered is None else ""
        type_, extra = TYPE_ALIASES.get(type_, (type_, {})) if registered is None else (type_, {})
        entry = MountEntry.new(
            path,
            type_,
            "auth" if is_auth else "mounts",
            description=p.description,
            options=p.options | extra,
            local=p.local,
            seal_wrap=p.seal_wrap,
            external_entropy_access=p.external_entropy_access,
            plugin_version=(_builtin_version(version) or p.plugin_version) if registered is None else registered,
            registered=registered is not None,
            old_type=old_type,
            config=default_config("auth" if is_auth else "mounts", type_),
        )
        if p.config:
            settings, _ = ConfigFields.load(p.config, {})
            reject_misspelled_restrictions(settings, p.config)
            check_values(ConfigFields, p.config)
            is_converted = not isinstance(p.config.get("force_no_cache"), bool | None)
            vault_would_reject("force_no_cache must be a JSON boolean", when=is_converted)
            entry = self._apply_mount_config(entry, settings, tuning=False)
            _compare_max_ttl(p.config, has_default=not _is_minus_one(p.config.get("default_lease_ttl")))
        has_version = bool(p.options.get("version")) and type_ != "kv"
        vault_would_reject("only the KV engine has the option version", when=has_version)
        mount = await self.mounts.enable(root_view(req), entry)
        if registered is None and not _has_version(mount, version):
            raise InvalidRequest(f'the built-in {type_} has version {mount.version}, and not "{version[:64]}"')
        return None

    @delete("mounts/{path:some}", in_namespaces=True)
    @delete("auth/{path:some}", sudo=True, in_namespaces=True, revokes=True)
    async def disable_mount(self, req: CoreRequest, p: MountPath) -> Response | None:
        """Disable a secrets engine or an auth method, and delete all of its data. Large amounts of data are deleted in
        the background.

        The mount can be restored for the server's keep_deleted_for, which is 30 days by default, and 0 on a dev server.
        """
        path, is_auth = clean_path(p.path), _table_and_point(req, p)[0] == "auth"
        if is_auth and path == "token/":
            raise InvalidRequest("token credential backend cannot be disabled")
        if not is_auth and path.startswith(PROTECTED_PREFIXES):
            raise InvalidRequest(f'cannot unmount "{path}"')
        point = f"auth/{path}" if is_auth else path
        if point.endswith("/tune/"):
            raise UnsupportedOperation(MultipleErrors("unsupported operation").args[0])
        purge = await self.mounts.disable(root_view(req), point, req.caller)
        if purge is None:
            return None
        # Revoke leases now, while the engine still exists. Tokens are revoked later by the purge, because the caller's
        # own token may be one of them, and this transaction depends on it. If one lease cannot be revoked, the mount
        # stays, and the others need not be tried: each may take a minute if the external system does not respond.
        if has_leases(self.router.get(point)):
            await self.revocations.revoke_prefix(point.rstrip("/"), tokens=False, persist=False)
        await self.intents.recover_mount(point)
        await self.quotas().move_mount(root_view(req), req.namespace.path, point, "")

        response = Response()

        async def finish() -> None:
            # A plugin that hangs can outlast this request, whose timeout must not leave the mount's tokens valid.
            if not await shield(purge()) and not self.config().retention_seconds:
                response.warnings = [
                    f"{point} is disabled, and its path can be used again. The server deletes its data and tokens in "
                    "the background; sys/deletions lists the data that is left."
                ]

        req.after_commit.append(finish)
        return response

    @read("mounts/{path:some}/tune", in_namespaces=True, node="any")
    @read("auth/{path:some}/tune", sudo=True, in_namespaces=True, node="any")
    async def read_tuning(self, req: CoreRequest, p: MountPath) -> Response:
        """Read the tunable settings of a mount."""
        _, point = _table_and_point(req, p)
        mount = self.router.get(point)
        if mount is None:
            raise InvalidRequest(f'cannot fetch sysview for path "{point}"')
        config, server = mount.entry.config, self.config()
        default = config.default_lease_ttl or whole_seconds(server.default_lease_ttl)
        maximum = config.max_lease_ttl or whole_seconds(server.max_lease_ttl)
        data = mount.entry.wire_config()
        lockout = data.pop("user_lockout_config", {})
        data |= {"default_lease_ttl": default, "max_lease_ttl": maximum, "description": mount.entry.description}
        if mount.entry.options:
            data["options"] = mount.entry.options
        if mount.entry.registered:
            data["plugin_version"] = mount.entry.plugin_version
        return Response(data=data | lockout, flat=True)

    @update("mounts/{path:some}/tune", in_namespaces=True)
    @update("auth/{path:some}/tune", sudo=True, in_namespaces=True)
    async def tune(self, req: CoreRequest, p: TuneParams) -> Response | None:
        """Update the given settings of a mount."""
        table, point = _table_and_point(req, p)
        # Terraform changes the description of auth/gcp through auth/gcp/config, so that path is accepted. Vault accepts
        # any path inside a mount, but then a caller who may only tune the mounts under team/ could also tune team/
        # itself.
        method = point.removesuffix("config/")
        router = self.router
        if table == "mounts" and method.startswith("auth/") and router.get(point) is None and router.get(method):
            point = method
            authorize_as(req, f"sys/mounts/{point}tune")
        mount = self._require_tunable(req, p, point)
        version = (
            await _plugin_version_for_tune(root_view(req), mount, p.plugin_version)
            if "plugin_version" in p.given
            else ""
        )
        old = await self.mounts.stored_entry(root_view(req), mount)
        entry = self._apply_mount_config(old, p, tuning=True)
        _compare_max_ttl(req.data, has_default=entry.config.default_lease_ttl > 0)
        if "description" in p.given:
            entry = replace(entry, description=p.description)
        if "plugin_version" in p.given:
            entry = replace(entry, plugin_version=version)
        warnings: list[str] = []
        if p.options:
            warnings = _check_kv_version(old, p.options)
            entry = replace(entry, options={**(old.options or {}), **p.options})
            await self.check_grants(req, mount, entry)
        if entry != old:
            await self.mounts.replace(root_view(req), mount, entry)
        return Response(warnings=warnings) if warnings else None

    def _apply_mount_config(self, entry: MountEntry, p: ConfigFields, *, tuning: bool) -> MountEntry:
        """Return ``entry`` with the requested settings applied. Raises InvalidRequest if they are invalid.

        ``tuning`` is true for an existing mount and false for a new one, for which Vault's TTL checks differ.
        """
        changes: dict[str, Any] = {}
        for name in p.given & specs_of(MountConfig).keys():
            value = getattr(p, name)
            if isinstance(value, tuple):
                changes[name] = value or None
            elif value is not None:
                changes[name] = value
        if changes.get("token_type") == "" and entry.table == "auth":
            changes["token_type"] = _TOKEN_TYPES[0]
        if (visibility := changes.get("listing_visibility", "")) not in _VISIBILITIES:
            raise InvalidRequest(f"invalid listing_visibility {visibility[:64]}")
        if (kind := changes.get("token_type", "")) not in _TOKEN_TYPES:
            raise InvalidRequest(f"invalid 'token_type' value {kind[:64]!r}; use one of: service, batch, "
                                 "default-service, default-batch")  # fmt: skip
        if "user_lockout_config" in changes:
            old = entry.config.user_lockout_config or {}
            changes["user_lockout_config"] = {**old, **_parse_lockout_config(changes["user_lockout_config"])}
        if changes.get("listing_visibility") == "":
            changes["listing_visibility"] = None
        tuned = entry.tuned(**changes)
        default, maximum = tuned.config.default_lease_ttl, tuned.config.max_lease_ttl
        if maximum and default > maximum:
            if tuning:
                raise InvalidRequest(
                    f"backend max lease TTL of {maximum} would be less than backend default lease TTL of {default}"
                )
            raise InvalidRequest("given default lease TTL greater than given max lease TTL")
        if not tuning and not maximum and default > (system := whole_seconds(self.config().max_lease_ttl)):
            raise InvalidRequest(f"given default lease TTL greater than system max lease TTL of {system}")
        return tuned

    def _require_tunable(self, req: CoreRequest, p: TuneParams, point: str) -> Mount:
        """Return the mount at ``point``. Raises InvalidRequest if there is none, or if a requested setting cannot be
        tuned on it.
        """
        if "token_type" in p.given:
            if not point.startswith("auth/"):
                raise InvalidRequest("'token_type' can only be modified on auth mounts")
            if point == "auth/token/":
                raise InvalidRequest("'token_type' cannot be set for 'token' or 'ns_token' auth mounts")
        if point in SINGLETONS:
            fixed = _UNTUNABLE_SETTINGS if point != "identity/" else {"options"} if p.options else frozenset[str]()
            for name in TuneParams.specs:
                if name in p.given & fixed:
                    raise InvalidRequest(f"cannot tune parameter {name} of {point}")
        mount = self.router.get(point)
        if mount is None:
            raise InvalidRequest(f'tune of path "{point}" failed: no mount entry found')
        if "user_lockout_config" in p.given and mount.entry.type not in LOCKOUT_TYPES:
            raise InvalidRequest(f'tuning of user lockout configuration for auth type "{mount.entry.type}" not allowed')
        return mount


def enable_request_bodies(entry: MountEntry) -> list[dict[str, Any]]:
    """Return the request bodies that would enable a mount with the settings of ``entry``.

    There are several if the type and options also have an alias, such as kv-v2.
    """
    defaults = default_config(entry.table, entry.type).wire()
    config = {name: value for name, value in entry.config.wire().items() if value != defaults.get(name)}
    if entry.config.case_sensitive_alias and entry.type in CASE_SENSITIVE_TYPES:  # as 0.4.0 stored it
        config.pop("case_sensitive_alias", None)
    names = ("description", "external_entropy_access", "local", "plugin_version", "seal_wrap")
    fields = {name: value for name in names if (value := getattr(entry, name))} | ({"config": config} if config else {})
    options = dict(entry.options or {})
    bodies = [{"type": entry.type, **fields} | ({"options": options} if options else {})]
    if not entry.registered:
        bodies += [
            {"type": alias, **fields} for alias, target in TYPE_ALIASES.items() if target == (entry.type, options)
        ]
    return bodies


def default_config(table: str, type_: str = "") -> MountConfig:
    if table != "auth":
        return MountConfig()
    return MountConfig(
        token_type="default-service", case_sensitive_alias=NOT_CHOSEN if type_ in CASE_SENSITIVE_TYPES else None
    )


def _check_kv_version(entry: MountEntry, options: Mapping[str, str]) -> list[str]:
    """Validate a change of a KV mount's version, and return warnings. Raises InvalidRequest for a downgrade or an
    unknown version.
    """
    requested = options.get("version")
    current = (entry.options or {}).get("version") or "1"
    if entry.type != "kv" or entry.registered or requested in (None, current):
        return []
    if requested == "1":
        raise InvalidRequest(f"cannot downgrade mount from version {current}")
    if requested != "2":
        raise InvalidRequest(f"invalid version provided: {str(requested)[:64]}")
    return [
        f"Upgrading mount from version {current} to version {requested}. This mount will be unavailable for a brief "
        "period and will resume service shortly."
    ]


def _compare_max_ttl(raw: Mapping[str, Any], *, has_default: bool) -> None:
    """Record a maximum TTL of -1, which Vault compares with the default TTL as a number. For a new mount, an omitted
    default TTL counts as 0.
    """
    is_below_default = has_default and _is_minus_one(raw.get("max_lease_ttl"))
    vault_would_reject("max_lease_ttl is negative, and so less than default_lease_ttl", when=is_below_default)


def _is_minus_one(ttl: Any) -> bool:
    return ttl in (-1, "-1", "-1s")


def _parse_lockout_config(raw: Mapping[str, Any]) -> dict[str, Any]:
    """Parse a ``user_lockout_config`` parameter, omitting empty values. Raises InvalidRequest if it is invalid."""
    for name in ("lockout_threshold", "lockout_duration", "lockout_counter_reset_duration"):
        problem = (integer_problem if name == "lockout_threshold" else duration_problem)(raw.get(name))
        vault_would_reject(f"{name} {problem}", when=bool(problem))
        vault_would_reject(f"{name} must not be a boolean", when=isinstance(raw.get(name), bool))
    is_converted = not isinstance(raw.get("lockout_disable"), bool | None)
    vault_would_reject("lockout_disable must be a JSON boolean", when=is_converted)
    # Empty values leave a setting unchanged.
    raw = {name: value for name, value in raw.items() if value not in ("", None)}
    # Responses have this prefix on the names, and clients may send them back.
    raw = {key.removeprefix("user_"): value for key, value in raw.items()}
    durations = {"lockout_duration", "lockout_counter_reset_duration"}
    allowed = {"lockout_threshold", "lockout_disable"} | durations
    if unknown := sorted(raw.keys() - allowed):
        raise InvalidRequest(f"unknown user_lockout_config setting {unknown[0][:64]!r}; known: {sorted(allowed)}")
    try:
        settings: dict[str, Any] = {name: whole_seconds(parse_duration(raw[name])) for name in durations & raw.keys()}
        if "lockout_threshold" in raw:
            settings["lockout_threshold"] = INT.parse(raw["lockout_threshold"])
        if "lockout_disable" in raw:
            settings["lockout_disable"] = parse_bool(raw["lockout_disable"])
        if min(settings.values(), default=0) < 0:
            raise ValueError("values must not be negative")
    except (TypeError, ValueError) as error:
        raise InvalidRequest(f"invalid user_lockout_config: {error}") from None
    return settings


def _builtin_version(version: str) -> str:
    """Return ``version`` if it is a built-in engine's version, and "" otherwise. A mount must not report a version that
    it does not run.
    """
    return version if _BUILTIN_SUFFIX in version else ""


def _has_version(mount: Mount, version: str) -> bool:
    """Return whether a mount with a built-in engine satisfies ``version``. An empty version and any built-in version
    match.
    """
    return version in ("", mount.version) or _BUILTIN_SUFFIX in version


async def plugin_version_for_enable(view: ReadView, kind: Kind, name: str, version: str) -> str | None:
    """Return the external plugin version for a new mount, or None if the mount uses a built-in engine.

    That is the case if no plugin is registered under ``name``, or if ``version`` is a built-in version. Raises
    InvalidRequest if the version cannot be used.
    """
    plugin = await catalog.find(view, kind, name)
    if plugin is None or _BUILTIN_SUFFIX in version:
        return None
    if (kind, name) == ("secret", "kv"):  # as in Vault, because clients rely on the built-in engine's behaviour
        if version:
            raise InvalidRequest("cannot select non-builtin version of secrets plugin kv")
        return None
    return plugin.select_version(normalize_version(version))


async def _plugin_version_for_tune(view: ReadView, mount: Mount, version: str) -> str:
    """Validate a tuned ``plugin_version``, and return the version that the mount uses from its next start. Raises
    InvalidRequest if it cannot be used.
    """
    entry = mount.entry
    if not entry.registered and _has_version(mount, version):
        return version
    kind: Kind = "auth" if entry.table == "auth" else "secret"
    plugin = await catalog.find(view, kind, entry.type)
    if plugin is None:
        raise catalog.not_found(entry.type, version[:64])
    if not version:
        raise InvalidRequest('version "" is not a valid semantic version')
    if plugin.pinned is not None:
        raise InvalidRequest(
            f'plugin_version cannot be set for {kind} plugin "{entry.type}" as a pinned version {plugin.pinned} is in '
            "effect."
        )
    plugin.registration(version := normalize_version(version))
    if not entry.registered:
        raise InvalidRequest(
            f"an external plugin cannot read the data of {mount.point}, which the built-in engine wrote: "
            f"enable {entry.type} at another path"
        )
    return version

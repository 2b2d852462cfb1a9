"""``sys/plugins``: the available engines and auth methods, both built-in and installed."""

import asyncio
import uuid
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

from ...common.errors import CaveauError, InvalidRequest, MultipleErrors, NotFound, UnsupportedOperation, existing
from ...framework import Field, NoParams, Params, Response, delete, list_, read, update
from ...plugins import Kind
from ..access.handler_checks import authorize_as
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..mounts import catalog, plugins
from ..mounts.catalog import normalize_version, version_sort_key
from ..mounts.mounts import Mount, MountEntry, Router
from ..mounts.route_groups import RouteGroup
from ..namespaces import kept_mounts
from ..namespaces.mount_table import MountTable
from ..namespaces.namespaces import Namespaces
from ..namespaces.tenant import Tenant
from .base import unsupported_path
from .plugin_registration import RegisterParams, detect_type_and_version, parse_registration

_INTERNAL_PLUGINS = frozenset({"cubbyhole", "identity"})


class PluginType(Params):
    type: Annotated[str, Field("Type of plugin: auth, database or secret.")]


class UntypedName(Params):
    name: Annotated[str, Field("Name of the plugin.")]


class PluginName(UntypedName, PluginType): ...


class PluginVersion(PluginName):
    version: Annotated[str, Field("Version of the plugin, such as v1.2.0.")] = ""


class ReloadParams(Params):
    plugin: Annotated[str, Field("Plugin whose mounts to reload.")] = ""
    mounts: Annotated[tuple[str, ...], Field("Mounts to reload.")] = ()
    scope: Annotated[str, Field("Set to global to reload on all nodes.")] = ""


class ReloadId(Params):
    reload_id: Annotated[str, Field("The reload_id from the reload response.")] = ""


class ReloadTypeParams(Params):
    type: Annotated[str, Field("Type of the plugin: auth, secret, database, or unknown for all of them.")]
    name: Annotated[str, Field("Name of the plugin, such as kv.")]
    scope: Annotated[str, Field("Set to global to reload on all nodes.")] = ""


_MOUNT_TABLES = {"auth": ("auth",), "secret": ("mounts",), "unknown": ("auth", "mounts")}
"""The mount tables to search for each plugin type."""


async def _python_plugins(kind: str) -> dict[str, plugins.Plugin]:
    installed = await asyncio.to_thread(plugins.installed, kind)  # the first call reads files
    return {name: point for name, point in sorted(installed.items()) if name not in _INTERNAL_PLUGINS}


def parse_kind(text: str) -> Kind | None:
    return next((kind for kind in catalog.KINDS if kind == text), None)


def _require_kind(p: PluginName) -> Kind:
    """Return the plugin type in the request path. Raises UnsupportedPath if it is not valid."""
    if (kind := parse_kind(p.type)) is None:
        raise unsupported_path()
    return kind


def _format_pin(listed: catalog.CatalogEntry) -> dict[str, Any]:
    return {"name": listed.name, "type": listed.kind, "version": listed.pinned}


def _describe_python_plugin(kind: str, name: str, point: plugins.Plugin) -> dict[str, Any]:
    builtin = plugins.is_builtin(point)
    return {
        "builtin": builtin,
        **({"deprecation_status": "supported"} if builtin else {}),
        "name": name,
        "type": kind,
        "version": plugins.version(point),
    }


def _describe_external_plugin(listed: catalog.CatalogEntry, version: str) -> dict[str, Any]:
    sha256 = listed.versions[version].sha256
    return {"builtin": False, "name": listed.name, "sha256": sha256, "type": listed.kind, "version": version}


def _unsupported_operation() -> UnsupportedOperation:
    return UnsupportedOperation(MultipleErrors("unsupported operation").args[0])


def _untyped_response(name: str, action: str) -> Response:
    """Return Vault's deprecation warning for a catalog path without a plugin type. Raises UnsupportedOperation if
    ``name`` is itself a type.
    """
    if name in catalog.KINDS:
        raise _unsupported_operation()
    return Response(warnings=[f'Deprecated API endpoint, cannot {action} catalog for "{name}"'])


class PluginRoutes(RouteGroup):
    router: Router
    mounts: MountTable
    namespaces: Namespaces

    """The plugin catalog: built-in plugins, installed Python packages, and registered external plugins."""

    @read("plugins/catalog[/]", in_namespaces=True, node="any")
    async def list_catalog(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List all plugins that can be mounted."""
        available = {kind: await _python_plugins(kind) for kind in catalog.KINDS}
        detailed = await asyncio.to_thread(
            lambda: [
                _describe_python_plugin(kind, name, point)
                for kind, points in available.items()
                for name, point in points.items()
            ]
        )
        for plugin in await catalog.list_all(root_view(req)):
            detailed += [
                _describe_external_plugin(plugin, version) for version in sorted(plugin.versions, key=version_sort_key)
            ]
        detailed.sort(key=lambda item: (item["type"], item["name"]))
        names = {kind: sorted({item["name"] for item in detailed if item["type"] == kind}) for kind in catalog.KINDS}
        return {**{kind: values for kind, values in names.items() if values}, "detailed": detailed}

    @list_("plugins/catalog/{type}", sudo=True, in_namespaces=True, node="any")
    async def list_type(self, req: CoreRequest, p: PluginType) -> dict[str, Any]:
        """List the plugins of one type."""
        if p.type not in catalog.KINDS:
            raise _unsupported_operation()
        registered = {plugin.name for plugin in await catalog.list_all(root_view(req)) if plugin.kind == p.type}
        return {"keys": sorted(registered | (await _python_plugins(p.type)).keys())}

    @read("plugins/catalog/{type}/{name:some}", sudo=True, in_namespaces=True, node="any")
    async def read_plugin(self, req: CoreRequest, p: PluginVersion) -> Response | dict[str, Any]:
        """Read a plugin's catalog entry.

        Without a version, this returns the unversioned external plugin, or else the built-in or installed one, or else
        the latest registered version.
        """
        if (kind := parse_kind(p.type)) is None:
            return _untyped_response(f"{p.type}/{p.name}", "read plugin information from")
        version = normalize_version(p.version)
        plugin = await catalog.find(root_view(req), kind, p.name)
        if plugin is not None and not version and p.name not in await _python_plugins(kind):
            version = plugin.latest()
        if plugin is not None and version in plugin.versions:
            registration = plugin.versions[version]
            data = {
                **_describe_external_plugin(plugin, version),
                "args": list(registration.args),
                "command": registration.command,
            }
        else:
            point = existing((await _python_plugins(kind)).get(p.name))
            data = {
                "args": None,
                "command": "",
                "sha256": "",
                **await asyncio.to_thread(_describe_python_plugin, kind, p.name, point),
            }
            if version not in ("", data["version"]):
                raise NotFound
        del data["type"]
        return {"oci": False, **data}

    @read("plugins/catalog/{name}", sudo=True, in_namespaces=True, node="any")
    async def read_untyped(self, req: CoreRequest, p: UntypedName) -> Response:
        """Return a deprecation warning only, because plugins are identified by type and name."""
        return _untyped_response(p.name, "read plugin information from")

    @update("plugins/catalog/{type}/{name:some}", "plugins/catalog/{name}", sudo=True)
    async def register(self, req: CoreRequest, p: RegisterParams) -> Response | None:
        """Register an external Vault plugin whose binary is in the server's plugin directory. If the path has no type,
        the plugin is queried for it.

        In a cluster, each node needs the binary in its own plugin directory.
        """
        if p.name in catalog.KINDS:
            raise _unsupported_operation()
        kind, requested_version, registration = parse_registration(p)
        plugin_kind, version, warnings = await req.once(
            lambda: detect_type_and_version(self.namespaces.plugins, p.name, kind, requested_version, registration)
        )
        authorize_as(req, f"sys/plugins/catalog/{plugin_kind}/{p.name}")  # the type can be a number, or be detected
        await catalog.register(root_view(req), plugin_kind, p.name, version, registration)

        async def enable() -> None:
            await self.namespaces.plugins.registered(plugin_kind, p.name, version, registration)
            for tenant in self.namespaces.tenants():
                await kept_mounts.enable(tenant.store, tenant.routing, tenant.mounts)

        req.after_commit.append(enable)
        return Response(warnings=warnings) if warnings else None

    @delete("plugins/catalog/{type}/{name:some}", sudo=True, loses="details")
    async def deregister(self, req: CoreRequest, p: PluginVersion) -> Response | None:
        """Deregister one version of an external plugin, or the unversioned one. Mounts can keep using it until their
        next start.

        Plugins that are Python packages must be uninstalled on the server instead.
        """
        if (kind := parse_kind(p.type)) is None:
            return _untyped_response(f"{p.type}/{p.name}", "deregister plugin from")
        listed = await catalog.find(root_view(req), kind, p.name)
        point = (await _python_plugins(kind)).get(p.name)
        if listed is None and point is not None and not plugins.is_builtin(point):
            raise InvalidRequest(
                f"plugin {p.name!r} is an installed Python package: uninstall it on the server and restart it"
            )
        await catalog.remove(root_view(req), kind, p.name, normalize_version(p.version))
        return None

    @delete("plugins/catalog/{name}", sudo=True, writes=False, in_namespaces=True)
    async def deregister_untyped(self, req: CoreRequest, p: UntypedName) -> Response:
        """Return a deprecation warning only, because plugins are identified by type and name."""
        return _untyped_response(p.name, "deregister plugin from")

    # Pinned versions

    @read("plugins/pins", node="any")
    async def list_pins(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the plugins with a pinned version."""
        registered = await catalog.list_all(root_view(req))
        return {"pinned_versions": [_format_pin(plugin) for plugin in registered if plugin.pinned is not None]}

    @read("plugins/pins/{type}/{name:some}", node="any")
    async def read_pin(self, req: CoreRequest, p: PluginName) -> dict[str, Any]:
        """Show the pinned version of a plugin."""
        listed = await catalog.find(root_view(req), _require_kind(p), p.name)
        if listed is None or listed.pinned is None:
            raise NotFound(MultipleErrors("no pinned version for this plugin").args[0])
        return _format_pin(listed)

    @update("plugins/pins/{type}/{name:some}")
    async def pin(self, req: CoreRequest, p: PluginVersion) -> Response:
        """Pin all mounts of a plugin to one version. Mounts that run another version switch when the plugin is
        reloaded.
        """
        kind = _require_kind(p)
        if not p.version:
            raise InvalidRequest("missing plugin version")
        if p.version == plugins.BUILTIN_VERSION:
            raise InvalidRequest(f'cannot pin a builtin plugin: "{p.version}"')
        await catalog.pin(root_view(req), kind, p.name, normalize_version(p.version))
        return Response(status=200)

    @delete("plugins/pins/{type}/{name:some}", loses="nothing")
    async def unpin(self, req: CoreRequest, p: PluginName) -> Response:
        """Remove the pin of a plugin, if it has one. Each mount then uses its own version again, when the plugin is
        reloaded."""
        await catalog.pin(root_view(req), _require_kind(p), p.name, None)
        return Response(status=200)

    # Reloading

    @update("plugins/reload/unknown", in_namespaces=True, not_in_vault=True)
    @update("plugins/reload/backend", in_namespaces=True)
    async def reload(self, req: CoreRequest, p: ReloadParams) -> Response:
        """Reload the engines of a plugin, or of certain mounts."""
        if not p.plugin and not p.mounts:
            raise InvalidRequest("plugin or mounts must be provided")
        if p.plugin and p.mounts:
            raise InvalidRequest("plugin and mounts cannot be set at the same time")
        known = await self._entries(req)
        entries = [entry for entry in known.values() if entry.type == p.plugin]
        for path in p.mounts:
            if (entry := known.get(path.strip("/") + "/")) is None:
                raise InvalidRequest(f"cannot reload: no mount at {path[:128]!r}")
            entries.append(entry)
        response = await self._reload_mounts(req, entries, p.plugin)
        if any(self._external_mounts(tenant, p.plugin, _MOUNT_TABLES["unknown"]) for tenant in self._others(req)):
            response.warnings = [
                *response.warnings,
                "mounts of this plugin in other namespaces were not reloaded: to include them, specify the plugin's "
                "type (sys/plugins/reload/TYPE/NAME)",
            ]
        return response

    @read("plugins/reload/backend/status", in_namespaces=True, node="any")
    async def reload_status(self, req: CoreRequest, p: ReloadId) -> None:
        """Read the status of a reload. This always returns 404, because a reload completes before its response is
        sent.
        """
        raise NotFound("reloads complete before the response is sent, so there is no status to report")

    @update("plugins/reload/{type}/{name:some}", in_namespaces=True)
    async def reload_type(self, req: CoreRequest, p: ReloadTypeParams) -> Response:
        """Reload the secrets engines, auth methods or database connections that use a plugin. In the root namespace,
        this reloads an external plugin in all namespaces."""
        if p.type not in (*catalog.KINDS, "unknown"):
            raise unsupported_path()
        tables = _MOUNT_TABLES.get(p.type, ())
        entries = [e for e in (await self._entries(req)).values() if e.type == p.name and e.table in tables]
        others = [(tenant, self._external_mounts(tenant, p.name, tables)) for tenant in self._others(req)]
        return await self._reload_mounts(req, entries, p.name if p.type in ("database", "unknown") else "", others)

    async def _entries(self, req: CoreRequest) -> dict[str, MountEntry]:
        """Return the namespace's mounts by their path, including those whose engine failed to load."""
        not_loaded = await self.mounts.not_loaded(root_view(req))
        return {entry.point: entry for entry in [*not_loaded, *(mount.entry for mount in self.router)]}

    def _others(self, req: CoreRequest) -> list[Tenant]:
        """Return the other namespaces in use, for a request to the root namespace. The rest run no plugins."""
        return [] if req.namespace.path else [tenant for tenant in self.namespaces.tenants() if tenant.namespace.path]

    def _external_mounts(self, tenant: Tenant, name: str, tables: Sequence[str]) -> list[Mount]:
        """Return a namespace's mounts of an external plugin, unless it may not use that plugin."""
        is_allowed = not self.namespaces.plugins.denial_reason(tenant.namespace.path, name)
        mounts = [mount for mount in tenant.router if is_allowed and mount.entry.registered]
        return [mount for mount in mounts if mount.entry.type == name and mount.entry.table in tables]

    async def _reload_mounts(
        self,
        req: CoreRequest,
        entries: list[MountEntry],
        database: str,
        others: Sequence[tuple[Tenant, list[Mount]]] = (),
    ) -> Response:
        """Rebuild the engines of ``entries``, and reset the database connections that use the plugin ``database``, if
        one is named. ``others`` are further namespaces in which to do the same, with their mounts.

        A caller who may reload plugins needs no permissions on the affected mounts.
        """
        view = root_view(req)
        # The router is read before the first wait, so that a mount that is disabled meanwhile is not loaded again.
        for entry, mount in [(entry, self.router.get(entry.point)) for entry in entries]:
            await (self.mounts.load_again(view, entry) if mount is None else self.mounts.rebuild(view, mount))
        warnings = await asyncio.to_thread(_restart_warnings, entries, database)
        response = Response({"reload_id": str(uuid.uuid4())}, warnings=warnings)
        own = await self.namespaces.tenant(req.namespace)

        async def finish() -> None:
            # This follows the commit, so that one namespace or database cannot keep the others on the old plugin.
            results = [await _reload_each(tenant, rest, database) for tenant, rest in [(own, []), *others]]
            if failures := [failure for _, tenant_failures in results for failure in tenant_failures]:
                raise InvalidRequest(f"the reload is incomplete: {'; '.join(failures)}")
            if not entries and not any(count for count, _ in results):
                response.warnings = [*response.warnings, "no plugins were reloaded"]

        req.after_commit.append(finish)
        return response


def _restart_warnings(entries: list[MountEntry], database: str) -> list[str]:
    """Name the Python plugins among those to reload whose package has changed. This blocks."""
    used = {("auth" if entry.table == "auth" else "secret", entry.type) for entry in entries if not entry.registered}
    return [
        f"the Python package of {name} has changed, but a reload does not import it again: restart the server"
        for kind, name in sorted({*used, ("database", database)})
        if plugins.needs_restart(kind, name)
    ]


async def _reload_each(tenant: Tenant, mounts: list[Mount], database: str) -> tuple[int, list[str]]:
    """Reload ``mounts`` and the connections that use the plugin ``database``. Return their number, and the failures."""
    count, failures = 0, []
    databases = [m for m in tenant.router if database and m.entry.type == "database" and not m.entry.registered]
    for mount in [*mounts, *databases]:
        try:
            if mount.entry.registered:
                await tenant.store.run(partial(tenant.mounts.rebuild, mount=mount))
                count += 1
            else:
                count += (await mount.call_engine(tenant.store, "update", f"reload/{database}")).data["count"]
        except CaveauError as error:
            failures.append(f"{tenant.namespace.path}{mount.point}: {error}")
    return count, failures

"""Engines for mounts whose type is an external plugin from the catalog."""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, override

from ...common.errors import InvalidRequest, Unavailable
from ...common.host.memory import hide_memory
from ...framework import Auth, Context, Lease, Request
from ...framework.adoption import NewMount, OldMount
from ...framework.leases import renew, revoke
from ...framework.routes import Route
from ...framework.storage import ReadView, View
from ...framework.toolkit.hosted import HostedEngine
from ...plugins import Kind, PluginSpec
from ..mounts import catalog, plugins
from ..mounts.catalog import normalize_version
from ..mounts.mounts import Mount, MountEntry
from ..mounts.plugin_directory import PluginDirectory

if TYPE_CHECKING:
    from ...plugins.process import ProcessPool
    from ..config import ServerConfig


class RegisteredPlugins:
    """Starts external plugins for mounts and database connections. ``directory`` holds this node's plugin binaries."""

    def __init__(self, config: ServerConfig) -> None:
        self.directory = PluginDirectory(
            config.plugin_directory,
            config.checks_file_permissions,
            config.plugin_file_uid,
            config.plugin_file_permissions,
        )
        self._config = config
        self._process_pool: ProcessPool | None = None
        if config.plugin_directory:
            hide_memory()  # plugins run as the same user

    @property
    def process_pool(self) -> ProcessPool:
        """The running plugin processes. The first use imports the plugin host, which blocks."""
        if self._process_pool is None:
            import google.protobuf.message_factory  # noqa: F401

            from ...plugins import engine  # noqa: F401
            from ...plugins.process import ProcessPool

            self._process_pool = ProcessPool()
        return self._process_pool

    async def close(self) -> None:
        """Stop all plugin processes. The mounts that use them must already be closed."""
        if self._process_pool is not None:
            await self._process_pool.close()

    async def mount(self, entry: MountEntry, context: Context, prefix: str, view: ReadView) -> Mount:
        """Build the mount for an external plugin, with a failing placeholder engine if its binary is unavailable.

        The catalog is read from ``view``. ``prefix`` is the mount's storage prefix.
        """
        kind: Kind = "auth" if entry.table == "auth" else "secret"
        plugin = await catalog.find(view, kind, entry.type)
        version = entry.plugin_version if plugin is None or plugin.pinned is None else plugin.pinned
        try:
            if plugin is None:
                raise catalog.not_found(entry.type, version)
            spec, pool = await self._locate(plugin, version)
        except InvalidRequest as error:
            return Mount(entry, OutOfService(context, str(error)), prefix, version=version)
        from ...plugins.engine import PluginEngine, RevokeOnlyEngine

        denial = self.denial_reason(context.namespace, entry.type)
        engine = RevokeOnlyEngine(context, spec, pool, denial) if denial else PluginEngine(context, spec, pool)
        return Mount(entry, engine, prefix, version=version, sha256=spec.sha256)

    def denial_reason(self, namespace: str, name: str) -> str:
        """Return why a namespace may not use the plugin ``name``, or "" if it may.

        A plugin runs as the server's user on the server's machine, so anyone who configures it can make it use the
        server's cloud identity.
        """
        if self._config.allows_server_credentials(namespace) or name in self._config.plugins_for_all_namespaces:
            return ""
        return (
            f"the namespace {namespace} may not use the external plugin {name}, which could use the server's own "
            "credentials. The server's operator can allow it with plugins_for_all_namespaces or "
            "namespaces_with_server_credentials"
        )

    async def database(
        self, view: ReadView, namespace: str, name: str, version: str, *, new: bool
    ) -> tuple[PluginSpec, ProcessPool, str] | None:
        """Return a database plugin's specification, the process pool, and why ``namespace`` may not use it ("" if it
        may).

        Returns None if no such plugin is registered, or if a built-in plugin has the same name and the connection has
        no version. ``new`` is whether the connection can still be assigned a version. Raises InvalidRequest.
        """
        plugin = await catalog.find(view, "database", name)
        builtin = await asyncio.to_thread(plugins.find, "database", name)
        denial = self.denial_reason(namespace, name)
        may_choose = new and not denial
        if plugin is None or (
            builtin is not None and (version == plugins.BUILTIN_VERSION or not (version or may_choose))
        ):
            return None
        chosen = plugin.select_version("" if plugin.pinned is not None else normalize_version(version))
        return None if builtin is not None and not chosen else (*await self._locate(plugin, chosen), denial)

    async def registered(self, kind: Kind, name: str, version: str, registration: catalog.PluginRegistration) -> None:
        """Use a committed registration whenever a process of that version has to be started again."""
        with suppress(InvalidRequest):  # The binary has just been removed, which the next start reports.
            await self._locate(catalog.CatalogEntry(kind, name, {version: registration}), version)

    async def _locate(self, plugin: catalog.CatalogEntry, version: str) -> tuple[PluginSpec, ProcessPool]:
        """Locate a plugin's binary and load the process pool, in a thread because both may block."""
        spec, pool = await asyncio.to_thread(lambda: (self.directory.plugin_spec(plugin, version), self.process_pool))
        pool.register(spec)
        return spec, pool


class OutOfService(HostedEngine):
    """A placeholder for a plugin whose binary is missing on this node. All requests fail, and leases are kept."""

    def __init__(self, context: Context, problem: str) -> None:
        super().__init__(context)
        self._problem = problem

    @override
    async def setup(self, storage: View) -> None:
        raise InvalidRequest(self._problem)

    @override
    async def resume(self, storage: View) -> None:
        if self.context.active:
            self.context.job("", "mount").fail(
                f"the mount {self.context.mount_point} is out of service: {self._problem}", severe=True
            )

    @override
    def match(self, op: str, path: str) -> tuple[Route, dict[str, str]]:  # type: ignore[override]
        raise self._error()

    @override
    async def adopt(self, old: OldMount, new: NewMount) -> None:
        """Migrate the mount's data as for any external plugin, and report to the operator why the plugin cannot run."""
        await super().adopt(old, new)
        new.warn("", self._problem)

    @renew("secret")
    @revoke("secret")
    async def reject(self, req: Request, lease: Lease, increment: int = 0) -> None:
        """Fail a lease renewal or revocation with Unavailable."""
        raise self._error()

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        raise self._error()

    def _error(self) -> Unavailable:
        return Unavailable(f"{self._problem}. After fixing this, reload {self.context.mount_point}")

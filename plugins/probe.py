"""Queries a plugin for its type and version when it is registered."""

from ..common.errors import CaveauError
from ..common.records import record_class
from ..framework.formats.protobuf import Empty
from .errors import MethodNotImplemented
from .instance import PluginInstance
from .process import ProcessPool
from .proto import backend, go_plugin
from .spec import Kind, PluginSpec

_KINDS: dict[int, Kind] = {backend.BACKEND_TYPE_SECRET: "secret", backend.BACKEND_TYPE_AUTH: "auth"}


@record_class(frozen=True, slots=True)
class PluginInfo:
    """``kind`` is None and ``version`` is empty if the plugin does not report them."""

    kind: Kind | None
    version: str


async def probe(spec: PluginSpec) -> PluginInfo:
    """Start a plugin, query it, and stop it again. Raises CaveauError if it does not work."""
    instance = PluginInstance(spec, ProcessPool(), _set_up_without_mount)
    try:
        await instance.start()
        try:
            version = (await instance.call_running(go_plugin.VERSION, Empty())).plugin_version
        except MethodNotImplemented:
            version = ""
        return PluginInfo("database" if spec.kind == "database" else await backend_kind(instance), version)
    finally:
        await instance.stop()


async def backend_kind(instance: PluginInstance) -> Kind | None:
    """Query whether a plugin is a secrets engine or an auth method. Return None if it does not report that."""
    return _KINDS.get((await instance.call_running(backend.TYPE, Empty())).type)


async def _set_up_without_mount(instance: PluginInstance) -> None:
    """Make the plugin create its backend, without access to storage or the system view."""
    if instance.spec.kind != "database":
        reply = await instance.call_running(backend.SETUP, backend.SetupArgs(broker_id=await instance.serve({})))
        if reply.err:
            raise CaveauError(reply.err)

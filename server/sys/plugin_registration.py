"""Validates the registration of an external plugin, and probes the binary for its type and version."""

import asyncio
import re
from typing import Annotated

from ...common.errors import CaveauError, InvalidRequest
from ...framework import Field, Params
from ...framework.messages import Advice
from ...framework.wire import STRINGS
from ...plugins import Kind
from ..mounts import catalog
from ..mounts.catalog import normalize_version
from ..namespaces.registered_plugins import RegisteredPlugins


class RegisterParams(Params):
    name: Annotated[str, Field("Name of the plugin.")]
    type: Annotated[str, Field("Type of plugin: auth, database or secret.")] = ""
    sha256: Annotated[str, Field("SHA-256 checksum of the plugin binary.")] = ""
    sha_256: Annotated[str, Field("Deprecated alias of sha256.", deprecated=True, alias_of="sha256")] = ""
    version: Annotated[str, Field("Version of the plugin. Defaults to the version that the plugin reports.")] = ""
    command: Annotated[
        str, Field("File name of the plugin binary in the plugin directory, optionally followed by arguments.")
    ] = ""
    args: Annotated[tuple[str, ...], Field("Arguments to pass to the plugin.", STRINGS)] = ()
    env: Annotated[tuple[str, ...], Field(
        "Environment variables for the plugin, as NAME=VALUE. They cannot be read back.", STRINGS
    )] = ()  # fmt: skip
    oci_image: Annotated[str, Field("OCI image that contains the plugin.")] = ""
    runtime: Annotated[str, Field("Runtime for the image.")] = ""
    oci: Annotated[bool, Field("Whether the plugin is an OCI image declared in the configuration, as in OpenBao.")] = (
        False
    )
    download: Annotated[bool, Field("Whether the server downloads the plugin.")] = False


_KV_WARNING = "mounts of the type kv always use the built-in engine: register the plugin under another name to use it"
# Auth plugins are started in the same way as secrets plugins, so they need no probe of their own.
_PROBED_KINDS: tuple[Kind, ...] = ("secret", "database")


def parse_registration(p: RegisterParams) -> tuple[Kind | None, str, catalog.PluginRegistration]:
    """Validate a registration request, and return the plugin type (None if unspecified), the version and the catalog
    entry.

    Raises InvalidRequest if the request is invalid.
    """
    if p.oci_image or p.runtime or p.oci or p.download:
        raise InvalidRequest(
            "containerized plugins and plugin downloads are not supported: put the binary in the plugin "
            "directory, and register it with command and sha256"
        )
    sha256 = (p.sha256 or p.sha_256).lower()
    if not sha256:
        raise InvalidRequest("missing SHA-256 value")
    if not p.command:
        raise InvalidRequest("must provide at least one of command or oci_image")
    if not re.fullmatch("([0-9a-f]{2})+", sha256):
        raise InvalidRequest("Could not decode SHA-256 value from Hex")
    if len(sha256) != 64:
        raise InvalidRequest("Decoded SHA-256 value is not 32 bytes")
    version = normalize_version(p.version)
    if "builtin" in version.partition("+")[2].split("."):
        raise InvalidRequest(
            f"version \"{version}\" is not allowed because 'builtin' is a reserved metadata identifier"
        )
    command, *args = p.command.split(" ")
    if args and p.args:
        raise InvalidRequest("must not specify args in command and args field")
    kind = next((kind for number, kind in enumerate(catalog.KINDS, 1) if p.type in (kind, str(number))), None)
    return kind, version, catalog.PluginRegistration(command.lstrip("/"), sha256, tuple(args or p.args), tuple(p.env))


async def detect_type_and_version(
    registered: RegisteredPlugins, name: str, kind: Kind | None, version: str, registration: catalog.PluginRegistration
) -> tuple[Kind, str, list[str]]:
    """Start a plugin binary to detect the type and version that the client omitted. Returns the type, the version and
    warnings.

    A plugin that fails to start can still be registered if its type was given. Raises InvalidRequest if the binary is
    missing, if it reports a different version, or if its type cannot be determined.
    """
    last_error = CaveauError()
    for candidate in (kind,) if kind else _PROBED_KINDS:
        plugin = catalog.CatalogEntry(candidate, name, {version: registration})
        binary = await asyncio.to_thread(registered.directory.plugin_spec, plugin, version)
        await asyncio.to_thread(lambda: registered.process_pool)
        from ...plugins.probe import probe

        try:
            info = await probe(binary)
        except CaveauError as error:
            last_error = error
            continue
        reported = normalize_version(info.version)
        if version and reported and reported != version:
            raise InvalidRequest(
                f"plugin version mismatch: {name} reported version ({reported}) did not match requested version "
                f"({version})"
            )
        type_mismatch = kind is not None and info.kind not in (kind, None)
        warnings = [f"the plugin is of type {info.kind}, not {kind}"] if type_mismatch else []
        is_kv = (kind or info.kind, name) == ("secret", "kv")
        warnings += [Advice(_KV_WARNING)] * is_kv
        return kind or info.kind or candidate, version or reported, warnings
    if kind is None:
        raise InvalidRequest(f"failed to detect the plugin type: register it at TYPE/{name[:64]} ({last_error})")
    return kind, version, [f"the plugin is registered, but does not work yet: {last_error}"]

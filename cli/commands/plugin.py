"""``plugin``: the engines, auth methods and databases that a server can use."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from .. import envelope, global_flags, values
from ..command import ONE, Arity, Command, Group, Lazy
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

TYPES = ("auth", "database", "secret")
_TYPE_CODES = {"": 0, "auth": 1, "database": 2, "secret": 3}  # plugin types as Vault's Go client encodes them
_CATALOG = "sys/plugins/catalog"
_RELOAD_STATUS_FIELDS = ("timestamp", "success", "message")
_DETAIL_FIELDS = ("type", "name", "version", "builtin", "deprecation_status")


def list_(run: Invocation) -> int:
    """Run ``plugin list``: print the plugins in the catalog, or only those of the type in the argument."""
    kind = run.args[0].strip() if run.args else ""
    if kind and kind not in TYPES:
        raise CommandError(f'Error parsing type: "{kind}" is not a supported plugin type')
    with run.on_error("Error listing available plugins"):
        catalog = run.client.request_data("GET", _CATALOG)
    types = (kind,) if kind else TYPES
    details = [plugin for plugin in catalog.get("detailed") or () if plugin.get("type") in types]
    if not run.is_table:
        output = {key: catalog[key] for key in types if catalog.get(key)}
        output["details"] = [{key: plugin[key] for key in _DETAIL_FIELDS if key in plugin} for plugin in details]
        return run.print_data(dict(sorted(output.items())))
    columns = {"Name": "name", "Type": "type", "Version": "version"}
    if run.flags.get_bool("detailed"):
        columns["Deprecation Status"] = "deprecation_status"
    elif kind:
        del columns["Type"]
    return run.print_table(
        [[str(plugin.get(key) or "") for key in columns.values()] for plugin in details], list(columns)
    )


def info(run: Invocation) -> int:
    """Run ``plugin info``: print the catalog entry of a plugin, or of its ``-version``."""
    path, name = _catalog_path_and_name(run)
    query = {"version": version} if (version := run.flags.get_string("version")) else None
    with run.on_error(f"Error reading plugin named {name}"):
        secret = run.client.request_secret("GET", path, query=query)
    data = (secret or {}).get("data")
    if not data:
        raise CommandError(f'No value found for plugin "{name}"')
    output = {key: data[key] for key in sorted(data) if key not in ("declarative", "oci")}
    if field := run.flags.get_string("field"):
        return run.print_field(output.get(field), field, "map")
    return (
        run.print_table(envelope.data_rows(output | {"args": output.get("args") or []}))
        if run.is_table
        else run.print_data(output)
    )


def register(run: Invocation) -> int:
    """Run ``plugin register``: add a plugin binary or OCI image to the catalog. ``-sha256`` is required."""
    flags = run.flags
    path, name = _catalog_path_and_name(run)
    if not flags.get_string("sha256"):
        raise CommandError("SHA256 is required for all plugins, please provide -sha256", 1)
    body: dict[str, Any] = {"type": _TYPE_CODES[run.args[0].strip() if len(run.args) > 1 else ""]}
    if arguments := flags.get_strings("args"):
        body["args"] = arguments
    command = flags.get_string("command") or ("" if flags.get_string("oci_image") else name)
    body |= {"command": command} if command else {}
    body["sha256"] = flags.get_string("sha256")
    if environment := flags.get_strings("env"):
        body["env"] = environment
    body |= {key: flags.get_string(key) for key in ("version", "oci_image", "runtime") if flags.get_string(key)}
    with run.on_error(f"Error registering plugin {name}"):
        write_catalog_entry(run, path, body)
    return run.echo(f"Success! Registered plugin: {name}")


def write_catalog_entry(run: Invocation, path: str, body: dict[str, Any]) -> None:
    """Write an entry, and print the warnings that the user can act on.

    Like Vault's CLI, the request has the type in both the path and the body, which always causes a warning.
    """
    warnings = (run.client.write(path, body) or {}).get("warnings") or []
    run.print_warnings({"warnings": [text for text in warnings if not text.endswith("endpoint's path: [type]")]})


def deregister(run: Invocation) -> int:
    """Run ``plugin deregister``: remove a plugin, or its ``-version``, from the catalog."""
    path, name = _catalog_path_and_name(run)
    with run.on_error(f"Error deregistering plugin named {name}"):
        run.client.delete(path, {"version": run.flags.get_string("version")})
    if not run.flags.get_string("version"):
        _warn_if_still_registered(run, path, name)
    return run.echo(f"Success! Deregistered plugin (if it was registered): {name}")


def _warn_if_still_registered(run: Invocation, path: str, name: str) -> None:
    """A plugin that reports its version is registered with it, so a request without the version removes nothing."""
    from ..http.client import ClientError

    with suppress(ClientError):  # the caller may not be allowed to read the catalog
        data = (run.client.request_secret("GET", path) or {}).get("data") or {}
        if data.get("sha256") and (version := data.get("version")):
            run.print_warnings(
                {"warnings": [f"{name} {version} is still registered: remove it with -version={version}"]}
            )


def reload(run: Invocation) -> int:
    """Reload a plugin or the given mounts, on all nodes if ``-scope=global`` is set."""
    name, mounts, scope = run.flags.get_string("plugin"), run.flags.get_strings("mounts"), run.flags.get_string("scope")
    kind = run.flags.get_string("type").strip()
    if not name and not mounts:
        raise CommandError("Not enough arguments (expected 1, got 0)", 1)
    if name and mounts:
        raise CommandError("Too many arguments (expected 1, got 2)", 1)
    if kind and mounts:
        raise CommandError("-type needs -plugin, and cannot be used with -mounts", 1)
    if kind and kind not in TYPES:
        raise CommandError(f'"{kind}" is not a supported plugin type', 1)
    path, body = "backend", {"plugin": name, "mounts": mounts or None, "scope": scope}
    if kind:
        path, body = f"{kind}/{name}", {"scope": scope} if scope else {}
    with run.on_error("Error reloading plugin/mounts"):
        response = run.client.write(f"sys/plugins/reload/{path}", body)
    run.print_warnings(response)
    subject = f"plugin: {name}" if name else f"mounts: [{' '.join(mounts)}]"
    if scope:
        return run.echo(
            f"Success! Reloading {subject}, reload_id: {((response or {}).get('data') or {}).get('reload_id')}"
        )
    return run.echo(f"Success! Reloaded {subject}")


def reload_status(run: Invocation) -> int:
    """Print each node's result for the plugin reload whose ID is the argument."""
    reload_id = run.args[0].strip()
    with run.on_error("Error retrieving plugin reload status"):
        status = run.client.request_data("GET", "sys/plugins/reload/backend/status", query={"reload_id": reload_id})
    nodes = status.get("results") or {}
    rows = [
        [node, *(values.to_text(result.get(key)) for key in _RELOAD_STATUS_FIELDS)]
        for node, result in sorted(nodes.items())
    ]
    return run.print_table(rows, ("Node", "Time", "Success", "Message"))


def _catalog_path_and_name(run: Invocation) -> tuple[str, str]:
    """Return the catalog path and the name of the plugin in the arguments, which are ``TYPE NAME`` or ``NAME``."""
    *kinds, name = (argument.strip() for argument in run.args)
    for kind in kinds:
        if kind not in TYPES:
            raise CommandError(f'"{kind}" is not a supported plugin type')
    return "/".join((_CATALOG, *kinds, name)), name


_VERSION = Flag("version", "string", "Version of the plugin.")
_ONE_PLUGIN = Arity(1, 2, "1 or 2")

PLUGIN = Group(
    "plugin",
    "Manages plugins: the secrets engines, auth methods and database plugins that the server can use. A "
    "plugin is\n"
    "either built in, or an external binary that is registered in the plugin catalog.\n\n"
    "To pin all mounts of a plugin to one version, write a pin, and reload the plugin in all namespaces:\n\n"
    "    $ caveau write sys/plugins/pins/auth/kerberos version=v0.17.1\n"
    "    $ caveau plugin reload -type=auth -plugin=kerberos\n\n"
    "If you register a plugin with the name of a built-in engine, new mounts use the plugin. Existing mounts keep\n"
    "the built-in engine, which -plugin-version=v2.0.1+builtin.vault also selects. Mounts of the type kv always\n"
    "use the built-in engine.\n\n"
    "A database plugin overrides a built-in one only if it is registered with a version. If you deregister it, its\n"
    "connections fail when they are next opened. To switch a connection to the built-in plugin, run:\n\n"
    '    $ caveau write database/config/NAME plugin_version=""',
    (
        Command(
            "deregister",
            deregister,
            "Removes an external plugin from the plugin catalog.\n\n    $ caveau plugin deregister auth my-plugin",
            summary="Remove a plugin from the catalog",
            usage="[options] TYPE NAME",
            arity=_ONE_PLUGIN,
            flags=(_VERSION,),
        ),
        Command(
            "info",
            info,
            "Shows a plugin.\n\n    $ caveau plugin info secret transit",
            summary="Show a plugin",
            usage="[options] TYPE NAME",
            arity=_ONE_PLUGIN,
            flags=(_VERSION,),
            formats=True,
            field=True,
        ),
        Command(
            "list",
            list_,
            "Lists the available plugins. To filter the list, specify a plugin type: auth, database or "
            "secret.\n\n    $ caveau plugin list secret",
            summary="List the available plugins",
            usage="[options] [TYPE]",
            arity=Arity(0, 1, "0 or 1"),
            flags=(global_flags.DETAILED,),
            formats=True,
        ),
        Command(
            "register",
            register,
            "Registers an external plugin in the catalog. The plugin binary must be in the server's "
            "plugin directory.\n\n"
            "    $ caveau plugin register -sha256=d3f0a8b... auth my-plugin",
            summary="Add a plugin to the catalog",
            usage="[options] TYPE NAME",
            arity=_ONE_PLUGIN,
            flags=(
                Flag("args", "strings", "Argument for the plugin; may be repeated."),
                Flag("command", "string", "Command that starts the plugin. The default is the plugin name."),
                Flag("env", "strings", "Environment variable for the plugin, as NAME=VALUE; may be repeated."),
                Flag("oci", "bool", "For OpenBao: the plugin is an OCI image declared in the server's configuration."),
                Flag("oci_image", "string", "For Vault: OCI image that contains the plugin."),
                Flag(
                    "runtime",
                    "string",
                    'For Vault: plugin runtime in which to run the OCI image. See "caveau plugin runtime".',
                ),
                Flag("sha256", "string", "SHA-256 of the plugin's binary."),
                _VERSION,
            ),
        ),
        Command(
            "reload",
            reload,
            "Reloads all mounts that use a plugin (-plugin), or only the specified mounts (-mounts).\n\n"
            "    $ caveau plugin reload -plugin=kv",
            summary="Reload a plugin",
            flags=(
                Flag("mounts", "strings", "Path of a mount to reload. May be repeated."),
                Flag("plugin", "string", "Name of the plugin."),
                Flag("scope", "string", 'Set to "global" to reload on all nodes.'),
                Flag("type", "string", "Type of the plugin: auth, database or secret. The default is all."),
            ),
        ),
        Command(
            "reload-status",
            reload_status,
            'Shows the nodes on which "caveau plugin reload -scope=global" has succeeded.\n\n'
            "    $ caveau plugin reload-status d60a3e83-a598-4f3a-879d-0ddd95f11d4e",
            summary="Show the result of a reload on all nodes",
            usage="RELOAD_ID",
            arity=ONE,
        ),
        Lazy("runtime", "Manage the plugin runtimes of a Vault server", ".commands.plugin_runtime:RUNTIME"),
    ),
)

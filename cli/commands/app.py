"""``app``: manages OIDC applications, and those that a reverse proxy protects. It stores them as the web UI does."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

from ...common.text import printable
from ..command import ONE, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, Client, ClientError
from ..identity_names import lookup_id
from ..identity_output import client_without_wrapping
from ..invocation import Invocation

_CLIENTS = "identity/oidc/client"
_EVERYONE = "allow_all"
_ONLY_NEW = {"If-None-Match": "*"}
_OIDC_DEFAULTS = {"standard_scopes": True, "id_token_ttl": "1h", "access_token_ttl": "1h"}
_OLD_SERVER_MESSAGE = "The active server does not know -require-mfa and -login-ttl. Upgrade it first."
_NANOSECONDS_PER_SECOND = 10**9
_PLACES = {
    "caddy": "Add this to your Caddyfile, and reload Caddy.",
    "nginx": "Put this in the host's HTTPS server block, in place of its locations, and reload nginx.",
    "traefik": "Save this as a .yml file in the directory of Traefik's file provider.",
}


def add(run: Invocation) -> int:
    name, client, settings = run.args[0], client_without_wrapping(run), _settings(run)
    if bool(settings.get("protected_address")) == bool(settings.get("redirect_uris")):
        raise CommandError("Specify either -protect or, for an application that supports OIDC, -redirect-uri.", 1)
    if not (run.flags.get_strings("group") or run.flags.get_bool("everyone")):
        raise CommandError("Specify who may log in, with -group or -everyone.", 1)
    if "redirect_uris" in settings:
        settings |= _OIDC_DEFAULTS | {"client_type": "public" if run.flags.get_bool("no-secret") else "confidential"}
    with run.on_error(f"Error adding {name}"):
        _check_proxy_flags(run, settings)
        if client.read(_path(name)) is not None:
            raise CommandError(f"The application {name} already exists. To change it, run: caveau app update {name}")
        if group_ids := _group_ids(run, client):
            client.write(_assignment_path(name), {"group_ids": group_ids}, headers=_ONLY_NEW)
        settings |= {"client_id": name, "assignments": [_assignment(name) if group_ids else _EVERYONE]}
        try:
            run.print_warnings(client.write(_path(name), settings, headers=_ONLY_NEW))
        except APIError:
            if group_ids:
                _remove_assignment(client, name)
            raise
        if not _has_restrictions(client, name, settings):
            remove(run)
            raise CommandError(_OLD_SERVER_MESSAGE)
    _note(f"Success! Added the application {name}.")
    return show(run)


def update(run: Invocation) -> int:
    name, client, settings = run.args[0], client_without_wrapping(run), _settings(run)
    with run.on_error(f"Error updating {name}"):
        _check_proxy_flags(run, _read(client, name))
        group_ids = _group_ids(run, client)
        is_open = run.flags.get_bool("everyone")
        if not (settings or group_ids or is_open):
            raise CommandError("Specify a setting to change.", 1)
        clients = _clients(client).items() if group_ids else ()
        if others := [other for other, each in clients if other != name and _assignment(name) in each["assignments"]]:
            raise CommandError(f"That would also change who may use {', '.join(others)}, with the same assignment.")
        # The rules come first, so that new users are never admitted under the old ones.
        response = client.write(_path(name), settings) if settings else None
        if not _has_restrictions(client, name, settings):
            raise CommandError(_OLD_SERVER_MESSAGE)
        if group_ids:
            client.write(_assignment_path(name), {"group_ids": group_ids, "entity_ids": []})
        if group_ids or is_open:
            # The server repeats its warnings, for the new users, except for the one about removed public paths.
            run.print_warnings(response if "public_paths" in settings else None)
            response = client.write(_path(name), {"assignments": [_assignment(name) if group_ids else _EVERYONE]})
        run.print_warnings(response)
        if is_open:
            _remove_assignment(client, name)
    _note(f"Success! Updated the application {name}.")
    return show(run)


def show(run: Invocation) -> int:
    """Print the proxy's configuration if ``-proxy`` is set, and otherwise the application's settings."""
    name, client = run.args[0], client_without_wrapping(run)
    with run.on_error(f"Error reading {name}"):
        settings = _read(client, name)
        _check_proxy_flags(run, settings)
        if proxy := run.flags.get_string("proxy"):
            return _print_snippet(run, client, proxy, settings)
        shown = {"name": name, "users": _describe_users(client, settings["assignments"])}
        if settings.get("protected_address"):
            shown |= {key: settings[key] for key in ("protected_address", "public_paths", "require_mfa", "login_ttl")}
        else:
            shown |= {key: settings[key] for key in ("client_id", "client_secret", "redirect_uris") if key in settings}
            shown["issuer"] = client.request_data("GET", "identity/oidc/provider/default")["issuer"]
    return run.print_secret({"data": shown}) if run.is_table else run.print_data(shown)


def list_(run: Invocation) -> int:
    client = client_without_wrapping(run)
    with run.on_error("Error listing applications"):
        applications = [
            {
                "name": name,
                "type": "protected" if settings.get("protected_address") else "oidc",
                "address": settings.get("protected_address") or ", ".join(settings["redirect_uris"]),
                "users": _describe_users(client, settings["assignments"]),
            }
            for name, settings in sorted(_clients(client).items())
        ]
    if not run.is_table:
        return run.print_data(applications)
    rows = [[printable(value) for value in application.values()] for application in applications]
    return run.print_table(rows, ("Name", "Type", "Address", "Users")) if rows else run.echo("No applications.")


def remove(run: Invocation) -> int:
    name, client = run.args[0], client_without_wrapping(run)
    with run.on_error(f"Error removing {name}"):
        settings = _read(client, name)
        client.delete(_path(name))
        if _assignment(name) in settings["assignments"]:
            _remove_assignment(client, name)
    advice = " Remove it from the proxy too, which still serves its exact public paths." * bool(
        settings.get("public_paths")
    )
    return run.print_success(f"Removed the application {name}.{advice}")


def _settings(run: Invocation) -> dict[str, Any]:
    """Return the client's settings for the flags that are set."""
    flags = run.flags
    by_flag = {
        "protect": ("protected_address", flags.get_string("protect")),
        "redirect-uri": ("redirect_uris", flags.get_strings("redirect-uri")),
        "public-path": ("public_paths", [path for path in flags.get_strings("public-path") if path]),
        "require-mfa": ("require_mfa", flags.get_bool("require-mfa")),
        "login-ttl": ("login_ttl", -(-flags.get_int("login-ttl") // _NANOSECONDS_PER_SECOND)),
        "upstream": ("upstream", flags.get_string("upstream")),
    }
    return dict(setting for flag, setting in by_flag.items() if flags.is_set(flag))


def _check_proxy_flags(run: Invocation, settings: dict[str, Any]) -> None:
    proxy = run.flags.get_string("proxy")
    if proxy and proxy not in _PLACES:
        raise CommandError(f"-proxy must be one of {', '.join(_PLACES)}.", 1)
    if proxy and not settings.get("protected_address"):
        raise CommandError("-proxy applies only to an application with -protect.", 1)
    if not proxy and any(run.flags.is_set(flag.name) for flag in _PROXY_FLAGS):
        raise CommandError("-upstream, -server-address and -ca-file are part of the configuration for -proxy.", 1)


def _print_snippet(run: Invocation, client: Client, proxy: str, settings: dict[str, Any]) -> int:
    parameters = {flag: run.flags.get_string(flag) for flag in ("upstream", "server-address", "ca-file")}
    query = {flag.replace("-", "_"): value for flag, value in parameters.items() if value}
    snippet = client.request_data("GET", f"{_path(run.args[0])}/proxy", query=query)[proxy]
    if "*" in settings["protected_address"]:
        _note("Save this for the proxy, add what its first comment says to each host, and reload the proxy.")
    else:
        has_upstream = "upstream" in query or "upstream" in settings
        _note(_PLACES[proxy] + ("" if has_upstream else " Without -upstream, it forwards to 127.0.0.1:8080."))
    return run.echo(snippet.rstrip("\n")) if run.is_table else run.print_data({proxy: snippet})


def _group_ids(run: Invocation, client: Client) -> list[str]:
    names = run.flags.get_strings("group")
    if names and run.flags.get_bool("everyone"):
        raise CommandError("Specify either -group or -everyone.", 1)
    return [lookup_id(client, "group", name) for name in names]


def _describe_users(client: Client, assignments: list[str]) -> str:
    if _EVERYONE in assignments:
        return "everyone"
    names = []
    try:
        for name in assignments:
            assignment = client.request_data("GET", f"identity/oidc/assignment/{name}")
            if "*" in assignment["entity_ids"]:
                return "everyone"
            for kind, label in (("group", "group"), ("entity", "user")):
                holders = (client.read(f"identity/{kind}/id/{id_}") for id_ in assignment[f"{kind}_ids"])
                names += [f"{label} {holder['data']['name']}" for holder in holders if holder and holder.get("data")]
    except APIError as error:
        if error.status != 403:
            raise
        names = [f"assignment {name}" for name in assignments]
    return ", ".join(names) or "nobody"


def _clients(client: Client) -> dict[str, dict[str, Any]]:
    return dict(((client.list(_CLIENTS) or {}).get("data") or {}).get("key_info") or {})


def _has_restrictions(client: Client, name: str, settings: dict[str, Any]) -> bool:
    """Return whether the server has stored the restrictions. Release 0.11.0 ignores them with a warning."""
    return all(key in _read(client, name) for key in ("require_mfa", "login_ttl") if settings.get(key))


def _read(client: Client, name: str) -> dict[str, Any]:
    if not (settings := (client.read(_path(name)) or {}).get("data")):
        raise CommandError(f'The application "{name}" does not exist. To list the names, run: caveau app list')
    return dict(settings)


def _remove_assignment(client: Client, name: str) -> None:
    with suppress(ClientError):  # Another client may use it, and otherwise it admits nobody.
        client.delete(_assignment_path(name))


def _path(name: str) -> str:
    return f"{_CLIENTS}/{name}"


def _assignment(name: str) -> str:
    return f"app-{name}"


def _assignment_path(name: str) -> str:
    return f"identity/oidc/assignment/{_assignment(name)}"


def _note(text: str) -> None:
    """Print to standard error, so that standard output can be redirected to the proxy's file."""
    print(text, file=sys.stderr)


_SETTING_FLAGS = (
    Flag("protect", "string", "Address of an application that has no login: https://HOST, or https://*.DOMAIN."),
    Flag("redirect-uri", "strings", "Redirect URI of an application that supports OIDC. May be repeated."),
    Flag("group", "strings", "Name of a group whose members may log in. May be repeated."),
    Flag("everyone", "bool", "Let every user log in."),
    Flag(
        "public-path",
        "strings",
        "Protected path that needs no login, such as /health or /api/*. May be repeated.",
    ),
    Flag("require-mfa", "bool", "Require a second factor or a passkey for a protected application, unless =false."),
    Flag("login-ttl", "duration", "How long after logging in the users of a protected application must do so again."),
)
_PROXY_FLAGS = (
    Flag("proxy", "string", 'Print the configuration of this reverse proxy: "caddy", "nginx" or "traefik".'),
    Flag("upstream", "string", "URL at which the proxy reaches the application."),
    Flag("server-address", "string", "URL at which the proxy reaches Caveau, if it is on another machine."),
    Flag("ca-file", "string", "File on the proxy's machine with the CA of Caveau's TLS certificate."),
)
_NAMED: dict[str, Any] = {"usage": "[options] NAME", "arity": ONE, "mixes_flags": True}

APP = Group(
    "app",
    "Manages the applications that users log in to with their Caveau account. An application either supports OpenID\n"
    "Connect (OIDC), or has no login and is protected by your reverse proxy.",
    (
        Command(
            "add",
            add,
            "Adds an application, and prints the configuration of its proxy, or its client ID and secret.\n\n"
            "    $ caveau app add sonarr -protect=https://sonarr.example.com -group=media \\\n"
            "        -proxy=caddy -upstream=127.0.0.1:8989\n\n"
            "    $ caveau app add wiki -redirect-uri=https://wiki.example.com/callback -everyone",
            summary="Add an application",
            formats=True,
            flags=(
                *_SETTING_FLAGS,
                Flag("no-secret", "bool", "With -redirect-uri, create a public client, which uses PKCE."),
                *_PROXY_FLAGS,
            ),
            **_NAMED,
        ),
        Command("list", list_, "Lists the applications.\n\n    $ caveau app list", "List applications", formats=True),
        Command(
            "remove",
            remove,
            "Removes an application, and revokes its logins.\n\n    $ caveau app remove sonarr",
            summary="Remove an application",
            **_NAMED,
        ),
        Command(
            "show",
            show,
            "Prints an application's settings, or with -proxy the configuration of its proxy.\n\n"
            "    $ caveau app show sonarr -proxy=nginx -upstream=127.0.0.1:8989",
            summary="Show an application",
            formats=True,
            flags=_PROXY_FLAGS,
            **_NAMED,
        ),
        Command(
            "update",
            update,
            "Changes the settings that you specify. A flag that may be repeated replaces the whole list, and\n"
            '-public-path="" empties it.\n\n'
            "    $ caveau app update sonarr -group=media -group=admins -require-mfa",
            summary="Change an application",
            formats=True,
            flags=(*_SETTING_FLAGS, *_PROXY_FLAGS),
            **_NAMED,
        ),
    ),
)

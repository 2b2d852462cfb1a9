"""``secrets`` and ``auth``: manage mounts. Both commands share their handlers."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, NamedTuple

from ...common import durations
from .. import global_flags, values
from ..command import ONE, Arity, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

POLL_INTERVAL_SECONDS = 0.2


class MountKind(NamedTuple):
    """The API paths and message texts that differ between secrets engines and auth methods."""

    api: str  # the API path: "mounts" or "auth"
    tune_prefix: str  # the path prefix of the tune endpoint
    title: str
    title_with_article: str
    enabled_message: str
    enable_error: str
    list_error: str


SECRETS_ENGINE = MountKind("mounts", "sys/mounts", "secrets engine", "a secrets engine",
                      "Enabled the {} secrets engine at: {}",
                      "Error enabling", "Error listing secrets engines")  # fmt: skip
AUTH_METHOD = MountKind("auth", "sys/mounts/auth", "auth method", "an auth method", "Enabled {} auth method at: {}",
                   "Error enabling {} auth", "Error listing enabled authentications")  # fmt: skip

# The order of the keys in the Vault CLI's JSON output.
_MOUNT_KEYS = ("uuid", "type", "description", "accessor", "config", "options", "local", "seal_wrap",
               "external_entropy_access", "plugin_version", "running_plugin_version", "running_sha256",
               "deprecation_status")  # fmt: skip
_MOUNT_STRING_KEYS = _MOUNT_KEYS[-4:]
_CONFIG_KEYS = ("default_lease_ttl", "max_lease_ttl", "force_no_cache", "audit_non_hmac_request_keys",
                "audit_non_hmac_response_keys", "listing_visibility", "passthrough_request_headers",
                "allowed_response_headers", "token_type", "allowed_managed_keys", "user_lockout_config",
                "plugin_name")  # fmt: skip

_TUNE_FLAGS = (
    Flag("allowed-response-headers", "strings", "Response header that the engine may set; may be repeated."),
    Flag("audit-non-hmac-request-keys", "strings", "Request field that audit devices do not hash; may be repeated."),
    Flag("audit-non-hmac-response-keys", "strings", "Response field that audit devices do not hash; may be repeated."),
    Flag(
        "default-lease-ttl",
        "duration",
        "Default TTL of the mount's leases. If not set, the server's default lease TTL applies.",
    ),
    Flag("description", "string", "Description of the mount."),
    Flag(
        "listing-visibility",
        "string",
        'Whether unauthenticated clients can see the mount in listings: "unauth" (visible) or "hidden".',
    ),
    Flag(
        "max-lease-ttl",
        "duration",
        "Maximum TTL of the mount's leases. If not set, the server's maximum lease TTL applies.",
    ),
    Flag("options", "key=value", "Mount option to pass to the plugin. May be repeated."),
    Flag("passthrough-request-headers", "strings", "Request header to pass through to the engine; may be repeated."),
    Flag("plugin-version", "string", "Version of the plugin to run."),
    Flag(
        "trim-request-trailing-slashes", "bool", "Ignore trailing slashes in request paths, except for list requests."
    ),
    Flag("version", "int", "Version of the engine, such as 2 for kv."),
    Flag(
        "allowed-managed-keys",
        "strings",
        "For Vault Enterprise: name of a managed key that the mount may use. May be repeated.",
    ),
    Flag(
        "delegated-auth-accessors",
        "strings",
        "For Vault Enterprise: accessor of an auth method to which the engine may delegate authentication; "
        "may be repeated.",
    ),
    Flag(
        "override-pinned-version",
        "*bool",
        "For Vault Enterprise: use -plugin-version instead of the pinned plugin version.",
    ),
    Flag("identity-token-key", "string", "For Vault Enterprise: name of the key that signs plugin identity tokens."),
)
_ENABLE_FLAGS = (
    *_TUNE_FLAGS,
    Flag("external-entropy-access", "bool", "For Vault Enterprise: allow access to an external source of entropy."),
    Flag("local", "bool", "For Vault Enterprise: do not replicate the mount to other clusters."),
    Flag("path", "string", "Mount path. The default is the value of the TYPE argument."),
    Flag("plugin-name", "string", 'Name of the plugin, if the type is "plugin".'),
    Flag("seal-wrap", "bool", "For Vault Enterprise: also encrypt critical values with the seal."),
)
_NO_CACHE = Flag("force-no-cache", "bool", "Do not cache stored data.")
_TOKEN_TYPE = Flag(
    "token-type", "string", 'Type of tokens issued at login: "default-service", "default-batch", "service" or "batch".'
)
_LOCKOUT_FLAGS = (
    Flag(
        "user-lockout-counter-reset-duration", "duration", "Reset a user's count of failed logins after this duration."
    ),
    Flag("user-lockout-disable", "bool", "Disable the lockout of users."),
    Flag("user-lockout-duration", "duration", "How long a user stays locked out."),
    Flag("user-lockout-threshold", "uint", "Number of failed logins before a user is locked out."),
)


def with_trailing_slash(text: str) -> str:
    """Normalize a mount path so that it has no leading slash and one trailing slash."""
    return text.strip().strip("/") + "/"


def enable(run: Invocation, mount_kind: MountKind) -> int:
    """Mount a secrets engine or auth method of the type in the first argument."""
    flags = run.flags
    kind = run.args[0].strip()
    if kind == "plugin":
        kind = flags.get_string("plugin-name")
    path = with_trailing_slash(flags.get_string("path") or kind)
    config: dict[str, Any] = {
        "options": None,
        "default_lease_ttl": durations.format_go(flags.get_int("default-lease-ttl")),
        "max_lease_ttl": durations.format_go(flags.get_int("max-lease-ttl")),
        "force_no_cache": flags.get_bool("force-no-cache"),
        **_settings_from_flags(run),
    }
    for name in ("token-type", "plugin-version"):
        if flags.get_string(name):
            config[name.replace("-", "_")] = flags.get_string(name)
    body = {
        "type": kind,
        "description": flags.get_string("description"),
        "config": config,
        "local": flags.get_bool("local"),
        "seal_wrap": flags.get_bool("seal-wrap"),
        "external_entropy_access": flags.get_bool("external-entropy-access"),
        "options": _mount_options(run),
    }
    with run.on_error(mount_kind.enable_error.format(kind)):
        run.print_warnings(run.client.write(f"sys/{mount_kind.api}/{path}", body, "POST"))
    return run.echo("Success! " + mount_kind.enabled_message.format(kind, path))


def disable(run: Invocation, mount_kind: MountKind) -> int:
    """Disable the secrets engine or auth method that is mounted at the path argument."""
    path = with_trailing_slash(run.args[0])
    with run.on_error(f"Error disabling {mount_kind.title} at {path}"):
        run.print_warnings(run.client.delete(f"sys/{mount_kind.api}/{path}"))
    return run.echo(f"Success! Disabled the {mount_kind.title} (if it existed) at: {path}")


def restore(run: Invocation, mount_kind: MountKind) -> int:
    """Restore the most recently disabled mount at a path, optionally at a new path."""
    path = with_trailing_slash(run.args[0])
    mount_path = path if mount_kind is SECRETS_ENGINE else f"auth/{path}"
    with run.on_error(f"Error restoring {mount_kind.title} {path}"):
        deletions = ((run.client.list("sys/deletions") or {}).get("data") or {}).get("key_info") or {}
        candidates = [
            (str(deletion["removed"]), deletion_id)
            for deletion_id, deletion in deletions.items()
            if deletion.get("mount") == mount_path
        ]
        if not candidates:
            raise CommandError(f"The server has no disabled {mount_kind.title} at {path} that can be restored")
        body = {"path": with_trailing_slash(run.args[1])} if len(run.args) > 1 else {}
        run.print_warnings(run.client.write(f"sys/deletions/{max(candidates)[1]}/restore", body, "POST"))
    return run.echo(f"Success! Restored the {mount_kind.title} at: {body.get('path', path)}")


def tune(run: Invocation, mount_kind: MountKind) -> int:
    """Change the mount settings that are given as flags."""
    flags = run.flags
    path = with_trailing_slash(run.args[0])
    body: dict[str, Any] = {
        "options": _mount_options(run),
        "default_lease_ttl": _format_tune_ttl(flags.get_int("default-lease-ttl")),
    }
    if flags.is_set("description"):
        body["description"] = flags.get_string("description")
    body |= {
        "max_lease_ttl": _format_tune_ttl(flags.get_int("max-lease-ttl")),
        "force_no_cache": False,
        **_settings_from_flags(run),
    }
    for name in ("token-type", "plugin-version"):
        if flags.is_set(name):
            body[name.replace("-", "_")] = flags.get_string(name)
    if lockout := _lockout_config(run):
        body["user_lockout_config"] = lockout
    with run.on_error(f"Error tuning {mount_kind.title} {path}"):
        response = run.client.write(f"{mount_kind.tune_prefix}/{path}tune", body, "POST")
    if "version" not in (body.get("options") or {}):  # like Vault's command, omit the routine notice of a KV upgrade
        run.print_warnings(response)
    return run.echo(f"Success! Tuned the {mount_kind.title} at: {path}")


def move(run: Invocation, mount_kind: MountKind, sleep: Callable[[float], None] = time.sleep) -> int:
    """Move a mount to another path, and poll the migration until it succeeds or fails."""
    source, target = with_trailing_slash(run.args[0]), with_trailing_slash(run.args[1])
    with run.on_error(f"Error moving {mount_kind.title} {source} to {target}"):
        response = run.client.write("sys/remount", {"from": source, "to": target}, "POST")
    migration = (response or {}).get("migration_id") or ((response or {}).get("data") or {}).get("migration_id")
    if not migration:
        return run.echo(f"Success! Moved {mount_kind.title} {source} to {target}")
    description = f"{mount_kind.title} {source} to {target}, with migration ID {migration}"
    print(f"Started moving {description}", flush=True)
    while True:
        with run.on_error(f"Error checking migration status of {description}"):
            response = run.client.read(f"sys/remount/status/{migration}")
        state = ((response or {}).get("data") or {}).get("migration_info") or {}
        match state.get("status"):
            case "success":
                return run.echo(f"Success! Finished moving {description}")
            case "failure":
                raise CommandError(f"Failure! Error encountered moving {description}")
        sleep(POLL_INTERVAL_SECONDS)


def list_(run: Invocation, mount_kind: MountKind) -> int:
    """Print the mounted secrets engines or auth methods, with more columns if ``-detailed`` is set."""
    with run.on_error(mount_kind.list_error):
        mounts = run.client.read_entries(f"sys/{mount_kind.api}")
    if not run.is_table:
        return run.print_data({path: _mount_output(mounts[path]) for path in sorted(mounts)})
    auth = mount_kind is AUTH_METHOD
    if run.flags.get_bool("detailed"):
        header, rows = _detailed_table(mounts, auth)
        return run.print_table(rows, header)
    header = ["Path", "Type", "Accessor", "Description"] + (["Version"] if auth else [])
    rows = [
        [path, mount.get("type", ""), mount.get("accessor") or "", mount.get("description") or ""]
        + ([mount.get("plugin_version") or ""] if auth else [])
        for path, mount in sorted(mounts.items())
    ]
    return run.print_table(rows, header)


def auth_help(run: Invocation) -> int:
    """Print the login help for an auth method, given its type or its mount path."""
    from .login import METHOD_HELP, generic_help

    kind = run.args[0].strip().strip("/")
    if kind not in METHOD_HELP:
        with run.on_error("Error listing authentication methods"):
            mount = run.client.read_entries("sys/auth").get(f"{kind}/")
        if mount is None:
            raise CommandError(f'No auth method available on the server at "{kind}/"', 1)
        kind = str(mount.get("type"))
    return run.echo(METHOD_HELP.get(kind) or generic_help(kind))


def _mount_options(run: Invocation) -> dict[str, str] | None:
    """Return the mount options from ``-options`` and ``-version``, or None if there are none."""
    options = dict(sorted(run.flags.get_pairs("options").items()))
    if version := run.flags.get_int("version"):
        options["version"] = str(version)
    return options or None


def _settings_from_flags(run: Invocation) -> dict[str, Any]:
    """Return the optional mount settings whose flags were set, for both enable and tune."""
    settings: dict[str, Any] = {}
    for name in ("audit-non-hmac-request-keys", "audit-non-hmac-response-keys"):
        if run.flags.is_set(name):
            settings[name.replace("-", "_")] = run.flags.get_strings(name)
    if run.flags.is_set("listing-visibility"):
        settings["listing_visibility"] = run.flags.get_string("listing-visibility")
    for name in ("passthrough-request-headers", "allowed-response-headers", "allowed-managed-keys",
                 "delegated-auth-accessors"):  # fmt: skip
        if run.flags.is_set(name):
            settings[name.replace("-", "_")] = run.flags.get_strings(name)
    if run.flags.is_set("override-pinned-version"):
        settings["override_pinned_version"] = run.flags.get_bool("override-pinned-version")
    if run.flags.is_set("identity-token-key"):
        settings["identity_token_key"] = run.flags.get_string("identity-token-key")
    if run.flags.is_set("trim-request-trailing-slashes"):
        settings["trim_request_trailing_slashes"] = run.flags.get_bool("trim-request-trailing-slashes")
    return settings


def _lockout_config(run: Invocation) -> dict[str, Any]:
    """Return the ``user_lockout_config`` fields whose flags were set."""
    flags, config = run.flags, dict[str, Any]()
    if flags.is_set("user-lockout-threshold"):
        config["lockout_threshold"] = str(flags.get_int("user-lockout-threshold"))
    for name in ("lockout-duration", "lockout-counter-reset-duration"):
        if flags.is_set(f"user-{name}"):
            config[name.replace("-", "_")] = durations.format_go(flags.get_int(f"user-{name}"))
    if flags.is_set("user-lockout-disable"):
        config["lockout_disable"] = flags.get_bool("user-lockout-disable")
    return config


def _format_tune_ttl(nanoseconds: int) -> str:
    """Format a TTL for tune. Zero gives "" (keep the current value), and a negative value "system" (the default)."""
    if nanoseconds < 0:
        return "system"
    return durations.format_go(nanoseconds) if nanoseconds else ""


def _mount_output(mount: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a mount for JSON or YAML output, in the Vault CLI's order."""
    output = {key: values.sort_keys(mount.get(key)) for key in _MOUNT_KEYS if key in mount or key in _MOUNT_STRING_KEYS}
    output |= {key: output[key] or "" for key in _MOUNT_STRING_KEYS}
    config = mount.get("config") or {}
    output["config"] = {key: values.sort_keys(config[key]) for key in _CONFIG_KEYS if key in config}
    return output


def _detailed_table(mounts: dict[str, dict[str, Any]], auth: bool) -> tuple[list[str], list[list[str]]]:
    """Return the header and rows of the ``-detailed`` mount table."""
    header = ["Path", "Plugin", "Accessor", "Default TTL", "Max TTL", "Token Type" if auth else "Force No Cache",
              "Replication", "Seal Wrap", "External Entropy Access", "Options", "Description", "UUID", "Version",
              "Running Version", "Running SHA256", "Deprecation Status"]  # fmt: skip
    rows = []
    for path, mount in sorted(mounts.items()):
        config = mount.get("config") or {}
        kind = mount.get("type", "")
        rows.append([
            path,
            (config.get("plugin_name") or kind) if kind == "plugin" else kind,
            mount.get("accessor") or "",
            _format_lease_ttl(kind, config.get("default_lease_ttl")),
            _format_lease_ttl(kind, config.get("max_lease_ttl")),
            config.get("token_type") or "" if auth else values.to_text(bool(config.get("force_no_cache"))),
            "local" if mount.get("local") else "replicated",
            values.to_text(bool(mount.get("seal_wrap"))),
            values.to_text(bool(mount.get("external_entropy_access"))),
            values.to_text(mount.get("options") or {}),
            *(mount.get(key) or "" for key in ("description", "uuid", "plugin_version", "running_plugin_version",
                                               "running_sha256", "deprecation_status")),
        ])  # fmt: skip
    return header, rows


def _format_lease_ttl(kind: str, seconds: Any) -> str:
    """Format a mount's lease TTL for a table: "system" if it is unset, "n/a" for mount types without leases."""
    if kind in ("system", "cubbyhole"):
        return "n/a"
    return values.to_text(seconds) if seconds else "system"


def _shared_commands(
    mount_kind: MountKind, word: str, example: str, enable_extra: tuple[Flag, ...], tune_extra: tuple[Flag, ...]
) -> tuple[Command, ...]:
    """Build the subcommands that ``secrets`` and ``auth`` share."""
    return (
        Command(
            "disable",
            lambda run: disable(run, mount_kind),
            f"Disables the {mount_kind.title} at PATH, and deletes all of its data.\n\n"
            f"    $ caveau {word} disable {example}/",
            summary=f"Disable the {mount_kind.title} at a path",
            usage="[options] PATH",
            arity=ONE,
        ),
        Command(
            "enable",
            lambda run: enable(run, mount_kind),
            f"Enables a new {mount_kind.title} at a path.\n\n    $ caveau {word} enable -path=my-{example} {example}",
            summary=f"Enable a new {mount_kind.title}",
            usage="[options] TYPE",
            arity=ONE,
            flags=_ENABLE_FLAGS + enable_extra,
        ),
        Command(
            "list",
            lambda run: list_(run, mount_kind),
            f"Lists the enabled {mount_kind.title}s.\n\n    $ caveau {word} list -detailed",
            summary=f"List enabled {mount_kind.title}s",
            flags=(global_flags.DETAILED,),
            formats=True,
        ),
        Command(
            "move",
            lambda run: move(run, mount_kind),
            f"Moves {mount_kind.title_with_article} to another path. The mount's leases and tokens are "
            f"revoked.\n\n    $ caveau {word} move {'auth/' * (mount_kind is AUTH_METHOD)}{example}/ "
            f"{'auth/' * (mount_kind is AUTH_METHOD)}my-{example}/",
            summary=f"Move {mount_kind.title_with_article}",
            usage="[options] SOURCE DESTINATION",
            arity=Arity(2, 2),
        ),
        Command(
            "restore",
            lambda run: restore(run, mount_kind),
            f"Restores a disabled {mount_kind.title} with its data. The server's keep_deleted_for "
            "setting determines how\n"
            "long the data of a disabled mount is retained. To use a different mount path, pass that path as the\n"
            "second argument.\n\n"
            f"    $ caveau {word} restore {example}/",
            summary=f"Restore a disabled {mount_kind.title}",
            usage="[options] PATH [NEW-PATH]",
            arity=Arity(1, 2),
        ),
        Command(
            "tune",
            lambda run: tune(run, mount_kind),
            f"Changes the given settings of the {mount_kind.title} at PATH. Other settings are "
            f"unchanged.\n\n    $ caveau {word} tune -default-lease-ttl=72h {example}/",
            summary=f"Change settings of {mount_kind.title_with_article}",
            usage="[options] PATH",
            arity=ONE,
            flags=_TUNE_FLAGS + tune_extra,
        ),
    )


SECRETS = Group(
    "secrets",
    "Manages secrets engines, which store, generate or encrypt secrets. Each engine is mounted at a path.",
    _shared_commands(SECRETS_ENGINE, "secrets", "database", (_NO_CACHE,), ()),
)

AUTH = Group(
    "auth",
    'Manages auth methods, which authenticate users and applications. To log in, use "caveau login".',
    (
        *_shared_commands(AUTH_METHOD, "auth", "userpass", (_TOKEN_TYPE,), (_TOKEN_TYPE, *_LOCKOUT_FLAGS)),
        Command(
            "help", auth_help,
            "Shows how to log in with an auth method. The argument is the method's type or mount "
            "path.\n\n    $ caveau auth help userpass",
            summary="Show how to log in with an auth method", usage="[options] TYPE | PATH", arity=ONE,
        ),
    ),
)  # fmt: skip

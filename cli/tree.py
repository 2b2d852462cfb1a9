"""The command tree of ``caveau``. The module of a command is imported only when the command runs."""

from __future__ import annotations

from .command import Group, Lazy

ROOT = Group(
    "caveau",
    "Manages a Caveau or Vault server through its API. Can also run a Caveau server.",
    (
        Lazy("read", "Read data and retrieve secrets", ".commands.data:READ"),
        Lazy("write", "Write data, configuration and secrets", ".commands.data:WRITE"),
        Lazy("delete", "Delete secrets and configuration", ".commands.data:DELETE"),
        Lazy("list", "List data or secrets", ".commands.data:LIST"),
        Lazy("login", "Authenticate and store the token", ".commands.login:LOGIN"),
        Lazy("server", "Run a server", ".server:COMMAND", in_client_file=False),
        Lazy("status", "Show seal and cluster status", ".commands.status:STATUS"),
        Lazy("unwrap", "Unwrap a wrapped secret", ".commands.data:UNWRAP"),
        Lazy(
            "agent",
            "Run an agent that authenticates and renders secrets",
            "..agent.command:AGENT",
            in_client_file=False,
        ),
        Lazy("app", "Manage applications that users log in to", ".commands.app:APP"),
        Lazy("apply", "Apply a declarative configuration to a server", ".commands.apply:APPLY", in_client_file=False),
        Lazy("audit", "Manage audit devices", ".commands.audit:AUDIT"),
        Lazy("auth", "Manage auth methods", ".commands.mounts:AUTH"),
        Lazy("debug", "Collect information for troubleshooting", ".commands.debug:DEBUG"),
        Lazy("events", "Subscribe to event notifications", ".commands.events:EVENTS"),
        Lazy("exec", "Run a job with secrets in its environment", "..delivery.run.exec_command:EXEC"),
        Lazy(
            "export",
            "Export a server's configuration as declarative configuration files",
            ".commands.export:EXPORT",
            in_client_file=False,
        ),
        Lazy("grant", "Share KV secrets and folders with users and groups", ".commands.grant:GRANT"),
        Lazy("group", "Manage groups and their members", ".commands.group:GROUP"),
        Lazy("kv", "Manage key-value secrets", ".commands.kv:KV"),
        Lazy("lab", "Measure the commit latency of a Raft cluster", "..lab.command:LAB", in_client_file=False),
        Lazy("lease", "Manage leases", ".commands.lease:LEASE"),
        Lazy("link-vault", "Create a vault executable that runs Caveau", ".commands.link_vault:LINK_VAULT"),
        Lazy("machine", "Give hosts access to secrets", ".machines.command:MACHINE"),
        Lazy("mfa", "Manage two-factor authentication", ".commands.mfa:MFA"),
        Lazy("monitor", "Stream the log of a server", ".commands.monitor:MONITOR"),
        Lazy("namespace", "Manage namespaces", ".commands.namespace:NAMESPACE"),
        Lazy("operator", "Administer a server", ".commands.operator:OPERATOR"),
        Lazy("patch", "Update part of the data at a path", ".commands.data:PATCH"),
        Lazy("path-help", "Show the server's help for a path", ".commands.path_help:PATH_HELP"),
        Lazy("pki", "Manage certificate authorities", ".commands.pki:PKI"),
        Lazy(
            "plan", 'Preview the changes that "caveau apply" would make', ".commands.apply:PLAN", in_client_file=False
        ),
        Lazy("plugin", "Manage plugins", ".commands.plugin:PLUGIN"),
        Lazy("policy", "Manage policies", ".commands.policy:POLICY"),
        Lazy("print", "Print the CLI's current settings", ".commands.local:PRINT"),
        Lazy("proxy", "Run an API proxy with auto-auth and caching", "..agent.command:PROXY", in_client_file=False),
        Lazy("run", "Run a daemon, and restart it when its secrets change", "..delivery.run.command:RUN"),
        Lazy("scan", "List data or secrets recursively", ".commands.data:SCAN"),
        Lazy("search", "Find secrets by name and metadata", ".commands.search:SEARCH"),
        Lazy("secrets", "Manage secrets engines", ".commands.mounts:SECRETS"),
        Lazy("setup", "Set up a server on this machine", "..installer.command:SETUP", in_client_file=False),
        Lazy("ssh", "Connect to a host over SSH", ".commands.ssh:SSH"),
        Lazy("sync", "Keep files with secrets current on this host", "..delivery.sync.command:SYNC"),
        Lazy("token", "Manage tokens", ".commands.token:TOKEN"),
        Lazy("transit", "Import keys into transit engines", ".commands.transit:TRANSIT", in_client_file=False),
        Lazy("user", "Manage users, their passwords and their sessions", ".commands.user:USER"),
        Lazy("version", "Print the CLI version", ".commands.local:VERSION"),
        Lazy("version-history", "Show the server's software version history", ".commands.status:VERSION_HISTORY"),
        Lazy("who-can", "Show who can access a path", ".commands.who_can:WHO_CAN"),
        Lazy(
            "write-client",
            "Write the client as a single file for another host",
            ".commands.write_client:WRITE_CLIENT",
            in_client_file=False,
        ),
    ),
)

_PASSING_COMMANDS = frozenset({
    "read", "write", "delete", "list", "scan", "patch", "unwrap", "login", "audit", "auth", "kv", "lease", "namespace",
    "plugin", "policy", "secrets", "ssh", "token",
})  # fmt: skip
_COMPOSING_SUBCOMMANDS = frozenset({
    "audit report", "auth restore", "kv copy", "kv diff", "kv edit", "kv export", "kv history", "kv import", "kv move",
    "kv restore", "policy test", "secrets restore",
})  # fmt: skip


def composes_requests(words: list[str]) -> bool:
    """Return whether a command composes its own requests. The others pass on the user's paths and values, as Vault's
    CLI does, so a dev server logs what Vault would reject in them.
    """
    return words[0] not in _PASSING_COMMANDS or " ".join(words) in _COMPOSING_SUBCOMMANDS

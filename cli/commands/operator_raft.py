"""``operator raft`` and ``operator members``: the nodes of a cluster."""

from __future__ import annotations

from typing import Any

from ...common import durations
from .. import files, terminal, values
from ..command import Command, Group, Lazy
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

_PATH = "sys/storage/raft"

# Titles of autopilot's settings in a table.
_AUTOPILOT_SETTINGS = {
    "Cleanup Dead Servers": "cleanup_dead_servers",
    "Last Contact Threshold": "last_contact_threshold",
    "Dead Server Last Contact Threshold": "dead_server_last_contact_threshold",
    "Server Stabilization Time": "server_stabilization_time",
    "Min Quorum": "min_quorum",
    "Max Trailing Logs": "max_trailing_logs",
}
# Maps table titles, and the Vault CLI's JSON and YAML names, to the API fields of a server's state.
_SERVER_COLUMNS = {
    "Name": "name", "Address": "address", "Status": "status", "Node Status": "node_status", "Healthy": "healthy",
    "Last Contact": "last_contact", "Last Term": "last_term", "Last Index": "last_index", "Version": "version",
    "Node Type": "node_type",
}  # fmt: skip
_SERVER_OUTPUT_FIELDS = {
    "ID": "id", "Name": "name", "Address": "address", "NodeStatus": "node_status", "LastContact": "last_contact",
    "LastTerm": "last_term", "LastIndex": "last_index", "Healthy": "healthy", "StableSince": "stable_since",
    "Status": "status", "Version": "version", "UpgradeVersion": "upgrade_version", "NodeType": "node_type",
}  # fmt: skip
_MEMBER_COLUMNS = {
    "Host Name": "hostname", "API Address": "api_address", "Cluster Address": "cluster_address",
    "Active Node": "active_node", "Version": "version", "Upgrade Version": "upgrade_version",
    "Last Echo": "last_echo",
}  # fmt: skip

_MEMBER_OUTPUT_FIELDS = ("hostname", "api_address", "cluster_address", "active_node", "last_echo", "version",
                   "upgrade_version")  # fmt: skip


def join(run: Invocation) -> int:
    """Join the server to a Raft cluster, given a node's API address or an auto-join configuration."""
    if len(run.args) > 1:
        raise CommandError(f"Too many arguments (expected 0-1, got {len(run.args)})", 1)
    target, flags = (run.args or [""])[0].strip(), run.flags
    is_auto_join = bool(target) and "://" not in target
    body = {
        "leader_api_addr": "" if is_auto_join else target,
        "leader_ca_cert": _flag_or_file(flags.get_string("leader-ca-cert"), "leader-ca-cert"),
        "leader_client_cert": _flag_or_file(flags.get_string("leader-client-cert"), "leader-client-cert"),
        "leader_client_key": _flag_or_file(flags.get_string("leader-client-key"), "leader-client-key"),
        "retry": flags.get_bool("retry"), "non_voter": flags.get_bool("non-voter"),
    }  # fmt: skip
    if is_auto_join:
        body |= {"auto_join": target, "auto_join_scheme": flags.get_string("auto-join-scheme"),
                 "auto_join_port": flags.get_int("auto-join-port")}  # fmt: skip
    if file := flags.get_string("join-token-file"):
        body["join_token"] = _flag_or_file(f"@{file}", "join-token-file").strip()
    with run.on_error("Error joining the node to the Raft cluster"):
        response = run.client.request_data("POST", f"{_PATH}/join", body=body)
    for warning in response.get("warnings") or ():
        terminal.warn(terminal.wrap(f"WARNING! {warning}") + "\n")
    joined = bool(response.get("joined"))
    return run.print_table([("Joined", values.to_text(joined))]) if run.is_table else run.print_data({"joined": joined})


def _flag_or_file(text: str, flag: str) -> str:
    """Return a flag's value, or the contents of the file if it has the form ``@FILE``."""
    if not text.startswith("@"):
        return text
    try:
        return files.read_text(text[1:])
    except files.Unreadable as error:
        raise CommandError(f"-{flag}: {error}", 1) from None


def join_token(run: Invocation) -> int:
    """Create and print a token with which a new node can join the Raft cluster. ``-ttl`` sets its lifetime."""
    if run.flags.get_bool("revoke"):
        with run.on_error("Error revoking the join tokens"):
            run.client.delete(f"{_PATH}/join-token")
        return run.print_success(
            'Revoked all unused join tokens. To see whether one was used, run "caveau operator raft list-peers".'
        )
    with run.on_error("Error creating a join token"):
        secret = run.echoing_client.write(
            f"{_PATH}/join-token",
            {"ttl": durations.format_go(run.flags.get_int("ttl"))} if run.flags.is_set("ttl") else {},
        )
    assert secret is not None
    return run.print_secret(secret, run.flags.get_string("field"))


def list_peers(run: Invocation) -> int:
    """Print each node of the Raft cluster with its address, whether it is the leader, and whether it is a voter."""
    with run.on_error("Error reading the raft cluster configuration"):
        secret = (run.client if run.is_table else run.echoing_client).read_strict(f"{_PATH}/configuration")
    if secret is None:
        raise CommandError("No raft cluster configuration found")
    if not run.is_table:
        return run.print_secret(secret)
    servers = ((secret.get("data") or {}).get("config") or {}).get("servers") or []
    rows = [
        (str(server.get("node_id", "")), str(server.get("address", "")),
         "leader" if server.get("leader") else "follower", values.to_text(bool(server.get("voter"))))
        for server in servers
    ]  # fmt: skip
    return run.print_table(rows, ("Node", "Address", "State", "Voter"))


def _peer_handler(path: str, action: str, success_message: str) -> Any:
    """Return a command handler that writes the server ID argument to the Raft endpoint ``path``."""

    def handler(run: Invocation) -> int:
        if len(run.args) != 1:
            raise CommandError(f"Incorrect arguments (expected 1, got {len(run.args)})", 1)
        with run.on_error(f"Error {action}"):
            run.client.write(f"{_PATH}/{path}", {"server_id": run.args[0].strip()})
        return run.echo(success_message)

    return handler


def get_config(run: Invocation) -> int:
    """Print the autopilot configuration."""
    with run.on_error("Error reading autopilot configuration"):
        secret = run.client.read_strict(f"{_PATH}/autopilot/configuration")
    data = (secret or {}).get("data") or {}
    if not run.is_table:
        return run.print_data({name: data.get(name) for name in sorted(_AUTOPILOT_SETTINGS.values())})
    return run.print_table([(title, values.to_text(data.get(name))) for title, name in _AUTOPILOT_SETTINGS.items()])


def set_config(run: Invocation) -> int:
    """Update the autopilot settings that are given as flags."""
    flags, body = run.flags, dict[str, Any]()
    for flag in _SETTING_FLAGS:
        if flags.is_set(flag.name):
            value = flags.get_bool(flag.name) if flag.type == "*bool" else flags.get_int(flag.name)
            body[flag.name.replace("-", "_")] = durations.format_go(int(value)) if flag.type == "duration" else value
    with run.on_error(""):
        run.print_warnings(run.client.write(f"{_PATH}/autopilot/configuration", body))
    return 0


def state(run: Invocation) -> int:
    """Print the health of the cluster and of each node, as autopilot reports it."""
    with run.on_error("Error checking autopilot state"):
        secret = run.client.read_strict(f"{_PATH}/autopilot/state")
    data = (secret or {}).get("data") or {}
    if not data:
        raise CommandError("No autopilot state found: this node is not the leader")
    servers = {name: data["servers"][name] for name in sorted(data.get("servers") or {})}
    if not run.is_table:
        return run.print_data({
            "Healthy": data.get("healthy"), "FailureTolerance": data.get("failure_tolerance"),
            "Servers": {name: _server_output(server) for name, server in servers.items()},
            "Leader": data.get("leader"), "Voters": data.get("voters"), "NonVoters": data.get("non_voters"),
            "Upgrade": None, "OptimisticFailureTolerance": 0,
        })  # fmt: skip
    lines = [
        f"{title + ':':33}{values.to_text(data.get(name))}"
        for title, name in (("Healthy", "healthy"), ("Failure Tolerance", "failure_tolerance"), ("Leader", "leader"))
    ]
    lines += ["Voters:", *(f"   {node_id}" for node_id in data.get("voters") or [])]
    if data.get("non_voters"):
        lines += ["Non Voters:", *(f"   {node_id}" for node_id in data["non_voters"])]
    lines.append("Servers:")
    for name, server in servers.items():
        lines.append(f"   {name}")
        lines += [f"      {title + ':':19}{values.to_text(server.get(key))}" for title, key in _SERVER_COLUMNS.items()]
        if server.get("sealed"):
            lines.append(f"      {'Sealed:':19}true")
    return run.echo("\n".join(lines) + "\n")


def _server_output(server: dict[str, Any]) -> dict[str, Any]:
    """Return a server's autopilot state with the field names of the Vault CLI's JSON output."""
    fields = {title: server.get(name, "") for title, name in _SERVER_OUTPUT_FIELDS.items()}
    return fields | ({"Sealed": True} if server.get("sealed") else {})


def members(run: Invocation) -> int:
    """List the HA nodes from ``sys/ha-status``."""
    with run.on_error("Error reading the cluster's members"):
        nodes = run.client.request_data("GET", "sys/ha-status").get("nodes") or []
    if not run.is_table:
        return run.print_data({"Nodes": [{name: node.get(name) for name in _MEMBER_OUTPUT_FIELDS} for node in nodes]})
    rows = [tuple(values.to_text(node.get(name)) for name in _MEMBER_COLUMNS.values()) for node in nodes]
    rows = [(*row[:-1], "n/a" if not node.get("last_echo") else row[-1]) for row, node in zip(rows, nodes, strict=True)]
    return run.print_table(rows, tuple(_MEMBER_COLUMNS))


_DR_FLAGS = (
    Flag(
        "dr-token",
        "string",
        "Disaster recovery (DR) operation token. Required only for Vault Enterprise DR secondary clusters.",
        hidden=True,
    ),
)
_SETTING_FLAGS = (
    Flag("cleanup-dead-servers", "*bool", "Whether to remove dead nodes automatically."),
    Flag(
        "dead-server-last-contact-threshold",
        "duration",
        "Time without contact with the leader after which a node is considered dead and can be removed.",
    ),
    Flag(
        "last-contact-threshold",
        "duration",
        "Time without contact with the leader after which a node is considered unhealthy.",
    ),
    Flag(
        "max-trailing-logs",
        "uint",
        "Maximum number of Raft log entries by which a healthy node may lag behind the leader.",
    ),
    Flag(
        "min-quorum",
        "uint",
        "Minimum number of voters. Autopilot never removes a voter if fewer than this number would remain.",
    ),
    Flag("server-stabilization-time", "duration", "How long a new node must be healthy before it becomes a voter."),
)

AUTOPILOT = Group(
    "autopilot",
    "Manages autopilot, which promotes and removes nodes automatically.",
    (
        Command("get-config", get_config,
                "Shows the settings of autopilot.\n\n"
                "    $ caveau operator raft autopilot get-config",
                summary="Show autopilot's settings", usage="", flags=_DR_FLAGS, formats=True),
        Command("set-config", set_config,
                "Changes the settings of autopilot.\n\n"
                "    $ caveau operator raft autopilot set-config -server-stabilization-time=30s",
                summary="Change autopilot's settings", flags=_SETTING_FLAGS + _DR_FLAGS, formats=True),
        Command("state", state,
                "Shows the health of all nodes, as reported by the leader.\n\n"
                "    $ caveau operator raft autopilot state",
                summary="Show the health of the nodes", usage="", flags=_DR_FLAGS, formats=True),
    ),
    summary="Manage autopilot",
)  # fmt: skip

RAFT = Group(
    "raft",
    "Manages a cluster that uses Raft storage.",
    (
        AUTOPILOT,
        Command(
            "demote",
            _peer_handler("demote", "demoting server", "Server demoted successfully!"),
            "Demotes a voter to a non-voter.\n\n    $ caveau operator raft demote node3",
            summary="Demote a voter to a non-voter",
            usage="<server_id>",
            arity=None,
            formats=True,
        ),
        Command(
            "join",
            join,
            "Joins the server at -address to an existing cluster. The argument is the API address of "
            "any cluster node, or\n"
            "a DNS name that resolves to the addresses of all cluster nodes.\n\n"
            "    $ caveau operator raft join https://10.0.0.1:8200",
            summary="Join a cluster",
            usage="[options] <leader-api-addr|auto-join-configuration>",
            arity=None,
            flags=(
                Flag(
                    "auto-join-port",
                    "uint",
                    "API port of the cluster nodes, if the argument is a DNS name. The default is 8200.",
                ),
                Flag(
                    "auto-join-scheme",
                    "string",
                    "URL scheme of the cluster nodes, if the argument is a DNS name: https or http. The "
                    "default is https.",
                ),
                Flag(
                    "join-token-file", "string", 'File with a join token created by "caveau operator raft join-token".'
                ),
                Flag(
                    "leader-ca-cert",
                    "string",
                    "CA certificate that is used to verify the existing cluster node, as PEM or @FILE.",
                ),
                Flag(
                    "leader-client-cert",
                    "string",
                    "TLS client certificate to present to the existing cluster node, as PEM or @FILE.",
                ),
                Flag(
                    "leader-client-key",
                    "string",
                    "Private key for the certificate in -leader-client-cert, as PEM or @FILE.",
                ),
                Flag("non-voter", "bool", "Join as a non-voter."),
                Flag("retry", "bool", "Retry until the join succeeds."),
            ),
            formats=True,
        ),
        Command(
            "join-token",
            join_token,
            "Creates a single-use join token, which lets a new node join the cluster without the "
            "unseal keys.\n\n"
            "    $ caveau operator raft join-token -ttl=15m -field=join_token >token\n\n"
            "If a join token has leaked, revoke all unused ones:\n\n"
            "    $ caveau operator raft join-token -revoke",
            summary="Create or revoke join tokens",
            flags=(
                Flag("ttl", "duration", "TTL of the join token. The default is 1h."),
                Flag("revoke", "bool", "Revoke all unused join tokens instead of creating one."),
            ),
            formats=True,
            field=True,
        ),
        Command(
            "list-peers",
            list_peers,
            "Lists the nodes of the cluster.\n\n    $ caveau operator raft list-peers",
            summary="List the nodes",
            usage="",
            flags=_DR_FLAGS,
            formats=True,
        ),
        Command(
            "promote",
            _peer_handler("promote", "promoting server", "Server promoted successfully!"),
            "Promotes a non-voter to a voter.\n\n    $ caveau operator raft promote node3",
            summary="Promote a non-voter to a voter",
            usage="<server_id>",
            arity=None,
            formats=True,
        ),
        Lazy(
            "recover",
            "Form a new cluster from surviving nodes",
            ".commands.operator_recover:RECOVER",
            in_client_file=False,
        ),
        Command(
            "remove-peer",
            _peer_handler("remove-peer", "removing the peer from raft cluster", "Peer removed successfully!"),
            "Removes a node from the cluster.\n\n    $ caveau operator raft remove-peer node3",
            summary="Remove a node",
            usage="<server_id>",
            arity=None,
            flags=_DR_FLAGS,
            formats=True,
        ),
        Lazy("snapshot", "Save, restore and inspect snapshots", ".commands.operator_snapshot:SNAPSHOT"),
    ),
    summary="Manage a Raft cluster",
)

MEMBERS = Command(
    "members", members,
    "Lists the reachable nodes of the cluster, and shows which node is active.\n\n"
    "    $ caveau operator members",
    summary="List the nodes of the cluster", usage="", formats=True,
)  # fmt: skip

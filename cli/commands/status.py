"""``status`` and ``version-history``, and the seal status that other commands print as well."""

from __future__ import annotations

import re
import sys
from typing import Any

from .. import terminal, values
from ..command import Arity, Command
from ..errors import CommandError
from ..http.client import ClientError
from ..invocation import Invocation
from ..problems import warn_about_problems

# The Vault CLI's key order. Optional keys are omitted if the server omits them.
_SEAL_KEYS = ("type", "initialized", "sealed", "t", "n", "progress", "nonce", "version")
_OPTIONAL_KEYS = ("commit_date", "migration", "cluster_name", "cluster_id", "recovery_seal", "storage_type",
                  "build_date", "removed_from_cluster", "caveau_version", "problem_count")  # fmt: skip
_PROBLEM_FLAGS = {
    "storage_damaged": "Storage Damaged",
    "storage_writes_failing": "Storage Writes Failing",
    "storage_writes_lost": "Storage Writes Lost",
    "backup_failing": "Backup Failing",
    "time_in_doubt": "Time In Doubt",
}
_LEADER_KEYS = ("is_self", "active_time", "leader_address", "leader_cluster_address", "performance_standby",
                "performance_standby_last_remote_wal", "last_wal", "raft_committed_index",
                "raft_applied_index")  # fmt: skip


def status(run: Invocation) -> int:
    """Print the server's seal and HA status. The exit code is 0 if it is unsealed, 2 if sealed, and 1 on error."""
    try:
        with run.on_error("Error checking seal status"):
            seal = run.client.request_data("GET", "sys/seal-status")
    except CommandError as e:
        raise CommandError(str(e), 1) from e
    leader: dict[str, Any] = {}
    if not seal.get("sealed"):
        try:
            leader = run.client.request_data("GET", "sys/leader")
        except ClientError as e:
            raise CommandError(f"Error checking leader status: {e}", 1) from e
    code = 2 if seal.get("sealed") else 0
    field = run.flags.get_string("field")
    try:
        show_seal_status(run, seal, leader, field)
    except CommandError as e:
        raise CommandError(str(e), code) from e
    warn_about_problems(run, seal, leader)
    if code and sys.stdout.isatty():
        from ..hints import hint_for_seal_status

        terminal.warn(f"\n{hint_for_seal_status(seal)}")
    return code


def show_seal_status(run: Invocation, seal: dict[str, Any], leader: dict[str, Any], field: str = "") -> int:
    """Print ``sys/seal-status``, combined with ``sys/leader``."""
    output = {key: seal.get(key) for key in _SEAL_KEYS}
    output |= {key: seal[key] for key in (*_OPTIONAL_KEYS, *_PROBLEM_FLAGS) if key in seal}
    output.setdefault("build_date", "")
    output["ha_enabled"] = _is_ha_enabled(seal, leader)
    output |= {key: leader[key] for key in _LEADER_KEYS if leader.get(key)}
    if not output["ha_enabled"]:
        output = {key: value for key, value in output.items() if key not in ("is_self", "active_time")}
    if field:
        return run.print_field(output.get(field), field, "seal status")
    if not run.is_table:
        return run.print_data(output)
    return run.print_table(_status_rows(seal, leader))


def _is_ha_enabled(seal: dict[str, Any], leader: dict[str, Any]) -> bool:
    """Return whether HA is enabled. A sealed server does not report this, so Raft storage is taken to imply it."""
    return bool(leader.get("ha_enabled") or (seal.get("sealed") and seal.get("storage_type") == "raft"))


def _status_rows(seal: dict[str, Any], leader: dict[str, Any]) -> list[tuple[str, str]]:
    """Build the rows of the status table from the ``sys/seal-status`` and ``sys/leader`` responses."""
    recovery = seal.get("recovery_seal")
    sealed = bool(seal.get("sealed"))
    rows: list[tuple[str, Any]] = [("Seal Type", seal.get("type", ""))]
    if recovery:
        rows.append(("Recovery Seal Type", seal.get("recovery_seal_type") or "shamir"))
    rows += [
        ("Initialized", seal.get("initialized")),
        ("Sealed", sealed),
        ("Total Recovery Shares" if recovery else "Total Shares", seal.get("n")),
        ("Threshold", seal.get("t")),
    ]
    if sealed:
        rows.append(("Unseal Progress", f"{seal.get('progress', 0)}/{seal.get('t', 0)}"))
        rows.append(("Unseal Nonce", seal.get("nonce") or ""))
    if seal.get("removed_from_cluster"):
        rows.append(("Removed From Cluster", True))
    if seal.get("migration"):
        rows.append(("Seal Migration in Progress", True))
    rows += [
        (title, seal[key])
        for title, key in (("Version", "version"), ("Caveau Version", "caveau_version"),
                           ("Commit Date", "commit_date"), ("Build Date", "build_date"),
                           ("Storage Type", "storage_type"), ("Cluster Name", "cluster_name"),
                           ("Cluster ID", "cluster_id"))
        if seal.get(key)
    ]  # fmt: skip
    rows += [(title, True) for key, title in _PROBLEM_FLAGS.items() if seal.get(key)]
    if "version" in seal:
        rows.append(("HA Enabled", _is_ha_enabled(seal, leader)))
    if leader.get("ha_enabled"):
        rows += _ha_rows(leader)
    rows += [
        (title, leader[key])
        for title, key in (("Raft Committed Index", "raft_committed_index"),
                           ("Raft Applied Index", "raft_applied_index"), ("Last WAL", "last_wal"))
        if leader.get(key)
    ]  # fmt: skip
    return [(title, values.to_text(value)) for title, value in rows]


def _ha_rows(leader: dict[str, Any]) -> list[tuple[str, Any]]:
    """Build the table rows for the node's HA mode (active or standby)."""
    rows: list[tuple[str, Any]] = [("HA Cluster", leader.get("leader_cluster_address") or "n/a")]
    if leader.get("is_self"):
        rows.append(("HA Mode", "active"))
        if not str(leader.get("active_time", "0001")).startswith("0001"):
            rows.append(("Active Since", leader["active_time"]))
        return rows
    rows.append(("HA Mode", "standby"))
    rows.append(("Active Node Address", leader.get("leader_address") or "<none>"))
    return rows


def version_history(run: Invocation) -> int:
    """Print the versions that the server has run, with their installation times and build or commit dates."""
    with run.on_error("Error reading version history"):
        secret = (run.client if run.is_table else run.echoing_client).list("sys/version-history")
    if secret is None:
        raise CommandError("Error reading version history: this server does not record one")
    if not run.is_table:
        return run.print_secret(secret)
    run.print_warnings(secret)
    data = secret.get("data") or {}
    key_info, versions = data.get("key_info") or {}, data.get("keys") or []
    date_field = "commit_date" if any("commit_date" in info for info in key_info.values()) else "build_date"
    header = ["Version", "Installation Time", "Commit Date" if date_field == "commit_date" else "Build Date"]
    rows = [header, ["-" * len(word) for word in header]]
    for version in versions:
        info = key_info.get(version) or {}
        rows.append([version, *(values.to_text(info.get(key) or "n/a") for key in ("timestamp_installed", date_field))])
    text = values.format_columns(rows, gap="  ")
    caveau_versions = [
        info["caveau_versions"] for info in key_info.values() if isinstance(info.get("caveau_versions"), dict)
    ]
    if caveau_versions:
        builds = [
            (build, values.to_text(installed_at))
            for installed in caveau_versions
            for build, installed_at in installed.items()
        ]
        # The client has sorted the keys as text, which puts 0.10.0 before 0.9.0. Times have only whole seconds.
        builds.sort(key=lambda row: (row[1], [int(number) for number in re.findall(r"\d{1,9}", row[0])]))
        text += "\n\n" + values.format_table(("Caveau Version", "Installation Time"), builds)
    return run.echo(text)


STATUS = Command(
    "status", status,
    "Shows the server's seal status, its version, its role in the cluster, and its problems.\n"
    "Exit code 0: unsealed; 2: sealed; 1: the request failed.\n\n"
    "    $ caveau status",
    formats=True, field=True,
)  # fmt: skip

VERSION_HISTORY = Command(
    "version-history", version_history,
    "Shows the software versions that the server has run, with their installation dates.\n\n"
    "    $ caveau version-history",
    usage="", arity=Arity(0, None), formats=True,
)  # fmt: skip

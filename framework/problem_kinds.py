"""The kinds of problems that a server can have, and what an operator should do about each."""

from __future__ import annotations

from typing import Final, NamedTuple


class ProblemKind(NamedTuple):
    title: str
    advice: str
    status_field: str = ""
    """The field of ``sys/health`` and ``sys/seal-status`` that is true while there is such a problem."""
    metric: str = ""
    """The name of a gauge that counts only this kind."""
    ends_with_role: bool = False
    """Whether the work stops when the node is sealed or changes its role, so that the node forgets the problem."""


_VERIFY = "Run `caveau operator verify` to see how to fix it."
_RETRIED = "Fix the cause. The server retries automatically."
_IF_READ_ONLY = (
    "If the disk has become read-only, download a snapshot before any restart, because the server may not start again."
)

KINDS: Final[dict[str, ProblemKind]] = {
    # Each kind of storage/health.py is here with the prefix "storage_".
    "storage_entry": ProblemKind("Stored data is damaged", _VERIFY, "storage_damaged", "storage.damaged_entries"),
    "storage_file": ProblemKind("A storage file is damaged", _VERIFY, "storage_damaged", "storage.damaged_files"),
    "storage_writes": ProblemKind(
        "Writes are failing",
        f"Check that the disk has free space, or that the database is reachable. {_IF_READ_ONLY}",
        "storage_writes_failing",
        "storage.writes_failing",
    ),
    "storage_lost_writes": ProblemKind(
        "Writes may have been lost", _VERIFY, "storage_writes_lost", "storage.writes_lost"
    ),
    "storage_backup": ProblemKind(
        "Backups are failing",
        "Check that the snapshots' destination is reachable and has free space. The server retries automatically.",
        "backup_failing",
        "storage.backups_failing",
        ends_with_role=True,
    ),
    # Other storage problems
    "storage_stopped": ProblemKind(
        "This node has stopped writing",
        f"Fix the cause that the message names. {_IF_READ_ONLY} Otherwise, restart the node if it does not resume.",
        "storage_writes_failing",
        "storage.writes_failing",
    ),
    "storage_index": ProblemKind(
        "An index disagrees with its records",
        "Run `caveau operator verify -repair`, and then repeat your recent revocations.",
        ends_with_role=True,
    ),
    "storage_replaced": ProblemKind(
        "The disk is failing",
        "Replace the disk. Then delete the directory with the damaged files, and run `caveau operator verify`.",
    ),
    "storage_no_copy": ProblemKind(
        "This node has no copy from which to heal itself",
        "Make sure that the disk has free space, and repair any damage. The node then makes a new copy.",
    ),
    "storage_outdated": ProblemKind(
        "A snapshot is newer than the data",
        "Restore or copy that snapshot if you need it. No schedule deletes old snapshots until you restore it, or run "
        "`caveau delete sys/storage/lost-writes`.",
    ),
    "snapshots_kept": ProblemKind(
        "A schedule has found snapshots that it has not taken",
        "If this server has lost its data, restore the newest of them. If a copy of it is running, stop the copy. Then "
        "dismiss this problem by running `caveau delete` with its path. The schedule does not delete them.",
        ends_with_role=True,
    ),
    "restore": ProblemKind(
        "A restore has undone a change",
        "Repeat the change if you still need it. Then run `caveau delete sys/storage/restore-report`.",
        ends_with_role=True,
    ),
    "storage_scrub": ProblemKind(
        "The storage could not be verified", "Fix the cause, and then run `caveau operator verify`."
    ),
    # The node
    "clock": ProblemKind(
        "The time is in doubt",
        "Correct the system time. If it is right, run `caveau write -f sys/clock/confirm`.",
        "time_in_doubt",
    ),
    "clock_skew": ProblemKind(
        "The clocks of the nodes differ", "Synchronize the clocks of all nodes, such as with NTP."
    ),
    "seal": ProblemKind("A seal is failing", "Restore access to the seal's key before you restart the server."),
    "start_files": ProblemKind(
        "The server would not start again",
        "Restore the file, and run `caveau operator verify`. Do not restart before that. If you have no copy of a "
        "seal's key, export your secrets now.",
    ),
    "seal_token": ProblemKind(
        "A seal's token is not being renewed", "Check the transit server, or restart with a new periodic token."
    ),
    "unseal": ProblemKind("The server cannot unseal itself", _RETRIED),
    "audit": ProblemKind(
        "An audit device is failing", "Fix its destination. Requests fail while no audit device can record them."
    ),
    "log_rotation": ProblemKind("A log file keeps growing", "Let the server create and rename files in its directory."),
    "reload": ProblemKind("The configuration was not reloaded", "Fix the cause, and reload the server again."),
    "certificate_renewal": ProblemKind(
        "A TLS certificate could not be obtained", "Fix the cause, and reload the server to retry immediately."
    ),
    "certificate_files": ProblemKind(
        "A new TLS certificate could not be loaded", "Install a matching certificate and key, and reload the server."
    ),
    "certificate_expiry": ProblemKind("A TLS certificate expires", "Replace the certificate, and reload the server."),
    "disconnected": ProblemKind(
        "This node cannot serve requests", "Check the database, the other nodes and the network."
    ),
    "cluster": ProblemKind("This node cannot take its part in the cluster", _RETRIED),
    "worker": ProblemKind(
        "A worker process is not running", "Restart the server if the worker does not come back.", ends_with_role=True
    ),
    "notification": ProblemKind(
        "A notification could not be delivered", "Check the URLs of the server's `notify` block, and their services."
    ),
    "notification_url": ProblemKind(
        "A notification URL is unusable",
        "Correct the `urls` of the server's `notify` block, or the file that they name, and restart the server.",
    ),
    "heartbeat": ProblemKind("The heartbeat cannot be sent", "Check `heartbeat_url`, its service and the network."),
    "maintenance": ProblemKind("Routine maintenance is failing", _RETRIED),
    "overdue": ProblemKind(
        "A background job does not finish",
        "Check the disk or the service that the job uses. If that responds, restart the server.",
    ),
    # The work of the node's current role
    "standby": ProblemKind("This standby cannot follow the active node", _RETRIED, ends_with_role=True),
    "cluster_member": ProblemKind(
        "A cluster member is unhealthy",
        "Start and unseal the node. If it is lost, run `caveau operator raft remove-peer`.",
        ends_with_role=True,
    ),
    "cluster_rejection": ProblemKind(
        "A node is running that the cluster rejects", "Stop the rejected node. The members need no change."
    ),
    "ca_expiry": ProblemKind(
        "A CA certificate expires",
        "Renew the CA (a root with its mount's `root/renew`), or make another issuer the default.",
        ends_with_role=True,
    ),
    "ca_trust": ProblemKind(
        "Devices need the renewed CA certificate",
        "Install it on each device, and run `caveau setup` again if it installed this server. "
        "Then dismiss this problem by running `caveau delete` with its path.",
        ends_with_role=True,
    ),
    "mount": ProblemKind(
        "A mount is out of service",
        "Fix the cause, and then reload the plugin or restart the server.",
        ends_with_role=True,
    ),
    "plugin": ProblemKind("A plugin's background work is failing", _RETRIED, ends_with_role=True),
    "scheduled_job": ProblemKind("A rotation or another scheduled job is failing", _RETRIED, ends_with_role=True),
    "login_data": ProblemKind(
        "Logins are checked against outdated keys or CRLs",
        "Make their URL reachable. The next login fetches them again.",
        ends_with_role=True,
    ),
    "reviewer_token": ProblemKind(
        "The reviewer token for Kubernetes logins expires or is rejected",
        "Write the configuration again, with the token from a Secret of the type kubernetes.io/service-account-token. "
        "Its account needs the ClusterRole system:auth-delegator.",
        ends_with_role=True,
    ),
    "rotation_missed": ProblemKind(
        "A rotation was skipped", "Rotate the credential manually, or wait for the next window.", ends_with_role=True
    ),
    "revocation": ProblemKind(
        "An expired credential is still valid",
        "Fix the mount's connection, and run `caveau lease revoke -sync` with the lease ID.",
        ends_with_role=True,
    ),
    "abandoned_credentials": ProblemKind(
        "Credentials have lost their leases, and may still be valid",
        "List them with `caveau read sys/problems/abandoned-credentials`, and remove them from the other system. Then "
        "run `caveau delete` with that path and `checksum=` followed by the checksum of the list.",
        ends_with_role=True,
    ),
    "database_setting": ProblemKind(
        "A database connection ignores a security option, so passwords may be sent without TLS",
        "Write the connection again with a supported option.",
        ends_with_role=True,
    ),
    "database_leftover": ProblemKind(
        "A revocation or rotation has left something in a database",
        "Apply the remedy in the database. Then dismiss this problem by running `caveau delete` with its path.",
        ends_with_role=True,
    ),
    "ldap_leftover": ProblemKind(
        "An LDAP directory has not confirmed a revocation",
        "Check the accounts in the directory, remove what is left of them, and correct the role's deletion_ldif. Then "
        "dismiss this problem by running `caveau delete` with its path.",
        ends_with_role=True,
    ),
    "irrevocable_leases": ProblemKind(
        "Leases are irrevocable",
        "List them with `caveau read sys/leases type=irrevocable`, fix the cause, and revoke them.",
    ),
    "recovery": ProblemKind(
        "An interrupted operation could not be undone",
        "Fix the mount's connection. To abandon the operation, run `caveau delete` with this path.",
        ends_with_role=True,
    ),
    "expiry": ProblemKind("Expired objects are not being processed", _RETRIED, ends_with_role=True),
    "cleanup": ProblemKind(
        "Obsolete data could not be deleted",
        "Fix the cause. Unless the server retries automatically, repeat the operation.",
        ends_with_role=True,
    ),
    "statistics": ProblemKind("Usage statistics are incomplete", _RETRIED, ends_with_role=True),
    "machine_behind": ProblemKind(
        "A change has not arrived on a machine",
        "Run `caveau sync status` on the host. If it is often off, run `caveau machine tune NAME -notify=false`.",
        ends_with_role=True,
    ),
    "webhook": ProblemKind(
        "A webhook is not receiving events", "Fix the receiver, and save the webhook again to retry immediately."
    ),
    "apply": ProblemKind("Configuration files could not be applied", "Correct the files. The server reads them again."),
}

"""The kinds of problems that a server can have, and what an operator should do about each."""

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
    dismiss_path: str = ""
    """The API path whose deletion dismisses such a problem, with a placeholder for its ``subject``."""


_VERIFY = "Run `caveau operator verify` to see how to fix it."
_RETRIED = "Fix the cause. The server retries automatically."
_RELOAD = "reload the server with SIGHUP (`systemctl reload caveau`)"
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
        "A revocation may have missed tokens or leases. Run `caveau operator verify -repair`, and then repeat your "
        "recent revocations.",
        ends_with_role=True,
    ),
    "storage_replaced": ProblemKind(
        "The disk is failing",
        "Replace the disk, as described in docs/repair.md. Then delete the directory in which the server has set the "
        "damaged data aside, and run `caveau operator verify`.",
    ),
    "storage_no_copy": ProblemKind(
        "This node has no copy from which to heal itself",
        "Make sure that the disk has free space, and run `caveau operator verify` to see whether there is damage to "
        "repair. The node then makes a new copy automatically.",
    ),
    "storage_outdated": ProblemKind(
        "A snapshot is newer than the data",
        "The snapshot may have changes that this server lacks. To get them back, restore it. To keep the current data "
        "instead, copy the snapshot elsewhere if you may need it, and run `caveau delete sys/storage/lost-writes`. "
        "Until you do one of these, no schedule deletes old snapshots.",
        dismiss_path="sys/storage/lost-writes",
    ),
    "snapshots_kept": ProblemKind(
        "A schedule has found snapshots that it has not taken",
        "If this server has lost data, restore the newest of those snapshots. If a copy of this server is running, "
        "stop the copy. Then, or to keep the data as it is, dismiss this problem with `caveau delete "
        "sys/storage/raft/snapshot-auto/kept/SCHEDULE`. The schedule does not delete those snapshots.",
        ends_with_role=True,
        dismiss_path="{subject}",
    ),
    "restore": ProblemKind(
        "A restore has undone a change",
        "Repeat the change if you still need it. Then dismiss this problem with `caveau delete "
        "sys/storage/restore-report`.",
        ends_with_role=True,
        dismiss_path="sys/storage/restore-report",
    ),
    "restored_copy": ProblemKind(
        "This server is a copy, and its original is running",
        "If this is a test, delete the copy when you have finished. If it replaces the original, stop that one. The "
        "hold then ends after an hour, or immediately with `caveau delete sys/storage/restore-hold`.",
        "restore_hold",
        ends_with_role=True,
    ),
    "leaked_copy": ProblemKind(
        "The keys from before the lockdown still open a copy of the data",
        "Delete it as root on this node. The server checks again within ten minutes.",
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
    "seal": ProblemKind(
        "A seal is failing",
        "Restore access to the seal's key before you restart the server, or it may stay sealed.",
    ),
    "start_files": ProblemKind(
        "The server would not start again",
        "Do not restart the server. Restore the missing or damaged file from your copy, and run `caveau operator "
        "verify`. If it is the unseal key and you have no copy, copy your secrets to a new server now, as described in "
        "docs/leaving.md.",
    ),
    "seal_token": ProblemKind(
        "A seal's token is not being renewed",
        "Once the token expires, this server cannot unseal itself. Check that the transit server is reachable. If the "
        "token cannot be renewed, create a periodic token there, give it to the seal, and restart this server.",
    ),
    "swap": ProblemKind(
        "Keys can be written to swap",
        "Turn swap off with `swapoff -a`, and keep it off at boot. Or lift the limit, and restart the server: "
        "`LimitMEMLOCK=infinity` in systemd, or `--ulimit memlock=-1` in Docker. If the swap is encrypted, set "
        "`disable_mlock = true` instead.",
    ),
    "unseal": ProblemKind("The server cannot unseal itself", _RETRIED),
    "audit": ProblemKind(
        "An audit device is failing",
        "Check that its file is writable and its disk has free space, or that its receiver is reachable. Requests fail "
        "while no audit device can record them.",
    ),
    "log_rotation": ProblemKind(
        "A log file keeps growing",
        "The server cannot rotate the file. Let the server's user create and rename files in that file's directory.",
    ),
    "reload": ProblemKind("The configuration was not reloaded", f"Fix the cause, and {_RELOAD} again."),
    "certificate_renewal": ProblemKind(
        "A TLS certificate could not be obtained", f"Fix the cause. To retry immediately, {_RELOAD}."
    ),
    "certificate_files": ProblemKind(
        "A new TLS certificate could not be loaded",
        f"The server still uses the previous certificate. Install a matching certificate and key, and {_RELOAD}.",
    ),
    "certificate_expiry": ProblemKind("A TLS certificate expires", f"Replace the certificate, and {_RELOAD}."),
    "disconnected": ProblemKind(
        "This node cannot serve requests",
        "Check that this node can reach its database or, with Raft, that a majority of the nodes is running, unsealed "
        "and reachable.",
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
    "heartbeat": ProblemKind(
        "The heartbeat cannot be sent",
        "Check `heartbeat_url` in the server's `notify` block, and that the server can reach that URL.",
    ),
    "maintenance": ProblemKind("Routine maintenance is failing", _RETRIED),
    "overdue": ProblemKind(
        "A background job does not finish",
        "Check the disk or the service that the job uses. If that responds, restart the server.",
    ),
    # The work of the node's current role
    "standby": ProblemKind("This standby cannot follow the active node", _RETRIED, ends_with_role=True),
    "cluster_member": ProblemKind(
        "A cluster member is unhealthy",
        "Start and unseal the node. If it is permanently lost, run `caveau operator raft remove-peer NODE_ID`.",
        ends_with_role=True,
    ),
    "cluster_rejection": ProblemKind(
        "A node is running that the cluster rejects", "Stop the rejected node. The members need no change."
    ),
    "ca_expiry": ProblemKind(
        "A CA certificate expires",
        "For a root CA, run `caveau write MOUNT/root/renew not_after=DATE`. For an intermediate CA, have a new "
        "certificate signed, and make it the mount's default issuer.",
        ends_with_role=True,
    ),
    "ca_trust": ProblemKind(
        "Devices need the renewed CA certificate",
        "Install the new certificate on each device. On a home server, also run `caveau setup` again. Then dismiss "
        "this problem with `caveau delete MOUNT/issuer/ID`, using the path that this problem shows. That deletes the "
        "CA's earlier certificate.",
        ends_with_role=True,
        dismiss_path="{subject}",
    ),
    "issued_certificate_expiry": ProblemKind(
        "An issued certificate expires, and has not been renewed",
        "Renew it, or repair the client that should have renewed it. If it is no longer in use, dismiss this problem "
        "with `caveau delete sys/problems/expiry/MOUNT/cert/SERIAL`, using the path that this problem shows.",
        ends_with_role=True,
        dismiss_path="sys/problems/expiry/{subject}",
    ),
    "secret_expiry": ProblemKind(
        "A secret expires",
        "Replace the secret, and set its new date in the custom metadata `expires`. If it needs no replacement, "
        "dismiss this problem with `caveau delete sys/problems/expiry/PATH`, using the path that this problem shows.",
        ends_with_role=True,
        dismiss_path="sys/problems/expiry/{subject}",
    ),
    "recycle_bin": ProblemKind(
        "The recycle bin is filling the disk",
        "List deleted secrets with `caveau list MOUNT/deleted`, and purge each with `caveau delete "
        "MOUNT/deleted/PATH`. Purge a disabled mount with `caveau delete sys/deletions/ID`. If a job keeps deleting "
        "secrets, shorten `keep_deleted_for` for its later deletions, or enlarge the disk.",
        ends_with_role=True,
    ),
    "shared_email": ProblemKind(
        "Several users have the same email address",
        "An application that finds its accounts by that address may take them for one person. Give each user an "
        "address of their own, or remove it. If its first user is gone, remove it from all first.",
        ends_with_role=True,
    ),
    "mount": ProblemKind(
        "A mount is out of service",
        "Fix the cause, and then run `caveau plugin reload -mounts=MOUNT`, or restart the server.",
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
        "Write the auth method's `config` again, with a `token_reviewer_jwt` that does not expire. Take it from a "
        "Secret of the type kubernetes.io/service-account-token, whose service account has the ClusterRole "
        "system:auth-delegator.",
        ends_with_role=True,
    ),
    "rotation_missed": ProblemKind(
        "A rotation was skipped",
        "The old credential is still in use. Rotate it manually, or wait for the next scheduled rotation.",
        ends_with_role=True,
    ),
    "revocation": ProblemKind(
        "An expired credential is still valid",
        "Make sure that the mount can reach the system that has the credential, and then run `caveau lease revoke "
        "-sync LEASE_ID`.",
        ends_with_role=True,
    ),
    "abandoned_credentials": ProblemKind(
        "Credentials have lost their leases, and may still be valid",
        "List them with `caveau read sys/problems/abandoned-credentials`, and remove them from the other system. Then "
        "dismiss this problem with `caveau delete sys/problems/abandoned-credentials checksum=CHECKSUM`, using the "
        "checksum that the list shows.",
        ends_with_role=True,
        dismiss_path="sys/problems/abandoned-credentials",
    ),
    "database_setting": ProblemKind(
        "A database connection ignores a security option, so passwords may be sent without TLS",
        "Replace that option with a supported one, and write the connection's configuration again.",
        ends_with_role=True,
    ),
    "database_leftover": ProblemKind(
        "A revocation or rotation has left something in a database",
        "The cause of this problem names the database users, and says what to do about them. Do that, and then dismiss "
        "the problem with `caveau delete MOUNT/leftovers/CONNECTION`.",
        ends_with_role=True,
        dismiss_path="{subject}",
    ),
    "ldap_leftover": ProblemKind(
        "An LDAP directory has not confirmed a revocation",
        "Check the accounts in the directory, remove what is left of them, and correct the role's deletion_ldif. Then "
        "dismiss this problem with `caveau delete MOUNT/leftovers/ROLE`.",
        ends_with_role=True,
        dismiss_path="{subject}",
    ),
    "irrevocable_leases": ProblemKind(
        "Leases are irrevocable",
        "Their credentials may still be valid. List them and their errors with `caveau read sys/leases "
        "type=irrevocable`. Fix the cause, and run `caveau lease revoke -sync LEASE_ID` for each.",
    ),
    "recovery": ProblemKind(
        "An interrupted operation could not be undone",
        "Make sure that the mount can reach the other system. The server retries automatically. To give up instead, "
        "run `caveau delete sys/intents/ID`, and remove what the operation has created in that system yourself.",
        ends_with_role=True,
    ),
    "expiry": ProblemKind("Expired objects are not being processed", _RETRIED, ends_with_role=True),
    "cleanup": ProblemKind(
        "Obsolete data could not be deleted",
        "Fix the cause. If the problem stays, repeat the tidy or deletion that has failed.",
        ends_with_role=True,
    ),
    "statistics": ProblemKind("Usage statistics are incomplete", _RETRIED, ends_with_role=True),
    "machine_behind": ProblemKind(
        "A change has not arrived on a machine",
        "Run `caveau sync status` on the host to see why. If the host is often switched off, turn off this problem "
        "with `caveau machine tune NAME -notify=false`.",
        ends_with_role=True,
    ),
    "webhook": ProblemKind(
        "A webhook is not receiving events", "Fix the receiver, and save the webhook again to retry immediately."
    ),
    "apply": ProblemKind("Configuration files could not be applied", "Correct the files. The server reads them again."),
}

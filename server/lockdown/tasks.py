"""What an operator must do after a lockdown, because other systems or people depend on the exposed secrets."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ..mounts.mounts import MountInfo

_RAFT_TASK = (
    "If `caveau operator raft list-peers` shows an unknown node, remove it and repeat the lockdown. A lockdown "
    "replaces the cluster's CA, so a node that has missed it must join again with an empty data directory."
)
_LOCKED_SETTINGS_TASK = (
    "These audit_non_hmac settings would write tokens to the audit log in plaintext, and cannot be changed while their "
    "namespace is locked. When you unlock it, remove them before anybody uses a token there."
)
_DISABLED_MOUNTS_TASK = (
    "These disabled mounts can still be restored, and their passwords and keys are known too. If you restore one, run "
    "`caveau operator lockdown -tasks`, and do its task immediately. Other systems may still accept their secrets."
)
# Ways to log in come first. The keys are mount types, with "auth/" before those of auth methods.
_MOUNT_TASKS = {
    "auth/approle": (
        "Role IDs are known, so a role with bind_secret_id=false needs a new one. Destroy the secret IDs that you did "
        "not create or that can be guessed. For a machine, run `caveau machine new-code -revoke`."
    ),
    "auth/cert": "Stop trusting every CA or certificate whose private key was stored in this server.",
    "auth/jwt": "Replace the client secret, check the roles, and stop trusting keys that were stored in this server.",
    "auth/": "Replace the credentials in its configuration, and check its roles and users.",
    # This precedes the password resets, because it revokes their invitations.
    "identity": (
        "TOTP keys are known: run `caveau user lost-phone` for each user with 2FA. Recreate the OIDC clients, and "
        "replace the credentials of MFA providers. Look for entities, aliases, group members, passkeys and "
        "certificate names of machines that you did not add."
    ),
    "auth/userpass": (
        "Password hashes are known. Delete unknown users, and run `caveau user reset-password NAME` for the others. "
        "If it does not find an account, because Vault's userpass API has created it, run "
        "`caveau write auth/userpass/users/NAME/password password=-` with the path of its mount."
    ),
    "system": (
        "Look for policies, grants, token roles, mounts, plugins, audit devices, snapshot schedules and webhooks that "
        "you did not add. Replace the credentials of schedules, webhooks and external keys."
    ),
    "pki": (
        "Replace the CAs, and remove the old ones from all trust stores, because certificates can be forged. Delete "
        "the keys of pending CSRs, and the unused ACME EAB tokens. If a CA "
        'issues the certificate of this server, start with it: see "Replace a leaked CA" in docs/theft.md.'
    ),
    "ssh": "Replace the CA, and remove the old one from all hosts and clients.",
    "transit": (
        "Rotate each key, rewrap its data, and raise min_decryption_version. Old signatures can be forged. Import "
        "keys only into a new mount, because the wrapping key is known."
    ),
    "database": (
        "Run rotate-root for each connection and rotate-role for each static role. Check `caveau status` for failed "
        "revocations, and look for unknown users and open sessions in the database."
    ),
    "totp": "Enroll each key again with its service.",
    "kv": "Change the secrets that are stored here, in the systems that accept them.",
    "": "Replace the credentials that it stores, and check `caveau status` for failed revocations.",
}
_ALIASES = {"auth/oidc": "auth/jwt", "generic": "kv", "kv-v2": "kv"}
_ENDS_WITH_TOKENS = ("auth/token", "cubbyhole")


def remaining_tasks(
    mounts: Mapping[str, MountInfo],
    storage_type: str,
    locked_settings: Sequence[str] = (),
    disabled: Sequence[str] = (),
) -> list[dict[str, Any]]:
    """Return each task with the paths to which it applies.

    ``mounts`` is by full path. ``locked_settings`` has the paths of the exposing settings in locked namespaces, and
    ``disabled`` those of the mounts that can be restored.
    """
    paths: dict[str, list[str]] = {}
    for path, mount in sorted(mounts.items()):
        table = "auth/" if mount.point.startswith("auth/") else ""
        kind = table + mount.entry.type.removeprefix("ns_")
        kind = _ALIASES.get(kind, kind)
        if kind not in _ENDS_WITH_TOKENS:
            paths.setdefault(kind if kind in _MOUNT_TASKS else table, []).append(path)
    tasks = [{"paths": paths[kind], "task": task} for kind, task in _MOUNT_TASKS.items() if kind in paths]
    if disabled:
        tasks.append({"paths": sorted(set(disabled)), "task": _DISABLED_MOUNTS_TASK})
    if locked_settings:
        tasks.insert(0, {"paths": list(locked_settings), "task": _LOCKED_SETTINGS_TASK})
    if storage_type == "raft":
        tasks.insert(0, {"paths": ["sys/storage/"], "task": _RAFT_TASK})
    return tasks

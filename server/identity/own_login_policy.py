"""The policy ``MOUNT-own-login``, with which the users of a userpass mount manage their own accounts.

Its rules contain the path of the mount, so the server keeps them up to date. A policy that anyone has edited is left
alone. The name and the text are fixed, so that a policy that the UI of an earlier release stored is reused.
"""

import re
from typing import Final

from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import IntactView
from ..access.policy.policies import PolicyStore
from ..mounts.mounts import MountEntry, Router

LITERAL_MOUNT_PATH: Final = re.compile(r"[\w./@ -]+")  # none of these characters has a meaning in a policy
POLICY_NAME: Final = re.compile(r".*own-login(-\d+)?")
_FIRST_LINE: Final = re.compile(
    r'path "(?P<point>[^"{]+/)users/\{\{identity\.entity\.aliases\.(?P<accessor>[\w-]+)\.name'
    r"|# The auth method (?P<absent>[\w-]+) "
)


def policy_name(mount: MountEntry) -> str:
    return re.sub(r"\W+", "-", mount.path, flags=re.ASCII).lower() + "own-login"


def policy_text(accessor: str, point: str) -> str:
    """Return the policy for the auth mount at ``point``. If that is empty, it has no rules for the mount."""
    user = f"{{{{identity.entity.aliases.{accessor}.name}}}}"
    header, rules = f"# The auth method {accessor} is disabled, or a policy cannot name its path.\n", {}
    if LITERAL_MOUNT_PATH.fullmatch(point):
        header = ""
        rules[f"{point}users/{user}/change-password"] = '"update"'
        rules[f"sys/leases/lookup/{point}login/{user}/"] = '"list", "sudo"'
        rules[f"sys/leases/revoke/{point}login/{user}/*"] = '"update"'
    rules |= {"identity/mfa/method/totp/": '"list"', "identity/mfa/method/totp/generate": '"update"'}
    return header + "".join(f'path "{path}" {{\n  capabilities = [{each}]\n}}\n' for path, each in rules.items())


async def follow_mount(policies: PolicyStore, router: Router, store: ReadView, txn: View, mount: MountEntry) -> None:
    """Update the policies of an auth mount that gets a path, and those of any other mount that had this path."""
    # The names are listed outside the transaction, which would otherwise conflict with every new policy.
    for name in filter(POLICY_NAME.fullmatch, await policies.names(store)):
        stored = await policies.get(IntactView(txn), name)
        if stored is None or (match := _FIRST_LINE.match(stored.text)) is None:
            continue
        accessor, point = match["accessor"] or match["absent"], match["point"] or ""
        if accessor != mount.accessor and point != mount.point:
            continue
        points = {other.entry.accessor: other.point for other in router} | {mount.accessor: mount.point}
        text = policy_text(accessor, points.get(accessor, ""))
        if stored.text == policy_text(accessor, point) != text:
            policy = stored.policy
            await policies.put(
                txn, name, text, cas=stored.version, cas_required=stored.cas_required, expiration=policy.expiration,
                template_slashes=policy.template_slashes, template_wildcards=policy.template_wildcards,
            )  # fmt: skip

"""Warns about what a machine shares with other roles: its name, its entity, or an object in Kubernetes.

Every read is a subrequest, so a warning names only what the caller may see.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from ....common.errors import NotFound, PermissionDenied, StorageDamaged
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.intact_reads import IntactView
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Mount, Router
from ..store.store import IdentityStore
from . import service_accounts
from .lookup import Machine

_MAX_EXAMINED_ROLES: Final = 500
_UNREADABLE: Final = NotFound, PermissionDenied, StorageDamaged  # One such role must not hide the others.


async def namesake_warnings(
    machine: Machine, mounts: Iterable[Mount], find: Callable[[Mount, str], Awaitable[Machine]]
) -> list[str]:
    """A machine with the same name on another auth method may be unrelated, so a removal only names it."""
    warnings = []
    for mount in mounts:
        with suppress(*_UNREADABLE):
            if mount.point != machine.mount.point:
                await find(mount, machine.name)
                warnings.append(
                    f"Another machine with this name, at {mount.point}, keeps its access. To remove it too, run: "
                    f"caveau machine remove {machine.name} -mount={mount.entry.path[:-1]}"
                )
    return warnings


async def other_audience_warnings(req: CoreRequest, machine: Machine) -> list[str]:
    """As in Vault, all logins with one alias get the access of its entity, whichever role they use."""
    return [
        f"Logins of {machine.service_account} with the role {name} also get this machine's grants, without its "
        "audience. To prevent that, set alias_name_source=serviceaccount_uid on that role."
        async for name, role in _other_roles(req, machine)
        if role["alias_name_source"] == "serviceaccount_name"
        and role.get("audience") != machine.role["audience"]
        and service_accounts.may_admit(role, machine.service_account)
    ]


async def shared_secret_warnings(
    req: CoreRequest, machine: Machine, router: Router, identity: IdentityStore
) -> list[str]:
    """Without unique names, two machines share an ExternalSecret, which logs in as the one that was applied last."""
    if not machine.service_account:
        return []
    own, names = await _name_prefixes(req, machine.mount, machine.service_account, router), []
    async for name, role in _other_roles(req, machine):
        view, accessor = IntactView(identity.view(req)), machine.mount.entry.accessor
        account = await service_accounts.marked_account(view, identity.entities, accessor, name, role)
        if account.partition("/")[0] == machine.service_account.partition("/")[0]:
            other = await _name_prefixes(req, machine.mount, account, router)
            if any(prefix.startswith(own) for prefix in other) or any(prefix.startswith(other) for prefix in own):
                names.append(name)
    warning = (
        "These machines may have shared an ExternalSecret with it, which now gets no updates. Unless their manifests "
        f"have -unique-names, apply them again: {', '.join(names)}"
    )
    return [warning] if names else []


async def _name_prefixes(req: CoreRequest, mount: Mount, account: str, router: Router) -> tuple[str, ...]:
    """Return how the short names of the Secrets begin, for each of an account's grants. A complete name ends with "$".

    An account with unique names has none.
    """
    subrequests, alias = Subrequests(req), {"alias_mount_accessor": mount.entry.accessor, "alias_name": account}
    paths: Iterable[str] = ()
    with suppress(*_UNREADABLE):
        entity = (await subrequests.send("update", "identity/lookup/entity", alias)).data
        if entity and not any(service_accounts.has_unique_names(each["custom_metadata"]) for each in entity["aliases"]):
            paths = (await subrequests.send("read", f"sys/grants/entity/id/{entity['id']}")).data["grants"]
    return tuple(
        service_accounts.object_name(match[1]) + ("" if path.endswith("/") else "$")
        for path in paths
        if (match := router.match(path))
    )


async def _other_roles(req: CoreRequest, machine: Machine) -> AsyncIterator[tuple[str, dict[str, Any]]]:
    subrequests, yielder, names = Subrequests(req, machine.mount.point), CooperativeYield(), []
    with suppress(*_UNREADABLE):
        names = (await subrequests.send("list", "role/", {"limit": _MAX_EXAMINED_ROLES})).data["keys"]
    for name in names:
        with suppress(*_UNREADABLE):
            if name != machine.name:
                yield name, (await subrequests.send("read", f"role/{name}")).data
        await yielder.maybe_yield()

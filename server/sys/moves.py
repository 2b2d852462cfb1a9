"""``sys/move`` and ``sys/copy``: move or copy secrets and folders, including their version history.

For each secret, the server makes the subrequests that the caller would make by hand: it reads the secret and writes it
to the new path. Both ways therefore need the same permissions and produce the same audit entries.
"""

from collections.abc import Mapping
from typing import Annotated, Any, NamedTuple, override

from ...common.errors import InvalidRequest, NotFound, PermissionDenied
from ...framework import Field, Params, Response, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.formats.jsonpieces import MAX_PIECE_BYTES
from ...framework.messages import NOTHING, Caller, Handler
from ...framework.storage import View
from ...framework.toolkit.kv_backend import KvBackend
from ...storage.transactions.prefix import PrefixView
from ..access.namespaces.routing import Routing
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..http.body_budget import BodyBudget, BodyBudgets, BodyReservation
from ..identity.grants.holders import Holders
from ..identity.grants.moving import GrantMove, Location
from ..mounts.canonical import path_problem
from ..mounts.mounts import Mount
from ..mounts.route_groups import RouteGroup

_MAX_SECRETS, _MAX_BYTES = 10_000, 32 << 20  # limits per request; the bytes are those of the secrets' data
_MAX_WARNINGS = 5  # further warnings are only counted


class TransferParams(Params):
    from_: Annotated[str, Field("Path of a secret or folder with its mount, such as secret/app.")] = ""
    to: Annotated[
        str, Field("Destination path. If it ends in a slash, the source is placed in that folder and keeps its name.")
    ] = ""
    dry_run: Annotated[
        bool,
        Field(
            "Only report whose access would change, and write nothing. Holders whose grants the caller may not read "
            "are only counted."
        ),
    ] = False


class _KvLocation(NamedTuple):
    """A secret or folder in a KV mount. ``point`` is the mount path, and ``name`` is relative to it."""

    engine: KvBackend
    storage: View
    point: str
    name: str
    caller: Subrequests
    mount: Mount

    def appended(self, name: str) -> _KvLocation:
        """Return the location whose name is this one's with ``name`` appended."""
        return self._replace(name=self.name + name)

    @property
    def path(self) -> str:
        return self.point + self.name

    @property
    def is_folder(self) -> bool:
        return self.name[-1:] in ("", "/")


class _DryRun(Caller):
    """Checks the permissions for the writes of a transfer. It makes no subrequest, which would be audited."""

    def __init__(self, caller: Caller, point: str) -> None:
        self._caller = caller
        self._point = point

    @override
    async def send(
        self,
        op: str,
        path: str,
        data: Mapping[str, Any] = NOTHING,
        handler: Handler | None = None,
        *,
        large: bool = False,
    ) -> Response:
        needed = "create" if op == "update" else op  # A transfer never overwrites a secret.
        if not self.may(needed, path, data):
            raise PermissionDenied(
                f"permission denied: this request requires the capability {needed} for {self._point}{path}"
            )
        return Response()

    @override
    def may(self, op: str, path: str, data: Mapping[str, Any] = NOTHING) -> bool:
        return self._caller.may(op, path, data)


class MoveRoutes(RouteGroup):
    routing: Routing
    holders: Holders
    bodies: BodyBudgets

    @update("move", in_namespaces=True, any_token=True, not_in_vault=True)
    async def move_secrets(self, req: CoreRequest, p: TransferParams) -> Response:
        """Move a secret, or a folder of secrets, with all versions and metadata.

        This requires the read capability on the data of each secret, create on its new path, delete on its metadata,
        and list on the folder. Grants follow only if the caller may change them. A warning reports who loses access.
        Within a mount, a folder's deleted secrets follow if the caller may read, restore and purge them.

        Custom metadata and settings also require create on the new metadata, settings require read on the old metadata,
        and deleted versions require update under undelete/. Otherwise, a move follows the rules of sys/copy.
        """
        return await self._transfer(req, p, remove=True)

    @update("copy", in_namespaces=True, any_token=True, not_in_vault=True)
    async def copy_secrets(self, req: CoreRequest, p: TransferParams) -> Response:
        """Copy a secret, or a folder of secrets, with all versions and metadata that the caller can read.

        This requires the read capability on the data of each secret, create on the path of its copy, and list on the
        folder. A warning reports who has more access to the copy than to the original.

        Custom metadata, settings and deleted versions are omitted, with a warning, unless the caller has the
        capabilities that sys/move requires for them. The authors of versions are kept only if the caller can read the
        old metadata.

        Each secret is read and written by subrequests, which are audited and count toward rate limits. The
        destination's delete_version_after counts from the time of the copy, unless a version is already due earlier.
        """
        return await self._transfer(req, p, remove=False)

    async def _transfer(self, req: CoreRequest, p: TransferParams, *, remove: bool) -> Response:
        """Copy the requested secret or folder. With ``remove``, also delete the source and move its grants."""
        source, target = self._resolve_location(req, "from", p.from_), self._resolve_location(req, "to", p.to)
        if source.engine.family != target.engine.family:
            raise InvalidRequest(
                f"secrets cannot be transferred between {source.point} and {target.point}: their engines are "
                "incompatible"
            )
        owner = req.caller.entity_id or req.caller.key
        budget = self.bodies.for_body(_MAX_BYTES, authenticated=True)
        transfer = _Transfer(budget, owner, remove=remove, dry_run=p.dry_run)
        try:
            source, target = await self._transfer_secret_or_folder(transfer, source, target, remove=remove)
        finally:
            transfer.release_memory()
        response = transfer.response()
        old, new = (Location(place.mount, place.engine, place.storage, place.name) for place in (source, target))
        grants = GrantMove(self.holders, req, old, new, transfer.new_names)
        warnings = await (grants.run(dry_run=p.dry_run) if remove else grants.warnings_for_copy())
        if remove and source.is_folder:
            warnings += await _move_deleted_secrets(source, target, grants, dry_run=p.dry_run)
        response.warnings = [*response.warnings, *warnings]
        if grants.moved_count:
            response.data = {**response.data, "grants": grants.moved_count}
        return response

    async def _transfer_secret_or_folder(
        self, transfer: _Transfer, source: _KvLocation, target: _KvLocation, *, remove: bool
    ) -> tuple[_KvLocation, _KvLocation]:
        """Transfer a secret or, if there is none of that name, a folder. Returns the resolved source and target."""
        denied: PermissionDenied | None = None
        if not source.is_folder:
            new = target.appended(source.name.rpartition("/")[2]) if target.is_folder else target
            try:
                await transfer.transfer_secret(source, new)
                return source, new
            except NotFound:
                pass
            except PermissionDenied as error:
                denied = error  # The caller may still have access to a folder of this name.
                if not source.caller.may("list", source.engine.metadata_path(source.name)):
                    raise
            source = source.appended("/")
        target = target if target.is_folder else target.appended("/")
        names = await _list_recursively(source)
        if not names:
            raise denied or InvalidRequest(f"no secret or folder exists at {source.path.rstrip('/')}")
        if remove and target.path.startswith(source.path):
            raise InvalidRequest(f"{source.path} cannot be moved into itself")
        yielder = CooperativeYield()
        for name in names:
            await yielder.maybe_yield()
            await transfer.transfer_secret(source.appended(name), target.appended(name))
        return source, target

    def _resolve_location(self, req: CoreRequest, parameter: str, path: str) -> _KvLocation:
        """Resolve the ``from`` or ``to`` parameter to a location in a KV mount.

        Raises InvalidRequest for an unsuitable path, and PermissionDenied for a caller who must not learn whether the
        mount exists.
        """
        path = path.strip().lstrip("/")
        if not path:
            raise InvalidRequest(f"{parameter} must be the path of a secret with its mount, such as secret/app")
        match = self.routing.router.match(path if path.count("/") else f"{path}/")
        checked_path = match[0].point if match else path
        if not req.permissions.grants_under(self.routing.acl_path(req.caller, checked_path)):
            raise PermissionDenied(f"permission denied: your policies have no rule for {path}")
        if match is None:
            raise InvalidRequest(f"{parameter} must be the path of a secret with its mount, such as secret/app")
        mount, name = match
        if not isinstance(mount.engine, KvBackend):
            raise InvalidRequest(f"{mount.point} is a mount of type {mount.entry.type}, whose data cannot be moved")
        if parameter == "to" and name and not all(name.removesuffix("/").split("/")):
            raise InvalidRequest(f"{parameter}: the path contains an empty segment")
        caller = Subrequests(req, mount.point, stored_names=parameter == "from")
        return _KvLocation(mount.engine, PrefixView(root_view(req), mount.prefix), mount.point, name, caller, mount)


class _Transfer:
    """One move or copy operation. The secrets' data counts against the memory budget for request bodies, as if
    ``owner`` had sent it.
    """

    def __init__(self, budget: BodyBudget, owner: str, *, remove: bool, dry_run: bool) -> None:
        self._dry_run = dry_run
        self._budget = budget
        self._owner = owner
        self._memory: BodyReservation | None = None
        self._remove = remove
        self._size = 0
        self.new_names: dict[str, str] = {}  # by old name
        self._warnings = list[str]()

    async def transfer_secret(self, old: _KvLocation, new: _KvLocation) -> None:
        """Copy or move a single secret.

        Raises NotFound if it does not exist, PermissionDenied if the caller lacks access or a move would lose data,
        InvalidRequest if the new name is invalid or the size limit is exceeded, and Busy if no memory is available.
        """
        secret = await old.engine.export_secret(old.storage, old.name, old.caller)
        # Checked here, because the subrequest's error would not name the secret.
        if problem := path_problem("create", new.path):
            raise InvalidRequest(f"{new.path[:256]!a} is not a valid name for a secret: {problem}")
        self._size += secret.size
        if self._size > _MAX_BYTES:
            raise _too_large_error()
        if self._size > MAX_PIECE_BYTES:  # Wait until the budget has room for everything that was read so far.
            if self._memory is None:
                self._memory = await self._budget.acquire(self._owner, self._size, lambda error: None)
            await self._memory.record_received(self._size)
        if not self._remove:
            await new.engine.require_free_space(secret.size)
        writer = _DryRun(new.caller, new.point) if self._dry_run else new.caller
        omitted = ", ".join((*secret.omitted, *await new.engine.import_secret(new.name, secret, writer)))
        if self._dry_run:  # Only now is it known that the caller may create this name, and so learn whether it exists.
            is_vacated = self._remove and new.point == old.point and new.name in self.new_names
            if not is_vacated and await new.engine.has_secret(new.storage, new.name):
                raise InvalidRequest(f"a secret already exists at {new.path}")
        if omitted and self._remove:
            raise PermissionDenied(
                f"permission denied: moving {old.path} would lose data that you cannot read or write: {omitted}"
            )
        if omitted:
            self._warnings.append(f"The copy {new.path} omits the data that you cannot read or write: {omitted}")
        if secret.expires and not new.engine.deletes_automatically:
            if self._remove:
                raise InvalidRequest(
                    f"{old.path} is due to be deleted automatically, but {new.point} has no delete_version_after. To "
                    "keep the secret indefinitely, copy it, and then delete the original"
                )
            self._warnings.append(f"{new.path} is never deleted automatically: its mount has no delete_version_after")
        if self._remove:
            await old.engine.delete_moved_secret(
                old.name, _DryRun(old.caller, old.point) if self._dry_run else old.caller
            )
        self.new_names[old.name] = new.name

    def release_memory(self) -> None:
        """Release the memory that was reserved from the budget."""
        if self._memory is not None:
            self._memory.release()

    def response(self) -> Response:
        """Build the response with the number of transferred secrets and a limited number of warnings."""
        extra_count = len(self._warnings) - _MAX_WARNINGS
        warnings = self._warnings[:_MAX_WARNINGS] + (
            [f"The same is true for {extra_count} more secrets."] if extra_count > 0 else []
        )
        return Response(data={"secrets": len(self.new_names)}, warnings=warnings)


async def _move_deleted_secrets(
    source: _KvLocation, target: _KvLocation, grants: GrantMove, *, dry_run: bool
) -> list[str]:
    """Let the deleted secrets of a renamed folder follow it, and return a warning about those that stay.

    The caller may not remember them, so unlike the other secrets, they never move to where others might see them.
    """
    engine = source.engine
    movable, staying = await engine.movable_deleted(source.storage, source.name, target.name, source.caller)
    if movable and (source.point != target.point or await grants.would_expose(movable)):
        movable, staying = {}, staying + len(movable)
    yielder = CooperativeYield()
    for old in () if dry_run else movable:
        await yielder.maybe_yield()
        await engine.move_deleted(source.storage, old, target.name + old.removeprefix(source.name), source.caller)
    return [f"Deleted secrets that stay in {source.path}, and can be restored only there: {staying}."] * bool(staying)


async def _list_recursively(source: _KvLocation) -> list[str]:
    """Return the relative names of all secrets in a folder and its subfolders that the caller can list.

    Raises InvalidRequest if there are too many, and PermissionDenied if a folder cannot be listed.
    """
    names, folders = list[str](), [""]
    while folders:
        folder = folders.pop()
        for name in await _list_folder(source.appended(folder)):
            (folders if name.endswith("/") else names).append(folder + name)
        if len(names) > _MAX_SECRETS:
            raise _too_large_error()
    return names


async def _list_folder(folder: _KvLocation) -> list[str]:
    """Return the keys that the caller can list in a folder. Pages through the list, because a policy can limit the size
    of a response.
    """
    names, path = list[str](), folder.engine.metadata_path(folder.name)
    after: dict[str, str] = {}
    while True:
        try:
            response = await folder.caller.send("list", path, after)
        except NotFound:
            return names
        keys = response.data["keys"]
        if not keys or (names and keys[-1] <= names[-1]):  # version 1 of kv always lists the whole folder
            return names
        names += keys
        if not await folder.engine.children(folder.storage, folder.name, names[-1], 1):
            return names
        after = {"after": names[-1]}


def _too_large_error() -> InvalidRequest:
    """Build the error for a move or copy that exceeds the limit on the number or total size of secrets."""
    return InvalidRequest(
        f"the request exceeds the limit of {_MAX_SECRETS} secrets or {_MAX_BYTES >> 20} MiB: move the "
        "subfolders one at a time"
    )

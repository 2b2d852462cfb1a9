"""Static roles, which rotate the access keys of existing IAM users: ``static-roles`` and ``static-creds``."""

from dataclasses import field, replace
from functools import partial
from typing import Annotated, Any, override

from ...clouds.aws.access_keys import create_intended_key, delete_access_key, list_access_keys
from ...clouds.aws.api import AssumedRole, AwsApi, AwsError
from ...clouds.aws.arn import Principal
from ...clouds.lost_keys import was_created_around
from ...common.clock import rfc3339
from ...common.errors import CaveauError, InvalidRequest, ServiceFailed, existing
from ...common.records import record_class
from ...framework import Context, Field, Intent, Request, delete, list_, read, recover, update
from ...framework.concurrency.tasks import NamedLocks
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import ReadView, View
from ...framework.stored_record import StoredRecord, from_stored, later_field
from ...framework.toolkit.schedules import Schedule, normalize_schedule_changes
from ...framework.wire import PAIRS
from ..failures import notify_on_failure
from ..stored_roles import RoleName
from . import users
from .config import ConfigRoutes, RootConfig

_SCHEDULE_PREFIX = "static/"
_CREATION_PREFIX = "static-creation/"
_ROTATE_EVENT = "aws/rotate"
_MIN_ROTATION_PERIOD_SECONDS = 60
_CONSISTENCY_SECONDS = 60  # For a while, IAM can report a new key as missing, although it works.
_MAX_ACCESS_KEYS = 2  # the limit per IAM user


@record_class(frozen=True, slots=True)
class StaticRole(Schedule):
    """A stored static role. ``id`` is the user's unique ID, and ``due`` the next rotation, in seconds since the
    epoch. ``previous_key`` is the ID of the key that was issued before ``access_key``, and is still valid.
    ``account`` is the user's AWS account at the last rotation, and ``rotated`` the time of that.
    """

    username: Annotated[str, Field("An existing IAM user.", form_required=True)] = ""
    assume_role_arn: Annotated[str, Field("ARN of the role to assume if the user is in another account.")] = ""
    assume_role_session_name: Annotated[str, Field("Session name of the assumed role.")] = ""
    external_id: Annotated[str, Field("External ID that the assumed role requires.")] = ""
    metadata: Annotated[dict[str, str], Field("Custom metadata.", PAIRS)] = field(default_factory=dict)
    id: str = ""
    access_key: str = ""
    secret_key: str = field(default="", repr=False)
    due: float = 0.0
    previous_key: str = later_field("", ignorable=True)
    account: str = later_field("", ignorable=True)
    rotated: float = later_field(0.0, ignorable=True)

    @property
    def assumed(self) -> AssumedRole | None:
        """The role to assume in the user's account, or None if no role is needed."""
        if not self.assume_role_arn:
            return None
        return AssumedRole(self.assume_role_arn, self.external_id, self.assume_role_session_name)

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the username or rotation schedule is missing or invalid, or the settings for assuming
        a role are inconsistent.
        """
        if not self.username:
            raise InvalidRequest('missing "username" parameter')
        if not (self.rotation_period or self.rotation_schedule):
            raise InvalidRequest('missing "rotation_period" parameter')
        if 0 < self.rotation_period < _MIN_ROTATION_PERIOD_SECONDS:
            raise InvalidRequest(f"rotation_period must be {_MIN_ROTATION_PERIOD_SECONDS} seconds or more")
        Schedule.check(self)
        if bool(self.assume_role_arn) != bool(self.assume_role_session_name):
            raise InvalidRequest("assume_role_arn and assume_role_session_name must be set together")
        if self.assume_role_arn and Principal.parse(self.assume_role_arn).kind != "role":
            raise InvalidRequest("assume_role_arn must be the ARN of a role")


@record_class(frozen=True, slots=True)
class UnfinishedCreation(StoredRecord):
    """The last attempt to create a role for an IAM user, stored by the user's unique ID until a role has a new key.

    Its intent cannot take the place of this record: recovery ends even if a key of unknown origin remains.
    ``keys`` has the IDs of the keys that the user had before ``time``.
    """

    time: float
    keys: tuple[str, ...]


class StaticRoleParams(RoleName, fields_of=StaticRole):
    pass


class StaticRoleRoutes(ConfigRoutes):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._locks = NamedLocks()  # serializes changes to each role

    async def static_role(self, storage: ReadView, name: str) -> StaticRole | None:
        """Return the stored static role ``name``, or None if it does not exist."""
        raw = await storage.get(f"static-role/{name}")
        return None if raw is None else StaticRole.load(raw)

    @list_("static-roles")
    async def list_static_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the static roles."""
        return await list_response(req, "static-role/", p)

    @read("static-roles/{name:account}")
    async def read_static_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a static role. The access key is not returned."""
        role = existing(await self.static_role(req.storage, p.name))
        return _to_response_data(p.name, role)

    async def static_role_exists(self, req: Request, p: RoleName) -> bool:
        return await self.static_role(req.storage, p.name) is not None

    @update("static-roles/{name:account}", exists="static_role_exists", external=True)
    async def write_static_role(self, req: Request, p: StaticRoleParams) -> dict[str, Any]:
        """Create or update a static role. On creation, the user gets a new access key. If the user already has two, the
        older one is deleted, or the newer one if this mount or one of its roles uses the older one.
        """
        async with self._locks(p.name):
            return await self._write_static_role(req, p)

    async def _write_static_role(self, req: Request, p: StaticRoleParams) -> dict[str, Any]:
        """Create or update a static role, and return its response data. A new role gets an access key immediately.
        Raises InvalidRequest if an update would point the role at a different IAM user.
        """
        old = await self.system.transact(lambda view: self.static_role(view, p.name))
        changes = {name: getattr(p, name) for name in p.given & StaticRole.specs().keys()}
        role = replace(old or StaticRole(), **normalize_schedule_changes(changes))
        role.check()
        if old is None:
            return _to_response_data(p.name, await self._rotate_key(p.name, role))
        if (role.username, role.assumed) != (old.username, old.assumed):
            id, _ = await _look_up_user(await self.system.transact(self.api), role)
            if id != old.id:
                raise InvalidRequest("username now refers to a different IAM user: create another static role for it")
        if any(getattr(role, name) != getattr(old, name) for name in Schedule.specs()):
            role = replace(role, due=role.next_rotation(self.clock.time()))
        await self.system.transact(partial(self.store_static_role, name=p.name, old=old, new=role))
        return _to_response_data(p.name, role)

    async def store_static_role(self, view: View, name: str, old: StaticRole, new: StaticRole) -> None:
        """Store a role, and schedule its next rotation."""
        if old.due:
            self.system.unschedule(view, old.due, _SCHEDULE_PREFIX + name)
        self.system.schedule(view, new.due, _SCHEDULE_PREFIX + name)
        view.put(f"static-role/{name}", new.dump())

    @delete("static-roles/{name:account}", external=True, loses="details")
    async def delete_static_role(self, req: Request, p: RoleName) -> None:
        """Delete a static role and its current and previous access keys. The IAM user is not deleted."""
        async with self._locks(p.name):
            role = await self.system.transact(lambda view: self.static_role(view, p.name))
            if role is None:
                return
            api = await self.system.transact(self.api)
            keys = [key for key in (role.previous_key, role.access_key) if key not in ("", api.config.access_key)]
            missing = [key for key in keys if not await delete_access_key(api, role.username, key, role.assumed)]
            if missing and role.account and not role.assumed and await users.own_account(api) not in ("", role.account):
                await self.system.report_unconfirmed(
                    self.context.mount_point + req.path,
                    {"username": role.username, "key_id": missing},
                    f"its keys are in the AWS account {role.account}, which the mount no longer manages",
                )
            elif role.access_key in missing and 0 <= self.clock.time() - role.rotated < _CONSISTENCY_SECONDS:
                raise ServiceFailed("AWS may not show the new access key yet: try again in a minute", temporary=True)

            async def forget(view: View) -> None:
                self.system.unschedule(view, role.due, _SCHEDULE_PREFIX + p.name)
                view.delete(f"static-role/{p.name}")

            await self.system.transact(forget)

    @read("static-creds/{name:account}")
    async def read_static_credentials(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read the current access key of a static role."""
        role = existing(await self.static_role(req.storage, p.name))
        return {"access_key": role.access_key, "secret_key": role.secret_key, "expiration": rfc3339(role.due)}

    @override
    async def due(self, storage: View, id: str) -> None:
        """Handle the timer ``id``: rotate a static role's access key if it is due, and schedule a retry on failure.
        Other timers go to the base class.
        """
        if not id.startswith(_SCHEDULE_PREFIX):
            await super().due(storage, id)
            return
        name = id.removeprefix(_SCHEDULE_PREFIX)
        try:
            async with self._locks(name):
                role = await self.system.transact(partial(self._due_role, name=name))
                if role is not None:
                    await self._rotate_key(name, role)
        except CaveauError as error:
            self.context.job(id).fail(f"failed to rotate the access key of the static role {name}", error)
            self.retry_later(storage, id)

    async def _due_role(self, view: View, name: str) -> StaticRole | None:
        """Return the role if it must be rotated now. If the rotation window was missed, reschedule it and return
        None.
        """
        role, now = await self.static_role(view, name), self.clock.time()
        if role is None or not self.clock.is_due(role.due):
            return None
        if role.missed_window(role.due, now):
            await self.store_static_role(view, name, role, replace(role, due=role.next_rotation(now)))
            self.context.job(_SCHEDULE_PREFIX + name, "rotation_missed").fail(
                f"the window to rotate the access key of the static role {name} was missed"
            )
            return None
        return role

    async def _rotate_key(self, name: str, role: StaticRole) -> StaticRole:
        """Create a new access key for the user, and store it in the role. If the user has two, one is deleted
        first.
        """
        metadata = {"name": name, "data_path": f"static-creds/{name}"}
        with notify_on_failure(self.system, [_ROTATE_EVENT], f"static-roles/{name}", metadata):
            api = await self.system.transact(self.api)
            id, account = await _look_up_user(api, role)
            if role.id not in ("", id):
                raise InvalidRequest(
                    f"{role.username} now refers to a different IAM user: create another static role for it"
                )
            keys = await list_access_keys(api, role.username, role.assumed)
            is_creation = not role.access_key
            if len(keys) >= _MAX_ACCESS_KEYS:
                in_use = await self._keys_in_use(api, except_role=name)
                if is_creation:
                    await self._check_no_leftover_key(id, role.username, keys, in_use)
                await delete_access_key(api, role.username, _key_to_replace(role, keys, in_use), role.assumed)
            if is_creation:
                await self._record_creation(id, keys)
            details = {"name": name, "username": role.username, "role": role.assumed, "others": [*keys]}
            async with self.system.intend("static", details) as intent:
                new_key = await create_intended_key(self.system, intent, api, role.username, role.assumed)
                self.unstored_keys[intent.id] = new_key.key_id
                new = replace(
                    role,
                    id=id,
                    account=account,
                    rotated=self.clock.time(),
                    access_key=new_key.key_id,
                    secret_key=new_key.secret,
                    previous_key=role.access_key,
                    due=role.next_rotation(self.clock.time()),
                )

                async def store(view: View) -> None:
                    await self.store_static_role(view, name, role, new)
                    view.delete(_CREATION_PREFIX + id)

                await self.system.transact(store, settles=intent)
                del self.unstored_keys[intent.id]
        self.system.notify(_ROTATE_EVENT, f"static-roles/{name}", lambda: metadata)
        return new

    async def _record_creation(self, user_id: str, keys: dict[str, float]) -> None:
        async def store(view: View) -> None:
            view.put(_CREATION_PREFIX + user_id, UnfinishedCreation(self.clock.time(), tuple(keys)).dump())

        await self.system.transact(store)

    async def _check_no_leftover_key(
        self, user_id: str, username: str, keys: dict[str, float], in_use: set[str]
    ) -> None:
        """Raise InvalidRequest if one of ``keys`` may come from a failed attempt to create a role for the user.

        Neither key may then make room: the user had only the older one, and somebody else may have created the newer.
        """
        raw = await self.system.transact(lambda view: view.get(_CREATION_PREFIX + user_id))
        if raw is None:
            return
        attempt = UnfinishedCreation.load(raw)
        for key in keys.keys() - in_use - set(attempt.keys):
            if was_created_around(keys[key], attempt.time):
                raise InvalidRequest(
                    f"{username} has no room for another access key, and a failed attempt to create a static role may "
                    f"have left the access key {key}: delete it in AWS (or the other key, if somebody uses this one), "
                    "and try again"
                )

    async def _keys_in_use(self, api: AwsApi[RootConfig], except_role: str = "") -> set[str]:
        """Return the IDs of the mount's own access key, and of the current keys of its static roles."""

        async def load_keys(view: View) -> set[str]:
            names = [name for name in await view.list("static-role/") if name != except_role]
            return {role.access_key for name in names if (role := await self.static_role(view, name))}

        return {api.config.access_key, *await self.system.transact(load_keys)}

    @recover("static")
    async def delete_lost_key(self, req: Request, intent: Intent) -> None:
        """Delete an access key that an interrupted rotation created but did not store."""
        details = intent.details
        async with self._locks(details["name"]):
            assumed = from_stored(AssumedRole, details["role"]) if details["role"] else None
            api = await self.system.transact(self.api)
            role = await self.system.transact(partial(self.static_role, name=details["name"])) or StaticRole()
            known_keys = {*details["others"], role.previous_key, *await self._keys_in_use(api)}
            keys = await list_access_keys(api, details["username"], assumed)
            if lost_key := await self.unstored_keys.find(intent, details["username"], keys, known_keys):
                await delete_access_key(api, details["username"], lost_key, assumed)


def _key_to_replace(role: StaticRole, keys: dict[str, float], in_use: set[str]) -> str:
    """Choose the key that makes room for a new one, from their creation times. Raises InvalidRequest if none may go.

    ``in_use`` has the keys of the mount and of its other roles.
    """
    replaceable = keys.keys() - in_use
    if not replaceable:
        raise InvalidRequest(f"both access keys of {role.username} are in use by other static roles or by this mount")
    oldest, *others = sorted(replaceable, key=lambda key: (keys[key], key == role.access_key))
    if oldest == role.access_key and others:
        raise InvalidRequest(
            f"{role.username} has the newer access key {others[0]}, which this role does not manage: delete it in AWS, "
            "so that the current key can stay valid during the rotation"
        )
    return oldest


async def _look_up_user(api: AwsApi[RootConfig], role: StaticRole) -> tuple[str, str]:
    """Return the unique ID and the account of a role's IAM user. Raises InvalidRequest if the lookup fails."""
    try:
        user = await api.iam("GetUser", role.assumed, UserName=role.username)
    except AwsError as error:
        raise InvalidRequest(f'unable to validate username "{role.username}": {error}') from None
    return user.findtext("User/UserId", ""), users.account_of(user)


def _to_response_data(name: str, role: StaticRole) -> dict[str, Any]:
    """Return a static role's name, user ID and settings as API response data, omitting optional fields that are
    empty.
    """
    data = {"name": name, "id": role.id, **role.wire()}
    optional = ("metadata", "rotation_schedule", "rotation_window")
    return {key: value for key, value in data.items() if value or key not in optional}

"""The stored form of static roles, and the rotation of their passwords."""

from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field
from ...framework.storage import ReadView, View
from ...framework.toolkit.schedules import AutomatedRotation
from ...framework.wire import LINE
from ..accounts import PasswordRotator, RotationEvent
from .config_routes import ConfigRoutes, check_encrypted
from .managed import check_unclaimed, claim, claim_dn, is_dn_unknown


@record_class(frozen=True, slots=True)
class StaticRole(AutomatedRotation):
    """A stored static role.

    ``password`` is empty while it is unknown. ``rotated`` is the time of the last rotation, in seconds since the epoch.
    """

    username: Annotated[str, Field("Name of an existing account, as in the attribute userattr.")] = ""
    dn: Annotated[str, Field("DN of the account. By default, the username is searched for under userdn.")] = ""
    password_policy: Annotated[
        str, Field("Password policy for new passwords. Default: that of config.", names_policy="password")
    ] = ""
    skip_import_rotation: Annotated[
        bool, Field("If true, keep the password until the first scheduled rotation. Defaults to the setting in config.")
    ] = False
    password: Annotated[str, Field("Current password of the account.", LINE, sensitive=True)] = field(
        default="", repr=False
    )
    last_password: str = field(default="", repr=False)
    rotated: float = 0.0
    created: bool = False

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the username is missing or the rotation schedule is invalid."""
        if not self.username:
            raise InvalidRequest("username is a required field to manage a static account")
        AutomatedRotation.check(self)

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role's settings and its last and next rotation times as API response data, without its
        passwords.
        """
        return {
            "dn": self.dn,
            **({"last_vault_rotation": rfc3339(self.rotated)} if self.rotated else {}),
            **({"next_vault_rotation": rfc3339(self.due)} if self.due else {}),
            **({"password_policy": self.password_policy} if self.password_policy else {}),
            **self.schedule(),
            **({"skip_import_rotation": True} if self.skip_import_rotation else {}),
            "username": self.username,
        }


@record_class(frozen=True, slots=True)
class _StaticAccount:
    """Adapts a static role's account to ``Account``. On a self-managed mount, it changes its own password."""

    engine: ConfigRoutes
    role: StaticRole
    self_managed: bool

    async def accepts_password(self, password: str) -> bool:
        """Return whether the account can bind to the directory with ``password``."""
        role = self.role
        return await self.engine.run_in_directory(
            lambda directory: directory.can_bind(role.username, role.dn, password)
        )

    async def set_password(self, password: str) -> None:
        """Set the account's password in the directory: as the account itself on a self-managed mount, and otherwise as
        the mount's bind account.
        """
        role = self.role
        if self.self_managed:
            await self.engine.run_in_directory(
                lambda directory: directory.change_password(role.dn, role.password, password)
            )
        else:
            await self.engine.run_in_directory(
                lambda directory: directory.set_password(role.username, role.dn, password)
            )


class StaticPasswordRotator(PasswordRotator[StaticRole]):
    """Stores and rotates the passwords of static roles."""

    kind = "static"
    engine: ConfigRoutes

    @override
    async def load_record(self, view: ReadView, name: str) -> StaticRole | None:
        """Return the stored static role ``name``, or None if it does not exist."""
        raw = await view.get(f"static-role/{name}")
        return None if raw is None else StaticRole.load(raw)

    @override
    def put_record(self, view: View, name: str, record: StaticRole) -> None:
        """Store the static role, marked as created, and record it as the owner of its directory account."""
        claim(view, record.username, f"static-role/{name}")
        view.put(f"static-role/{name}", replace(record, created=True).dump())

    @override
    def get_password(self, record: StaticRole) -> str:
        return record.password

    @override
    def with_password(self, record: StaticRole, password: str, now: float) -> StaticRole:
        """Return a copy of the role after a rotation to ``password`` at ``now``, with the previous password kept and
        the next rotation time set.
        """
        return replace(
            record, password=password, last_password=record.password, rotated=now, due=record.due_after(now)
        )  # fmt: skip

    @override
    def is_new(self, record: StaticRole) -> bool:
        return not record.created

    @override
    async def is_configured(self, view: ReadView, record: StaticRole) -> bool:
        return await self.engine.root.load_record(view, "") is not None

    @override
    async def is_reset_by_root(self, record: StaticRole) -> bool:
        return not (await self.engine.require_config()).self_managed

    @override
    async def check_rotatable(self, name: str, record: StaticRole) -> None:
        dn = await self.resolve_dn(record)
        if await self.engine.system.transact(lambda view: is_dn_unknown(view, record.username)):
            await self.reserve(name, record, dn)

    async def reserve(self, name: str, record: StaticRole, dn: str) -> None:
        """Record the DN of the role's account. Raises InvalidRequest if another role or set manages that account."""

        async def check_and_claim(view: View) -> None:
            await check_unclaimed(view, record.username, dn, f"static-role/{name}")
            claim_dn(view, record.username, dn)

        await self.engine.system.transact(check_and_claim)

    async def resolve_dn(self, record: StaticRole) -> str:
        """Return the DN of the role's account. Raises CaveauError if it does not exist or cannot be rotated."""
        config = await self.engine.require_config()
        check_encrypted(config)
        if not config.self_managed:
            return await self.engine.resolve_dn(record.username, record.dn)
        if "=" not in record.dn or not record.password:
            raise InvalidRequest("the mount is self-managed: write the dn and the current password of the account")
        return record.dn

    @override
    async def get_account(self, name: str, record: StaticRole) -> _StaticAccount:
        return _StaticAccount(self.engine, record, (await self.engine.require_config()).self_managed)

    @override
    async def generate_password(self, name: str, record: StaticRole) -> str:
        return await self.engine.generate_password(await self.engine.require_config(), record.password_policy)

    @override
    async def password_policy(self, record: StaticRole) -> str:
        return record.password_policy or (await self.engine.require_config()).password_policy

    @override
    def rotation_event(self, name: str, record: StaticRole) -> RotationEvent:
        """Return the events for a new password. Setting a role's first password does not count as a rotation."""
        types = ["ldap/static-creds-create", *(["ldap/rotate"] if record.rotated else [])]
        return RotationEvent(types, f"rotate-role/{name}", {"name": name, "data_path": f"static-cred/{name}"})

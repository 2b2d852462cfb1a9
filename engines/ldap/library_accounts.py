"""The service accounts of library sets: their check-out state, and the rotation of their passwords at check-in."""

import hashlib
from dataclasses import field, replace
from typing import override
from urllib.parse import quote

from ...common.records import record_class
from ...framework import Request
from ...framework.storage import ReadView, View
from ...framework.toolkit.schedules import AutomatedRotation
from ..accounts import PasswordRotator, RotationEvent
from .config_routes import ConfigRoutes, check_encrypted

MIGRATED_CHECK_OUT_ID = "adopted"
"""The placeholder ID for check-outs migrated from Vault or OpenBao, which have no IDs."""


@record_class(frozen=True, slots=True)
class LibraryAccount(AutomatedRotation):
    """A stored service account of a library set.

    ``check_out`` is the ID of the current check-out, or empty if there is none. ``entity`` and ``token`` identify the
    borrower. ``ready`` is whether the first password has been set.
    """

    username: str = ""
    set_name: str = ""
    password: str = field(default="", repr=False)
    ready: bool = False
    check_out: str = ""
    entity: str = ""
    token: str = ""

    @property
    def is_available(self) -> bool:
        return self.ready and not self.check_out

    def is_checked_out_by(self, req: Request) -> bool:
        """Return whether the request comes from the entity or token that checked the account out."""
        entity = req.client.entity_id if req.client else ""
        return bool((entity and entity == self.entity) or (self.token and self.token == token_fingerprint(req)))

    def status(self) -> dict[str, object]:
        """Return the account's availability and borrower, for the ``status`` response."""
        borrower = {"borrower_client_token": self.token, "borrower_entity_id": self.entity}
        return {"available": self.is_available, **{name: value for name, value in borrower.items() if value}}


def token_fingerprint(req: Request) -> str:
    """Return a hash of the calling token's accessor, which identifies it without revealing it.

    The result is empty for a batch token.
    """
    accessor = req.client.accessor if req.client else ""
    return hashlib.sha256(accessor.encode()).hexdigest()[:40] if accessor else ""


def account_key(username: str) -> str:
    """Return the record name of a service account: its lowercased, URL-quoted username."""
    return quote(username.lower(), safe="@")


@record_class(frozen=True, slots=True)
class _ServiceAccount:
    """Adapts a service account to the ``Account`` protocol."""

    engine: ConfigRoutes
    username: str

    async def accepts_password(self, password: str) -> bool:
        return await self.engine.run_in_directory(lambda directory: directory.can_bind(self.username, "", password))

    async def set_password(self, password: str) -> None:
        await self.engine.run_in_directory(lambda directory: directory.set_password(self.username, "", password))


class LibraryPasswordRotator(PasswordRotator[LibraryAccount]):
    """Stores and rotates the passwords of service accounts. A successful rotation also checks the account in."""

    kind = "library"
    engine: ConfigRoutes

    @override
    async def load_record(self, view: ReadView, name: str) -> LibraryAccount | None:
        """Return the stored state of the library service account ``name``, or None if there is none."""
        raw = await view.get(f"service-account/{name}")
        return None if raw is None else LibraryAccount.load(raw)

    @override
    def put_record(self, view: View, name: str, record: LibraryAccount) -> None:
        view.put(f"service-account/{name}", record.dump())

    def remove(self, view: View, account: LibraryAccount) -> None:
        """Delete the record of an account, with its scheduled rotation and its pending passwords."""
        name = account_key(account.username)
        self.unschedule(view, name, account)
        self.pending.clear(view, name)
        view.delete(f"service-account/{name}")

    @override
    def get_password(self, record: LibraryAccount) -> str:
        return record.password

    @override
    def with_password(self, record: LibraryAccount, password: str, now: float) -> LibraryAccount:
        return replace(record, password=password, due=0.0, ready=True, check_out="", entity="", token="")

    @override
    async def is_configured(self, view: ReadView, record: LibraryAccount) -> bool:
        return await self.engine.root.load_record(view, "") is not None

    @override
    async def check_rotatable(self, name: str, record: LibraryAccount) -> None:
        check_encrypted(await self.engine.require_config())

    @override
    async def get_account(self, name: str, record: LibraryAccount) -> _ServiceAccount:
        return _ServiceAccount(self.engine, record.username)

    @override
    async def generate_password(self, name: str, record: LibraryAccount) -> str:
        return await self.engine.generate_password(await self.engine.require_config())

    @override
    async def password_policy(self, record: LibraryAccount) -> str:
        return (await self.engine.require_config()).password_policy

    @override
    def rotation_event(self, name: str, record: LibraryAccount) -> RotationEvent:
        """Return the check-in event to publish when the account's password is rotated. An account that is not yet
        ``ready`` publishes none.
        """
        types = ["ldap/library-check-in"] if record.ready else []
        details = {"name": record.set_name, "service_account": record.username}
        return RotationEvent(types, f"library/{record.set_name}/check-in", details)

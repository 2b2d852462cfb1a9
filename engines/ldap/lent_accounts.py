"""The service accounts of library sets: their check-out state, and the rotation of their passwords at check-in."""

from __future__ import annotations

import hashlib
from dataclasses import field, replace
from urllib.parse import quote

from ...framework import Request
from ...framework.records import dataclass
from ...framework.schedules import AutomatedRotation
from ...framework.storage import ReadView, View
from ..accounts import Event, PasswordChanges
from .configured import Configured, check_encrypted

ADOPTED = "adopted"
"""The placeholder ID for check-outs migrated from Vault or OpenBao, which have no IDs."""


@dataclass(frozen=True, slots=True)
class LentAccount(AutomatedRotation):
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

    def belongs_to(self, req: Request) -> bool:
        """Return whether the request comes from the entity or token that checked the account out."""
        entity = req.client.entity_id if req.client else ""
        return bool((entity and entity == self.entity) or (self.token and self.token == token_of(req)))

    def status(self) -> dict[str, object]:
        """Return the account's availability and borrower, for the ``status`` response."""
        borrower = {"borrower_client_token": self.token, "borrower_entity_id": self.entity}
        return {"available": self.is_available, **{name: value for name, value in borrower.items() if value}}


def token_of(req: Request) -> str:
    """Return a hash of the calling token's accessor, which identifies it without revealing it.

    The result is empty for a batch token.
    """
    accessor = req.client.accessor if req.client else ""
    return hashlib.sha256(accessor.encode()).hexdigest()[:40] if accessor else ""


def key_of(username: str) -> str:
    """Return the record name of a service account: its lowercased, URL-quoted username."""
    return quote(username.lower(), safe="@")


@dataclass(frozen=True, slots=True)
class _ServiceAccount:
    """Adapts a service account to the ``Account`` protocol."""

    engine: Configured
    username: str

    async def accepts(self, password: str) -> bool:
        return await self.engine.ask(lambda directory: directory.accepts(self.username, "", password))

    async def change(self, password: str) -> None:
        await self.engine.ask(lambda directory: directory.set_password(self.username, "", password))


class LentPasswords(PasswordChanges[LentAccount]):
    """Stores and rotates the passwords of service accounts. A successful rotation also checks the account in."""

    kind = "library"
    engine: Configured

    async def stored(self, view: ReadView, name: str) -> LentAccount | None:
        raw = await view.get(f"service-account/{name}")
        return None if raw is None else LentAccount.load(raw)

    def put(self, view: View, name: str, record: LentAccount) -> None:
        view.put(f"service-account/{name}", record.dump())

    def remove(self, view: View, account: LentAccount) -> None:
        """Delete the record of an account, with its scheduled rotation and its pending passwords."""
        name = key_of(account.username)
        self.unschedule(view, name, account)
        self.pending.clear(view, name)
        view.delete(f"service-account/{name}")

    def password(self, record: LentAccount) -> str:
        return record.password

    def changed(self, record: LentAccount, password: str, now: float) -> LentAccount:
        return replace(record, password=password, due=0.0, ready=True, check_out="", entity="", token="")

    async def is_configured(self, view: ReadView, record: LentAccount) -> bool:
        return await self.engine.root.stored(view, "") is not None

    async def check(self, name: str, record: LentAccount) -> None:
        check_encrypted(await self.engine.config())

    async def account(self, name: str, record: LentAccount) -> _ServiceAccount:
        return _ServiceAccount(self.engine, record.username)

    async def new_password(self, name: str, record: LentAccount) -> str:
        return await self.engine.new_password(await self.engine.config())

    def event(self, name: str, record: LentAccount) -> Event:
        types = ["ldap/library-check-in"] if record.ready else []
        details = {"name": record.set_name, "service_account": record.username}
        return Event(types, f"library/{record.set_name}/check-in", details)

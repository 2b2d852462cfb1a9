"""Migrates the configuration and users of the ``radius`` auth method from Vault and OpenBao."""

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount
from ..adoption import adopt_entry, adopt_members
from .config import Config


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``radius`` auth method from Vault's storage (``old``) to ``new``."""
    if old.get("config") is not None:
        new.warn(
            "config",
            "responses without a Message-Authenticator are accepted as before, although they can be "
            "forged: set require_message_authenticator if the RADIUS server sends it",
        )
    await adopt_entry(old, new, "config", Config, convert=lambda _: {"require_message_authenticator": False})
    await adopt_members(old, new, "user")

"""Migrates ``userpass`` users from Vault and OpenBao, which also store passwords as bcrypt hashes."""

from base64 import b64decode

from ..framework import Engine
from ..framework.adoption import NewMount, OldMount, skip_on_error
from .adoption import token_settings
from .userpass import NewPassword, User, resolve_password_hash


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``userpass`` auth method from Vault's storage (``old``) to ``new``."""
    for key in old.keys("user/"):
        name = key.removeprefix("user/")
        with skip_on_error(new, f"users/{name}"):
            user = old.json(key)
            hashed = b64decode(user.get("PasswordHash") or "").decode()
            if not hashed:  # Vault 0.1 stored the password in plaintext.
                hashed = await resolve_password_hash(NewPassword(username=name, password=user.get("Password") or ""))
            await new.put(key, User(hash=hashed, settings=token_settings(user)).dump())
    await new.count("users", sum(1 for _ in old.keys("user/")), "user/")

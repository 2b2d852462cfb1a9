"""Migrates the configuration and the team and user policy maps of the ``github`` auth method from Vault and OpenBao."""

from ..framework import Engine
from ..framework.adoption import NewMount, OldMount, skip_on_error
from ..framework.wire import COMMA_STRINGS
from .adoption import adopt_entry
from .github import DEFAULT_USER_WARNING, Config, encode_policies

_MAP_PREFIX = "struct/map/"


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``github`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(old, new, "config", Config)
    for key in old.keys(_MAP_PREFIX):
        name = key.removeprefix(_MAP_PREFIX)  # teams/NAME or users/NAME
        with skip_on_error(new, f"map/{name}"):
            value = old.json(key).get("value")
            await new.put(name.lower(), encode_policies(None if value is None else COMMA_STRINGS.parse(value)))
            if name.lower() == "users/default":
                new.warn(f"map/{name}", DEFAULT_USER_WARNING)

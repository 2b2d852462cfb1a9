"""Migrates the configuration and roles of the ``azure`` auth method from Vault and OpenBao."""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from ...framework.adoption import NewMount, OldMount, seconds
from ...framework.storage import View
from ..adoption import adopt_entry
from .config import Config
from .roles import Role

if TYPE_CHECKING:
    from .login import AzureLogins

_ROTATION_STATE_FIELDS = (
    "client_secret_key_id", "new_client_secret", "new_client_secret_created", "new_client_secret_expiration_date",
    "new_client_secret_key_id", "root_password_expiration_date",
)  # fmt: skip


async def adopt(engine: AzureLogins, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``azure`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(
        old,
        new,
        "config",
        Config,
        durations=("max_retry_delay", "retry_delay", "rotation_period", "rotation_window"),
        ignored=_ROTATION_STATE_FIELDS,
        convert=_convert_secret,
    )
    await new.run(partial(_schedule_rotation, engine=engine))
    for key in old.keys("role/"):
        await adopt_entry(old, new, key, Role)


async def _schedule_rotation(view: View, engine: AzureLogins) -> None:
    """Schedule the next automatic rotation of the migrated client secret."""
    config = await engine.config(view)
    if config is not None:
        engine.store_config(view, config, config.with_next_rotation(config, engine.clock.time()))


def _convert_secret(config: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the client secret and its TTL from an old configuration.

    A pending new secret takes precedence: after an interrupted rotation it is valid, but the old one may be deleted.
    """
    return {
        "client_secret": config.get("new_client_secret") or config.get("client_secret") or "",
        "root_password_ttl": seconds(config.get("root_password_ttl")) or Config().root_password_ttl,
    }

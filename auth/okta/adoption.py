"""Migrates the configuration, users and groups of the ``okta`` auth method from Vault and OpenBao."""

from collections.abc import Mapping
from typing import Any

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount
from ..adoption import adopt_entry, adopt_members
from .config import PREVIEW_DOMAIN, Config


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``okta`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(
        old,
        new,
        "config",
        Config,
        renamed={"organization": "org_name", "token": "api_token"},
        ignored=("is_production",),
        convert=_convert_base_url,
    )
    await adopt_members(old, new, "user", groups=True, names=True)
    await adopt_members(old, new, "group")


def _convert_base_url(config: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the ``base_url`` setting, deriving it from ``is_production`` for old versions that stored only that."""
    return {"base_url": config.get("base_url") or ("" if config.get("is_production", True) else PREVIEW_DOMAIN)}

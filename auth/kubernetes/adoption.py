"""Migrates the configuration and roles of the ``kubernetes`` auth method from Vault and OpenBao."""

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount
from ..adoption import adopt_entry
from .config import Config
from .roles import Role

_RENAMED = {"host": "kubernetes_host", "ca_cert": "kubernetes_ca_cert"}


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``kubernetes`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(
        old, new, "config", Config,
        renamed=_RENAMED,
        convert=lambda config: {"disable_iss_validation": bool(config.get("disable_iss_validation"))},
    )  # fmt: skip
    for key in old.keys("role/"):
        await adopt_entry(old, new, key, Role)

"""Migrates the configuration, users and groups of the ``ldap`` auth method from Vault and OpenBao."""

from ...framework.adoption import NewMount, OldMount
from ...framework.storage import View
from ..adoption import adopt_entry, adopt_members
from .config import Config, ConfigRoutes

_RENAMED = {
    "CaseSensitiveNames": "case_sensitive_names",
    "ClientTLSCert": "client_tls_cert",
    "ClientTLSKey": "client_tls_key",
    "EnableSamaccountnameLogin": "enable_samaccountname_login",
}


async def adopt(engine: ConfigRoutes, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``ldap`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(
        old, new, "config", Config,
        renamed=_RENAMED,
        durations=("rotation_period", "rotation_window"),
        can_be_empty=("groupfilter",),
        # Versions without this setting were case-sensitive.
        convert=lambda config: {"case_sensitive_names": config.get("CaseSensitiveNames") is not False},
    )  # fmt: skip

    async def schedule(storage: View) -> Config:
        config = await engine.config(storage)
        if config is not None:
            engine.store_config(storage, config, config.scheduled(config, engine.clock.time()))
        return config or Config()

    config = await new.run(schedule)
    await adopt_members(old, new, "user", normalize=config.stored_name, groups=True)
    await adopt_members(old, new, "group", normalize=config.stored_name)

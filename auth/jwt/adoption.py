"""Migrates the configuration and roles of the ``jwt`` and ``oidc`` auth methods from Vault and OpenBao."""

import orjson

from ...common.errors import CaveauError
from ...framework.adoption import NewMount, OldMount, seconds, skip_on_error
from ...framework.toolkit.cel.roles import CEL_ROLES, CelEngine
from ..adoption import adopt_entry
from .cel import CelRole
from .config import Config
from .roles import Role

_LEEWAYS = ("clock_skew_leeway", "expiration_leeway", "not_before_leeway")
_CEL_ROLES = "cel/role/"


async def adopt(engine: CelEngine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``jwt`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(old, new, "config", Config)
    for key in old.keys("role/"):
        await adopt_entry(
            old, new, key, Role,
            durations=(*_LEEWAYS, "max_age"),
            convert=lambda role: {"role_type": role.get("role_type") or "jwt"},  # Old roles have no type.
        )  # fmt: skip
    for key in old.keys(_CEL_ROLES):
        with skip_on_error(new, key):
            await _adopt_cel_role(engine, old, new, key)


async def _adopt_cel_role(engine: CelEngine, old: OldMount, new: NewMount, key: str) -> None:
    """Migrate the CEL role that the old server stored at ``key``. If its program is invalid here, the role is still
    stored, and is reported as needing correction.
    """
    stored = old.json(key)
    role = CelRole(name=stored["name"])
    values = {name: getattr(role, name) for name in CelRole.specs if name != "name"}
    values |= {name: value for name, value in stored.items() if name in values and value is not None}
    values |= {name: seconds(values[name]) for name in _LEEWAYS if name in stored}
    try:
        values["cel_program"] = await engine.validate_program(values["cel_program"])
    except CaveauError as error:
        new.warn(key, f"it was migrated, but must be corrected: {error}")
    await new.put(CEL_ROLES + key.removeprefix(_CEL_ROLES), orjson.dumps(values))

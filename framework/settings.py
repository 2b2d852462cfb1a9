"""Stored settings. Each is declared once, as a field of a frozen record:

@record_class(frozen=True, slots=True)
class Config(Settings):
    url: Annotated[str, Field("URL of the server.")] = ""
    password: Annotated[str, Field("Its password.", sensitive=True)] = field(default="", repr=False)
    rotated: float = 0.0  # without a Field, so it is not for clients

class ConfigParams(Params, fields_of=Config): ...

config = old.changed(p)     # a write changes only the settings in the request
config = Config.given(p)    # or it replaces all of them
shown = config.wire()       # a read
storage.put("config", config.dump())
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Self

from ..common.records import record_class
from .messages import NOTHING
from .params import Params, Spec, specs_of
from .stored_record import StoredRecord


@record_class(frozen=True, slots=True)
class Settings(StoredRecord):
    @classmethod
    def specs(cls) -> Mapping[str, Spec]:
        """Return the specs of the settings that clients can see."""
        record: Any = cls
        return specs_of(record)

    @classmethod
    def given(cls, p: Params) -> Self:
        """Return the settings in a request. Those that are missing get their defaults. Raises InvalidRequest."""
        settings = cls(**{name: getattr(p, name) for name in cls.specs()})
        settings.check()
        return settings

    def changed(self, p: Params, data: Mapping[str, Any] = NOTHING) -> Self:
        """Return the settings with the changes in a request. ``data``: its body, for settings with older names. Raises
        InvalidRequest."""
        settings = replace(self, **{name: getattr(p, name) for name in p.given & self.specs().keys()})
        settings.check()
        return settings

    def check(self) -> None:
        """Raise InvalidRequest if a setting is wrong, or if settings contradict each other."""

    def wire(self) -> dict[str, Any]:
        """Return the settings as response data, without sensitive fields."""
        return {name: getattr(self, name) for name, spec in self.specs().items() if not spec.field.sensitive}

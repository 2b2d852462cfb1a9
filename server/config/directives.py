"""Declares the directives of a configuration file, as fields of a class.

    max_connections: int = directive(NATURAL, 0, example="1000")
    \"""maximum number of connections; 0: no limit\"""

How the value is read follows from this, its row in ``docs/configuration.md``, and a test that reads the example. The
text below the field costs the server nothing: Python leaves it out when it compiles the module.

With ``reloads=True``, SIGHUP applies a change in all processes. That suits settings which are used for each connection
or request, but not those which a listener needs to open its address.
"""

from collections.abc import Mapping
from dataclasses import MISSING, Field, field, fields
from types import MappingProxyType
from typing import Any

from .values import Kind

EMPTY_MAPPING: Mapping[str, Any] = MappingProxyType({})


def empty_mapping() -> Mapping[str, Any]:
    return EMPTY_MAPPING


def directive(
    kind: Kind,
    default: Any,
    *names: str,
    example: str = "",
    reloads: bool = False,
    forwarded: Any = MISSING,
    secret: bool = False,
) -> Any:
    """Declare a dataclass field that is read from the directive of the same name, or from one of ``names``.

    ``telemetry.x`` is the directive ``x`` in the nested block ``telemetry``. ``example`` is a value as users write it;
    flags need none. ``reloads`` means that SIGHUP applies a change without a restart. ``forwarded`` is the value for
    requests that another process forwards, if that process has already enforced the setting. ``secret`` hides the value
    from ``repr``.
    """
    metadata = {"kind": kind, "names": names, "example": example, "reloads": reloads, "forwarded": forwarded}
    if default is EMPTY_MAPPING:  # dataclasses reject unhashable defaults as mutable
        return field(default_factory=empty_mapping, repr=not secret, metadata=metadata)
    return field(default=default, repr=not secret, metadata=metadata)


def directives(cls: type[Any]) -> dict[str, tuple[Field[Any], Kind]]:
    """Return the field and kind of every directive name that ``cls`` accepts."""
    return {
        name: (config_field, config_field.metadata["kind"])
        for config_field in fields(cls)
        if "kind" in config_field.metadata
        for name in (config_field.metadata["names"] or (config_field.name,))
    }


def reloadable_settings(config: Any) -> dict[str, Any]:
    """Return the values of the settings that SIGHUP can reload, by field name."""
    return {
        config_field.name: getattr(config, config_field.name)
        for config_field in fields(config)
        if config_field.metadata.get("reloads")
    }


def settings_when_forwarded(cls: type[Any]) -> dict[str, Any]:
    """Return the overrides that apply to forwarded requests, by field name."""
    return {
        config_field.name: config_field.metadata["forwarded"]
        for config_field in fields(cls)
        if config_field.metadata.get("forwarded", MISSING) is not MISSING
    }


def as_json(value: Any) -> Any:
    """Convert the value of a setting for which JSON has no type. This is for ``orjson.dumps(..., default=as_json)``."""
    return dict(value) if isinstance(value, Mapping) else str(value)


def settings_from_json(cls: type[Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Restore the values of settings that another process has sent as JSON."""
    kinds = {config_field.name: kind for config_field, kind in directives(cls).values()}
    return {name: value if value is None else kinds[name].parse(value) for name, value in values.items()}

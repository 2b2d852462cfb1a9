"""Helpers that migrate the JSON entries of Vault and OpenBao auth methods: roles, users and configurations.

Most settings have the same name and format in Caveau, so callers of ``adopt_entry`` only list the exceptions.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import fields
from typing import Any

from ..common.errors import CaveauError, InvalidRequest
from ..framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ..framework.messages import NOTHING
from ..framework.settings import Settings
from ..framework.stored_record import tuples
from ..framework.token_params import TokenSettings
from .members import encode_member
from .roles import StoredRole

_TOKEN_TYPES = ("default", "service", "batch", "default-service", "default-batch")
_TOKEN_DURATION_FIELDS = ("token_explicit_max_ttl", "token_max_ttl", "token_period", "token_ttl")
_LEGACY_TOKEN_FIELDS = {
    "bound_cidrs": ("bound_cidrs", "BoundCIDRs"),
    "max_ttl": ("max_ttl", "MaxTTL"),
    "num_uses": ("num_uses",),
    "period": ("period", "Period"),
    "policies": ("policies", "Policies"),
    "ttl": ("ttl", "TTL"),
}
"""Token settings that older versions stored without the ``token_`` prefix, with each auth method's spelling."""
_TOKEN_FIELDS = {
    *TokenSettings.__slots__,
    *(spelling for spellings in _LEGACY_TOKEN_FIELDS.values() for spelling in spellings),
}


async def adopt_entry(
    old: OldMount,
    new: NewMount,
    key: str,
    kind: type[Settings],
    *,
    path: str = "",
    new_key: str = "",
    renamed: Mapping[str, str] = NOTHING,
    durations: Collection[str] = (),
    ignored: Collection[str] = (),
    can_be_empty: Collection[str] = (),
    convert: Callable[[Any], Mapping[str, Any]] = lambda _: NOTHING,
) -> None:
    """Migrate the entry at ``key`` on the old server, if it exists, to a record of the type ``kind``.

    ``path`` is its API path and ``new_key`` its new storage key; both default to ``key``. ``renamed`` maps old setting
    names to new ones. ``durations`` are the settings that the old server stores in nanoseconds, and ``ignored`` those
    that have no meaning in Caveau. ``can_be_empty`` are string settings for which an empty value does not select the
    default. ``convert`` takes the old entry and returns the settings whose format differs.
    """
    path = path or key
    with skip_on_error(new, path):
        stored = old.json(key)
        if stored is None:
            return
        names, values = {field.name for field in fields(kind)} - {"settings"}, dict[str, Any]()
        for old_name, value in stored.items():
            name = renamed.get(old_name, old_name)
            if name in names and value is not None and (value != "" or name in can_be_empty):
                values[name] = seconds(value) if name in durations else value
        if issubclass(kind, StoredRole):
            values["settings"] = token_settings(stored)
        record = kind(**tuples({**values, **convert(stored)}))
        recognized = {old_name for old_name in stored if renamed.get(old_name, old_name) in names}
        report_unknown(new, path, stored, {*recognized, *_TOKEN_FIELDS, *ignored})
        await report_validation_errors(new, path, record)
        await new.put(new_key or key, record.dump())


async def adopt_members(
    old: OldMount, new: NewMount, kind: str, *, normalize: Callable[[str], str] = str.lower, groups: bool = False,
    names: bool = False,
) -> None:  # fmt: skip
    """Migrate the policy mappings of users or groups (``kind`` is ``user`` or ``group``).

    ``normalize`` converts a name to its storage form. ``groups`` also stores the group memberships, and ``names`` also
    stores the name in its original case.
    """
    seen = set[str]()
    for key in old.keys(f"{kind}/"):
        name = key.removeprefix(f"{kind}/")
        with skip_on_error(new, f"{kind}s/{name}"):
            if normalize(name) in seen:
                raise InvalidRequest("another name differs from it only in case")
            seen.add(normalize(name))
            stored = old.json(key)
            extra_fields: dict[str, Any] = {"groups": sorted(set(stored.get("Groups") or ()))} if groups else {}
            extra_fields |= {"name": name} if names else {}
            await new.put(f"{kind}/{normalize(name)}", encode_member(stored.get("Policies") or (), **extra_fields))


async def report_validation_errors(new: NewMount, path: str, record: Settings) -> None:
    """Report to the operator if a record fails validation. The record is migrated regardless."""
    try:
        await asyncio.to_thread(record.check)  # Some checks read files.
    except CaveauError as error:
        new.warn(path, f"it was migrated, but must be corrected: {error}")


def token_settings(old: Mapping[str, Any]) -> TokenSettings:
    """Return the ``token_*`` settings of an entry, falling back to the legacy names where the new ones are empty."""
    values = {name: value for name in TokenSettings.__slots__ if (value := old.get(name))}
    stored_type, legacy_names = values.pop("token_type", 0), list[str]()
    for name, spellings in _LEGACY_TOKEN_FIELDS.items():
        if value := next(filter(None, map(old.get, spellings)), None):
            values.setdefault(f"token_{name}", value)
            legacy_names.append(name)
    values |= {name: seconds(values[name]) for name in _TOKEN_DURATION_FIELDS if name in values}
    # Vault before 1.2 stored the name
    type_name = _TOKEN_TYPES[stored_type] if isinstance(stored_type, int) else stored_type
    return TokenSettings(**tuples(values), token_type=type_name.removeprefix("default-"), old_names=tuple(legacy_names))

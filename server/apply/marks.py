"""Fingerprints of fields that the server does not return as they were written, such as passwords.

The server stores only a keyed hash of each value (see ``sys/applied``). This detects a password that has changed in the
files, and avoids rewriting one that has not.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .api import Api, Refused

_PATH = "sys/applied"
_MANY = 500  # objects per request

Values = Mapping[str, Mapping[str, Any]]
"""The values to fingerprint, by object name and then by field name."""


class Marks:
    """A client for the fingerprints at ``sys/applied``. It does nothing if the server lacks that endpoint."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self.kept = True  # only Caveau stores fingerprints

    async def unchanged(self, values: Values) -> Mapping[str, set[str]]:
        """Return, for each object, the fields whose values match their stored fingerprints."""
        unchanged: dict[str, set[str]] = {}
        names = list(values)
        for start in range(0, len(names), _MANY):
            batch = {name: values[name] for name in names[start : start + _MANY]}
            response = await self._ask(f"{_PATH}/compare", batch)
            unchanged |= {name: set(fields) for name, fields in (response.get("unchanged") or {}).items()}
        return unchanged

    async def note(self, values: Values) -> None:
        """Store the fingerprints of ``values`` on the server."""
        if values:
            await self._ask(_PATH, values)

    async def _ask(self, path: str, values: Values) -> Mapping[str, Any]:
        """Send ``values`` to a fingerprint endpoint. Return an empty response if the server does not support it."""
        try:
            return await self._api.write(path, {"objects": values}) if self.kept else {}
        except Refused as error:
            if not error.unsupported:
                raise Refused(f"{path}: {error}", error.status) from None
            self.kept = False
            return {}

"""Fingerprints of fields that the server does not return as they were written, such as passwords.

The server stores only a keyed hash of each value (see ``sys/applied``). This detects a password that has changed in the
files, and avoids rewriting one that has not.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .api import Api, ApiError

_PATH = "sys/applied"
_BATCH_SIZE = 500  # objects per request; each can have two names

Values = Mapping[str, Mapping[str, Any]]
"""The values to fingerprint, by object name and then by field name."""


class Fingerprints:
    """A client for the fingerprints at ``sys/applied``. It does nothing if the server lacks that endpoint.

    ``stable_name`` returns a name for an object that stays the same if its mount is moved. Fingerprints of 0.10.0
    and earlier are stored under the path. That one is read only if the stable name has none, and ``record`` removes it.
    """

    def __init__(self, api: Api, stable_name: Callable[[str], str] = str) -> None:
        self._api = api
        self._stable_name = stable_name
        self.is_supported = True  # only Caveau stores fingerprints
        self.incomplete: dict[str, dict[str, Any]] = {}
        """The unchanged values that must be recorded again, because they are stored only under their path."""

    async def unchanged(self, values: Values) -> Mapping[str, set[str]]:
        """Return, for each object, the fields whose values match their stored fingerprints."""
        stored: dict[str, list[str]] = {}
        for batch in _batches(values):
            by_path = {str(name): fields for name, fields in batch.items()}
            response = await self._request(f"{_PATH}/compare", by_path | self._by_stable_name(batch))
            stored |= response.get("unchanged") or {}
        unchanged: dict[str, set[str]] = {}
        for name, fields in values.items():
            stable_name = self._stable_name(name)
            unchanged[name] = matching = set(stored.get(stable_name, stored.get(name, ())))
            if matching and stable_name not in stored:
                self.incomplete[name] = {field: fields[field] for field in matching}
        return unchanged

    async def record(self, values: Values) -> None:
        """Replace the fingerprints of each object. Those of an object without fields are removed."""
        for batch in _batches(values):
            # One that remained under the path would vouch for a deleted object's password when it is recreated.
            removals: dict[str, Mapping[str, Any]] = {str(name): {} for name in batch}
            await self._request(_PATH, removals | self._by_stable_name(batch))

    def _by_stable_name(self, values: Values) -> dict[str, Mapping[str, Any]]:
        return {self._stable_name(name): fields for name, fields in values.items()}

    async def _request(self, path: str, values: Values) -> Mapping[str, Any]:
        """Send ``values`` to a fingerprint endpoint. Return an empty response if the server does not support it."""
        try:
            return await self._api.write(path, {"objects": values}) if self.is_supported else {}
        except ApiError as error:
            if not error.is_unsupported:
                raise ApiError(f"{path}: {error}", error.status) from None
            self.is_supported = False
            return {}


def _batches(values: Values) -> Iterator[Values]:
    items = list(values.items())
    for start in range(0, len(items), _BATCH_SIZE):
        yield dict(items[start : start + _BATCH_SIZE])

"""The lists used by EC2 logins: ``identity-accesslist`` records instances, and ``roletag-denylist`` blocks role tags.

Expired entries are removed hourly (``config/tidy/LIST``) or on request (``tidy/LIST``).
"""

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any

import orjson

from ...common.clock import rfc3339
from ...common.errors import NotFound, UnsupportedPath
from ...common.records import record_class
from ...framework import Context, Engine, Field, Params, Request, Response, View, delete, list_, read, update
from ...framework.listing import list_response
from ...framework.messages import tidying
from ...framework.params import PageParams
from ...framework.settings import Settings
from ...framework.storage import ReadView
from ...framework.wire import SECONDS
from ..sweeps import Sweeper

ACCESS_LIST_PREFIX, DENY_LIST_PREFIX = "instance/", "denied/"
_LIST_PREFIXES = {
    "identity-accesslist": ACCESS_LIST_PREFIX, "identity-whitelist": ACCESS_LIST_PREFIX,
    "roletag-denylist": DENY_LIST_PREFIX, "roletag-blacklist": DENY_LIST_PREFIX,
}  # fmt: skip
"""The storage prefix of each list, by its current name and by its name before Vault 1.7."""
_BATCH_SIZE = 200
_SafetyBuffer = Annotated[int, Field("How long to keep entries after they expire.", SECONDS)]
_DEFAULT_SAFETY_BUFFER_SECONDS = 72 * 3600
_TIME_FIELDS = ("creation_time", "last_updated_time", "expiration_time", "pending_time")


class ListName(Params):
    list: Annotated[str, Field("identity-accesslist or roletag-denylist.")]


class TidyParams(ListName):
    safety_buffer: _SafetyBuffer = _DEFAULT_SAFETY_BUFFER_SECONDS


class InstanceId(Params):
    instance_id: Annotated[str, Field("ID of the EC2 instance.")]


@record_class(frozen=True, slots=True)
class TidySettings(Settings):
    """The stored tidy settings of a list."""

    safety_buffer: _SafetyBuffer = _DEFAULT_SAFETY_BUFFER_SECONDS
    disable_periodic_tidy: Annotated[bool, Field("Remove expired entries only on request.")] = False


class TidySettingsParams(ListName, fields_of=TidySettings):
    pass


class AccessLists(Engine):
    """Endpoints for the identity access list and for tidy operations."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.sweeper = Sweeper(context, "EC2 login entries")

    @update("tidy/{list}", writes=False, node="active")
    async def tidy(self, req: Request, p: TidyParams) -> Response:
        """Remove the expired entries of a list in the background."""
        return tidying(self.sweeper.start(partial(self._sweep, {_list_prefix(p.list): p.safety_buffer})))

    @read("config/tidy/{list}")
    async def read_tidy(self, req: Request, p: ListName) -> dict[str, Any]:
        """Read the periodic tidy settings of a list."""
        prefix = _list_prefix(p.list)
        if await req.storage.get(f"tidy/{prefix}") is None:
            raise NotFound
        return (await self._get_tidy_settings(req.storage, prefix)).wire()

    @update("config/tidy/{list}")
    async def write_tidy(self, req: Request, p: TidySettingsParams) -> None:
        """Configure the periodic tidy of a list. Settings that are omitted keep their values."""
        prefix = _list_prefix(p.list)
        settings = (await self._get_tidy_settings(req.storage, prefix)).changed(p)
        req.storage.put(f"tidy/{prefix}", settings.dump())

    @delete("config/tidy/{list}")
    async def delete_tidy(self, req: Request, p: ListName) -> None:
        """Restore the default tidy settings of a list."""
        req.storage.delete(f"tidy/{_list_prefix(p.list)}")

    @list_("identity-accesslist", "identity-whitelist")
    async def list_instances(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the instances that have logged in."""
        return await list_response(req, ACCESS_LIST_PREFIX, p)

    @read("identity-accesslist/{instance_id}", "identity-whitelist/{instance_id}")
    async def read_instance(self, req: Request, p: InstanceId) -> dict[str, Any]:
        """Read the access list entry of an instance."""
        return format_list_entry(await req.storage.get(ACCESS_LIST_PREFIX + p.instance_id))

    @delete("identity-accesslist/{instance_id}", "identity-whitelist/{instance_id}")
    async def delete_instance(self, req: Request, p: InstanceId) -> None:
        """Delete the access list entry of an instance, so that it can log in with a new nonce."""
        req.storage.delete(ACCESS_LIST_PREFIX + p.instance_id)

    async def _get_tidy_settings(self, storage: ReadView, prefix: str) -> TidySettings:
        """Return the periodic tidy settings of the access list or deny list stored under ``prefix``, or the defaults if
        none are stored.
        """
        raw = await storage.get(f"tidy/{prefix}")
        return TidySettings() if raw is None else TidySettings.load(raw)

    async def _sweep(self, buffers: Mapping[str, int] | None = None) -> int:
        """Remove expired entries and return their number.

        ``buffers`` maps the storage prefix of each list to tidy to its safety buffer. None selects the periodic
        settings.
        """
        system = self.context.system
        assert system is not None
        removed = 0
        if buffers is None:
            buffers = await system.transact(self._periodic_safety_buffers)
        for prefix, buffer in buffers.items():
            after = ""
            while True:
                step = partial(self._sweep_batch, prefix, self.clock.earliest() - buffer, after)
                count, after = await system.transact(step)
                removed += count
                if not after:
                    break
        return removed

    async def _periodic_safety_buffers(self, storage: View) -> dict[str, int]:
        """Return the safety buffer of each list that is tidied periodically, by storage prefix."""
        settings = {
            prefix: await self._get_tidy_settings(storage, prefix) for prefix in (ACCESS_LIST_PREFIX, DENY_LIST_PREFIX)
        }
        return {prefix: tidy.safety_buffer for prefix, tidy in settings.items() if not tidy.disable_periodic_tidy}

    async def _sweep_batch(self, prefix: str, cutoff: float, after: str, storage: View) -> tuple[int, str]:
        """Scan one batch of entries following ``after``, and remove those that expired before ``cutoff``.

        Return the number removed and the last key scanned, which is empty if no entries remain.
        """
        names = await storage.list(prefix, after, _BATCH_SIZE)
        removed = 0
        for name in names:
            raw = await storage.get(prefix + name)
            if raw is not None and orjson.loads(raw)["expiration_time"] < cutoff:
                storage.delete(prefix + name)
                removed += 1
        return removed, names[-1] if names else ""


def format_list_entry(raw: bytes | None) -> dict[str, Any]:
    """Decode a list entry for an API response, with RFC 3339 timestamps. Raises NotFound if ``raw`` is None."""
    if raw is None:
        raise NotFound
    entry: Mapping[str, Any] = orjson.loads(raw)
    return {name: rfc3339(value) if name in _TIME_FIELDS else value for name, value in entry.items()}


def _list_prefix(name: str) -> str:
    """Return the storage prefix of the list with this name. Raises UnsupportedPath if there is no such list."""
    if name not in _LIST_PREFIXES:
        raise UnsupportedPath
    return _LIST_PREFIXES[name]

"""Moving and copying secrets with their history, see ``SecretKeeper``.

A caller reads each version with a request of its own before it is taken, and writes it with another one. So nobody sees
or changes more in this way than with the requests that they could send themselves.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from orjson import Fragment

from ...framework import jsonpieces
from ...framework.clock import parse_rfc3339, rfc3339
from ...framework.errors import InvalidRequest, NotFound
from ...framework.messages import Caller, Request
from ...framework.secret_keeper import Kept, nothing
from ...framework.storage import ReadView
from .records import Config, Secret, Whole, deleted_at, is_readable, parts, version_of
from .secrets import Secrets

_DEFAULTS: Final[Mapping[str, Any]] = {
    name: getattr(Secret(), name)
    for name in ("cas_required", "delete_version_after", "max_versions", "metadata_cas_required")
}


class Moving(Secrets):
    async def give(self, storage: ReadView, name: str, caller: Caller) -> Kept:
        about = self.metadata_path(name)
        try:
            await caller.ask("read", self.data_path(name))
        except NotFound:  # perhaps it has only settings
            await caller.ask("read", about)
        secret = await self.find(storage, name)
        assert secret is not None
        left_out = list[str]()
        settings = _settings(secret)
        if settings or secret.created_by:
            if caller.may("read", about):
                await caller.ask("read", about)
            else:
                secret = secret.changed(**_DEFAULTS, created_by={}, deleted_by={}, last_updated_by="")
                left_out += ["its settings"] if settings else []
        versions, data = dict(secret.versions), dict[str, bytes]()
        for number, version in secret.versions.items():
            if parts(version)[2]:
                continue
            text = await self._version(storage, name, secret, number, caller)
            if text is None:
                left_out.append(f"version {number}")
                versions[number] = version_of(*parts(version)[:2], True)
            else:
                data[number] = text
        return Kept(Whole(secret.changed(versions=versions), data), sum(map(len, data.values())), tuple(left_out))

    async def _version(self, storage: ReadView, name: str, secret: Secret, number: str, caller: Caller) -> bytes | None:
        """The data of a version. None if the caller cannot read it. A deleted one can be read after undeleting it."""
        text = await self.data(storage, name, int(number))
        path, chosen = self.data_path(name), {"version": number}
        deleted = not is_readable(secret.versions[number], self.clock.time())
        if text is not None and not deleted and number == str(secret.current_version):
            return text  # it has been read
        undelete, versions = f"undelete/{name}", {"versions": [int(number)]}
        if text is None or not caller.may("read", path, chosen):
            return None
        if deleted:
            if not caller.may("update", undelete, versions):
                return None
            await caller.ask("update", undelete, versions, nothing)
        shown = {"data": Fragment(text), "metadata": secret.describe_version(int(number))}

        async def show(req: Request, p: Any) -> dict[str, Any]:
            return shown

        await caller.ask("read", path, chosen, show)
        return text

    async def receive(self, name: str, kept: Kept, caller: Caller) -> tuple[str, ...]:
        whole: Whole = kept.content
        secret, left_out = whole.secret, list[str]()
        about, settings = self.metadata_path(name), _settings(secret)
        if secret.custom_metadata:
            settings["custom_metadata"] = secret.custom_metadata

        async def check(req: Request, p: Any) -> None:
            if await self.find(req.storage, name) is not None:
                raise InvalidRequest(f"there is already a secret at {req.mount_point}{name}")

        async def store(req: Request, p: Any) -> None:
            await check(req, p)
            ending = _ending(secret, await self.config(req.storage), self.clock.time())
            self.put(req.storage, name, Whole(ending, whole.data))
            req.notify("kv-v2/data-write", secret.event)

        texts = list(whole.data.values())
        if not texts:
            await caller.ask("update", about, settings, store)
        elif settings and caller.may("create", about, settings):
            await caller.ask("update", about, settings, check)
        elif settings:
            secret = secret.changed(custom_metadata=None, **_DEFAULTS)
            left_out.append("its custom metadata and settings")
        for left, text in zip(reversed(range(len(texts))), texts, strict=True):
            data = {"data": await jsonpieces.loads_stored(text)}
            large = len(text) > jsonpieces.AT_ONCE
            await caller.ask("update", self.data_path(name), data, check if left else store, large=large)
        return tuple(left_out)

    async def give_away(self, name: str, caller: Caller) -> None:
        async def remove(req: Request, p: Any) -> None:
            await self.remove(req.storage, name)
            req.notify("kv-v2/metadata-delete")

        await caller.ask("delete", self.metadata_path(name), handler=remove)


def _ending(secret: Secret, config: Config, now: float) -> Secret:
    """Return a secret that has arrived in a mount. Its versions last no longer than new ones."""
    lifetime = secret.lifetime(config)
    if not lifetime:
        return secret
    ends, versions = now + lifetime, dict(secret.versions)
    for number, version in versions.items():
        _, gone, is_destroyed = parts(version)
        if not is_destroyed and not (gone and parse_rfc3339(gone) <= ends):
            versions[number] = deleted_at(version, rfc3339(ends))
    return secret.changed(versions=versions)


def _settings(secret: Secret) -> dict[str, Any]:
    """The settings of a secret that are not the default."""
    return {name: value for name, default in _DEFAULTS.items() if (value := getattr(secret, name)) != default}

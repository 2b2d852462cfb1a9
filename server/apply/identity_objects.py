"""Entities, groups and their grants. Files identify them by name, even if no request path can contain that name."""

from collections.abc import Mapping
from typing import Any, override

from .api import Api, ApiError
from .entry import Data
from .objects import Resource


class IdentityResource(Resource):
    """An entity or a group. Requests go to ``location``, which is empty if it needs an ID and has none yet."""

    def __init__(self, api: Api, path: str, location: str) -> None:
        super().__init__(api, path)
        self._location = location

    @property
    @override
    def api_path(self) -> str:
        return self._location

    @override
    async def read(self) -> Data | None:
        return await super().read() if self._location else None

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        if self._location:
            await super().write(fields, actual)
            return
        creation_path, _, name = self.path.partition("/name/")
        response = await self.api.write(creation_path, {**fields, "name": name})
        self._location = f"{creation_path}/id/{response['id']}" if response else ""


class EntityResource(IdentityResource):
    """An entity. Deleting it only makes its tokens invalid, so they are revoked first, together with their leases."""

    @override
    async def delete(self) -> None:
        """Revoke all sessions of the entity, and then delete it. The revocation is skipped if the server does not
        support it or denies it.
        """
        if (actual := await self.read()) is not None:
            try:
                await self.api.write(f"identity/entity/id/{actual['id']}/sessions/revoke", {"all": True})
            except ApiError as error:
                # Vault lacks this route, and permission to delete an entity must be enough.
                if not error.is_unsupported and error.status != 403:
                    raise
        await super().delete()


class GrantsResource(IdentityResource):
    """The KV grants of an entity or group. A write replaces all of them."""

    is_fully_readable = True

    @override
    def changed_fields(self, fields: Mapping[str, Any], actual: Data) -> list[str]:
        return [] if fields.get("grants") == actual["grants"] else ["grants"]

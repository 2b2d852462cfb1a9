"""Rotates the root access key of an AWS mount, on request (``config/rotate-root``) or on a schedule."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, override

from ...common.errors import InvalidRequest
from ...framework.clients.http_client import HttpClient
from ...framework.engine import Context
from ...framework.leases import recover
from ...framework.messages import Intent, Request, Response
from ...framework.params import NoParams
from ...framework.routes import update
from ...framework.storage import ReadView
from ..eventual_consistency import EventuallyConsistent
from ..lost_keys import UnstoredKeys
from ..rotated_secret import RotatedSecret
from .access_keys import create_intended_key, delete_access_key, list_access_keys
from .api import NO_SUCH_ENTITY, AwsApi, AwsError
from .config import AwsConfig


class AwsRoot[C: AwsConfig](EventuallyConsistent, RotatedSecret[C]):
    """Base class of secrets engines and auth methods that call AWS with a configured, rotatable access key."""

    secret = ("access_key", "secret_key")

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._http = HttpClient()
        self._api: AwsApi[C] | None = None
        self._rotation_lock = asyncio.Lock()
        self.unstored_keys = UnstoredKeys(self)

    @override
    async def cleanup(self) -> None:
        await self._http.close()

    async def api(self, storage: ReadView) -> AwsApi[C]:
        """Return the AWS client, which is cached until the configuration changes."""
        config: Any = await self.config(storage) or self.record()
        if self._api is None or self._api.config != config:
            self._api = self._create_client(config)
        return self._api

    def _create_client(self, config: C) -> AwsApi[C]:
        return AwsApi(config, self.clock, self._http, server_credentials=self.context.server_credentials)

    @update("config/rotate-root", external=True)
    async def rotate(self, req: Request, p: NoParams) -> Response:
        """Rotate access_key and secret_key to a new key that only this server knows.

        The new key is used as soon as AWS accepts it, and the old key is then deleted.
        """
        key = await self.rotate_secret()
        return Response({"access_key": key}, warnings=["The old access key is used for another minute."])

    @override
    def rotation_addresses(self, config: C) -> tuple[str, ...]:
        return (config.iam_endpoint,)

    @override
    async def prepare_rotation(self, config: C) -> str:
        """Return the name of the IAM user, after checking that it has room for another access key."""
        api = self._create_client(config)
        user = (await api.iam("GetUser")).findtext("User/UserName", "")
        if list(await list_access_keys(api, user)) != [config.access_key]:
            raise InvalidRequest(
                f"cannot rotate: access_key must be the only access key of the IAM user {user}; delete the other key"
            )
        return user

    @override
    async def rotate_secret(self) -> str:
        """Create a new access key, store it as pending, and return its ID."""
        async with self._rotation_lock:
            config = await self.system.transact(self.config_for_rotation)
            api = self._create_client(config)
            user = await self.prepare_rotation(config)
            async with self.system.intend("rotation", {"user": user, "old": config.access_key}) as intent:
                new_key = await create_intended_key(self.system, intent, api, user)
                self.unstored_keys[intent.id] = new_key.key_id
                pending = {"user": user, "old": config.access_key, "new": new_key.key_id, "secret": new_key.secret}
                await self.store_pending(config, pending, intent)
                del self.unstored_keys[intent.id]
        return new_key.key_id

    @recover("rotation")
    async def settle_rotation(self, req: Request, intent: Intent) -> None:
        """Recover from an interrupted rotation by deleting the access key that was created but not stored."""
        async with self._rotation_lock:
            config, user = await self.config(req.storage), intent.details["user"]
            if config is None:
                await self.unstored_keys.report_unchecked(intent, user)
                return
            await self.check_no_rotation(req.storage)  # The new key of a pending rotation must not be deleted.
            api, known = await self.api(req.storage), {config.access_key, intent.details.get("old", "")}
            if lost_key := await self.unstored_keys.find(intent, user, await list_access_keys(api, user), known):
                await delete_access_key(api, user, lost_key)

    @override
    def with_new_secret(self, config: C, pending: Mapping[str, Any]) -> C | None:
        """Return the configuration with the new access key of the ``pending`` rotation, or None if it has since been
        given an unrelated key.
        """
        # Earlier versions stored the new key in the configuration immediately.
        if config.access_key == pending["old"] and "secret" in pending:
            return replace(config, access_key=pending["new"], secret_key=pending["secret"])
        return config if config.access_key == pending["new"] else None

    @override
    async def delete_old_secret(self, config: C, pending: Mapping[str, Any]) -> None:
        """Delete the IAM access key that the ``pending`` rotation replaces, if it still exists, authenticating with
        ``config``.
        """
        api = self._create_client(config)
        if pending["old"] in await list_access_keys(api, pending["user"]):
            await delete_access_key(api, pending["user"], pending["old"])

    @override
    async def delete_both_secrets(self, config: C, pending: Mapping[str, Any]) -> bool:
        api = self._create_client(config)
        try:
            keys = await list_access_keys(api, pending["user"])
        except AwsError as error:
            if error.code in ("AccessDenied", NO_SUCH_ENTITY):
                return False
            raise
        if config.access_key not in keys:
            return False
        for key in keys.keys() & {pending["old"], pending["new"]} - {config.access_key}:
            await delete_access_key(api, pending["user"], key)
        return True

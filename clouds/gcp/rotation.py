"""Rotates the service account key in ``credentials``, on request (``config/rotate-root``) or on a schedule."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, override

from ...framework.clients.json_api import settle_if_rejected
from ...framework.engine import Context
from ...framework.leases import recover
from ...framework.messages import Intent, Request, Response
from ...framework.params import NoParams
from ...framework.routes import update
from ..eventual_consistency import EventuallyConsistent
from ..lost_keys import UnstoredKeys
from ..rotated_secret import RotatedSecret
from .api import GoogleMount, account_path
from .config import GoogleConfig, parse_key
from .keys import create_key, delete_key, key_file, list_keys, list_keys_before_create


class GoogleRotation[G: GoogleConfig](EventuallyConsistent, GoogleMount[G], RotatedSecret[G]):
    secret = ("credentials",)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._rotation_lock = asyncio.Lock()  # Until a new key is stored, a recovery would take it for a lost one.
        self._unstored_keys = UnstoredKeys(self)

    @update("config/rotate-root", external=True)
    async def rotate(self, req: Request, p: NoParams) -> Response:
        """Rotate the key in credentials to a new key that only this server knows.

        The new key is used as soon as Google accepts it, which takes a minute or more. The old key is then deleted.
        """
        warning = "The old key is used until Google accepts the new one, usually for a minute."
        return Response({"private_key_id": await self.rotate_secret()}, warnings=[warning])

    @override
    def rotation_addresses(self, config: G) -> tuple[str, ...]:
        return (config.url("iam"), parse_key(config.credentials)["token_uri"]) if config.credentials else ()

    @override
    async def prepare_rotation(self, config: G) -> list[str]:
        """Return the IDs of the service account's keys."""
        account = _account_path_for_key(parse_key(config.credentials))
        return await list_keys_before_create(self.create_google_client(config), account)

    @override
    async def rotate_secret(self) -> str:
        """Create a new service account key, store it as pending, and return its ID."""
        async with self._rotation_lock:
            config = await self.system.transact(self.config_for_rotation)
            google, old = self.create_google_client(config), parse_key(config.credentials)
            account = _account_path_for_key(old)
            others = await self.prepare_rotation(config)
            async with self.system.intend("rotation", {"email": old["client_email"], "others": others}) as intent:
                response = await settle_if_rejected(self.system, intent, create_key(google, account))
                self._unstored_keys[intent.id] = response["name"].rpartition("/")[2]
                credentials = key_file(response)
                new = parse_key(credentials)
                pending = {
                    "email": old["client_email"], "old": old["private_key_id"], "new": new["private_key_id"],
                    "credentials": credentials,
                }  # fmt: skip
                await self.store_pending(config, pending, intent)
                del self._unstored_keys[intent.id]
        return new["private_key_id"]

    @recover("rotation")
    async def settle_rotation(self, req: Request, intent: Intent) -> None:
        """Recover from an interrupted rotation by deleting the key that was created but not stored."""
        async with self._rotation_lock:
            await self.check_no_rotation(req.storage)  # The new key of a pending rotation must not be deleted.
            config, email = await self.config_or_default(req.storage), intent.details["email"]
            if not config.credentials:
                await self._unstored_keys.report_unchecked(intent, email)
                return
            google, current_key = await self.google(req.storage), parse_key(config.credentials)
            is_current_account = current_key["client_email"] == email
            account = _account_path_for_key(current_key) if is_current_account else account_path(email)
            keys_to_keep = {current_key["private_key_id"], *intent.details.get("others", ())}
            keys = await list_keys(google, account)
            if lost_key := await self._unstored_keys.find(intent, email, keys, keys_to_keep):
                await delete_key(google, account, lost_key)

    @override
    def with_new_secret(self, config: G, pending: Mapping[str, Any]) -> G | None:
        """Return the configuration with the new service account key of the ``pending`` rotation, or None if it has
        since been given an unrelated key.
        """
        current_id = config.wire().get("private_key_id")
        # Earlier versions stored the new key in the configuration immediately.
        if current_id == pending["old"] and "credentials" in pending:
            return replace(config, credentials=pending["credentials"])
        return config if current_id == pending["new"] else None

    @override
    async def delete_old_secret(self, config: GoogleConfig, pending: Mapping[str, Any]) -> None:
        """Delete the service account key that the ``pending`` rotation replaces, if it still exists, authenticating
        with ``config``.
        """
        google, account = self.create_google_client(config), _account_path_for_key(parse_key(config.credentials))
        if pending["old"] in await list_keys(google, account):
            await delete_key(google, account, pending["old"])

    @override
    async def delete_both_secrets(self, config: G, pending: Mapping[str, Any]) -> bool:
        if config.wire().get("client_email") != pending["email"]:
            return False
        for key in {pending["old"], pending["new"]} - {config.wire().get("private_key_id")}:
            await self.delete_old_secret(config, {"old": key})
        return True


def _account_path_for_key(key: Mapping[str, str]) -> str:
    return account_path(key["client_email"], key.get("project_id") or "-")

"""Rotates the configured application's ``client_secret``, on request (``rotate-root``) or on a schedule."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, override

from ...common.errors import InvalidRequest
from ...framework.clients.http_client import HttpClient
from ...framework.concurrency.tasks import NamedLocks
from ...framework.engine import Context
from ...framework.leases import recover
from ...framework.messages import Intent, Request, Response
from ...framework.params import NoParams
from ...framework.routes import update
from ..eventual_consistency import EventuallyConsistent
from ..rotated_secret import RotatedSecret
from .api import AzureClient
from .applications import Applications, password_credentials, unique_name
from .config import DEFAULT_SECRET_TTL_SECONDS, AzureAccess

_AMBIGUOUS_SECRET_WARNING = (
    "The old secret stays valid, because the application has several secrets with the same prefix. "
    "Delete it manually in a few minutes, when the new one is in use."
)


class RotatedApplication[A: AzureAccess](EventuallyConsistent, RotatedSecret[A]):
    """Base class of secrets engines and auth methods that call Azure as an application with a rotatable secret."""

    secret = ("client_id", "client_secret")

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._http = HttpClient()
        self._application_locks = NamedLocks()

    @override
    async def cleanup(self) -> None:
        await self._http.close()

    def create_azure_client(self, config: A, *, explains: bool = True) -> AzureClient:
        """Create an Azure client for a configuration. See AzureClient for ``explains``.

        Raises InvalidRequest if the configuration is incomplete.
        """
        allowed = self.context.server_credentials
        return AzureClient(
            config.with_defaults(), self.clock, self._http, server_credentials=allowed, explains=explains,
            application_locks=self._application_locks,
        )  # fmt: skip

    @update("rotate-root", external=True)
    async def rotate_root(self, req: Request, p: NoParams) -> Response | None:
        """Rotate client_secret to a new secret that only this server knows. It takes effect after a minute."""
        warnings = await self.rotate_secret()
        return Response(warnings=warnings) if warnings else None

    @override
    def rotation_addresses(self, config: A) -> tuple[str, ...]:
        return config.login_endpoint, config.graph_endpoint

    @override
    async def prepare_rotation(self, config: A) -> object:
        return await _configured_application(Applications(self.create_azure_client(config)), config)

    @override
    async def rotate_secret(self) -> list[str]:
        """Create a new client secret and store it as pending. Return a warning if the old one cannot be identified."""
        config = await self.system.transact(self.config_for_rotation)
        applications = Applications(self.create_azure_client(config))
        application = await _configured_application(applications, config)
        old = _current_key_ids(application, config)
        name, expires_at = unique_name(), self.clock.time() + (config.root_password_ttl or DEFAULT_SECRET_TTL_SECONDS)
        async with self.system.intend("rotation", {"name": name}) as intent:
            secret = await applications.add_secret(application["id"], name, expires_at)
            pending = {
                "client_id": config.client_id,
                "secret": secret.text,
                "key_id": secret.key_id,
                "ends": expires_at,
                "old": old,
                "old_secret": config.client_secret,
            }
            await self.store_pending(config, pending, intent)
        return [] if old else [_AMBIGUOUS_SECRET_WARNING]

    @recover("rotation")
    async def settle_rotation(self, req: Request, intent: Intent) -> None:
        """Recover from an interrupted rotation by deleting the secret that was created but not stored."""
        config = await self.config(req.storage)
        if config is None:  # There are no credentials left to delete it with.
            return
        applications = Applications(self.create_azure_client(config))
        application = await _configured_application(applications, config)
        await applications.remove_secret_named(application["id"], intent.details["name"])

    @override
    def with_new_secret(self, config: A, pending: Mapping[str, Any]) -> A | None:
        """Return the configuration with the new client secret of the ``pending`` rotation, or None if it has since
        been given another application or secret.
        """
        # Earlier versions did not store old_secret, key_id and ends.
        old_secret = pending.get("old_secret", config.client_secret)
        if (config.client_id, config.client_secret) != (pending["client_id"], old_secret):
            return None
        key_id, expires_at = pending.get("key_id", ""), pending.get("ends", 0.0)
        return replace(
            config, client_secret=pending["secret"], client_secret_key_id=key_id, client_secret_ends=expires_at
        )

    @override
    async def delete_old_secret(self, config: A, pending: Mapping[str, Any]) -> None:
        """Remove the client secret that the ``pending`` rotation replaces from the application. Nothing is removed
        unless the rotation recorded exactly one old secret.
        """
        applications = Applications(self.create_azure_client(config))
        application = await _configured_application(applications, config)
        if len(pending["old"]) == 1:
            await applications.remove_secret(application["id"], pending["old"][0])

    @override
    async def delete_both_secrets(self, config: A, pending: Mapping[str, Any]) -> bool:
        if config.client_id != pending["client_id"]:
            return False
        for key_id in (*pending["old"], pending["key_id"]):
            await self.delete_old_secret(config, {"old": [key_id]})
        return True


async def _configured_application(applications: Applications, config: AzureAccess) -> Mapping[str, Any]:
    """Look up the application with the configured ``client_id``. Raises InvalidRequest if it does not exist."""
    application = await applications.find_by("appId", config.client_id)
    if application is None:
        raise InvalidRequest("the application in client_id was not found in Azure")
    return application


def _current_key_ids(application: Mapping[str, Any], config: AzureAccess) -> list[str]:
    """Return the key ID of the configured secret as a list of one element, or an empty list if it is ambiguous."""
    credentials = password_credentials(application)
    if any(credential["keyId"] == config.client_secret_key_id for credential in credentials):
        return [config.client_secret_key_id]
    candidates = [
        credential["keyId"] for credential in credentials if credential.get("hint") == config.client_secret[:3]
    ]
    return candidates if len(candidates) == 1 else []

"""Issues access tokens (``token``) and service account keys (``key``)."""

from dataclasses import replace
from typing import Annotated, Any

from ...clouds.gcp.api import account_path
from ...clouds.gcp.config import parse_key
from ...clouds.gcp.keys import DEFAULT_KEY_ALGORITHM, DEFAULT_KEY_TYPE, delete_key
from ...common.errors import InvalidRequest
from ...framework import Field, Lease, Request, Response, read, renew, revoke, update
from ...framework.clients.json_api import ApiError
from ...framework.storage import View
from ...framework.wire import SECONDS
from ..failures import notify_on_failure
from .accounts import KEY, TOKEN, Account, Name
from .bindings import checksum
from .provisioning import KEY_PROPAGATION_SECONDS, Provisioning

_CREATE_EVENT = "gcp/key-create"


class KeyParams(Name):
    key_algorithm: Annotated[str, Field("Key algorithm, as named by Google Cloud.")] = DEFAULT_KEY_ALGORITHM
    key_type: Annotated[str, Field("Key format, as named by Google Cloud, such as TYPE_PKCS12_FILE.")] = (
        DEFAULT_KEY_TYPE
    )
    ttl: Annotated[int, Field("TTL of the key. Defaults to the TTL in config.", SECONDS)] = 0


class SecretRoutes(Provisioning):
    @read("token/{name}")
    @update("token/{name}", writes=False)
    @read("roleset/{name}/token")
    @update("roleset/{name}/token", writes=False)
    async def roleset_token(self, req: Request, p: Name) -> dict[str, Any]:
        """Create an access token with the roles of a roleset. It is valid for an hour, and cannot be revoked."""
        return await self._issue_token(req, f"roleset/{p.name}")

    @read("static-account/{name}/token")
    @update("static-account/{name}/token", writes=False)
    async def static_account_token(self, req: Request, p: Name) -> dict[str, Any]:
        """Create an access token of a static account. It is valid for an hour, and cannot be revoked."""
        return await self._issue_token(req, f"static-account/{p.name}")

    @read("key/{name}", writes=True, external=True)
    @update("key/{name}", external=True)
    @read("roleset/{name}/key", writes=True, external=True)
    @update("roleset/{name}/key", external=True)
    async def roleset_key(self, req: Request, p: KeyParams) -> Response:
        """Create a service account key with the roles of a roleset. It is deleted when its lease expires or is
        revoked.
        """
        return await self._issue_key(req, f"roleset/{p.name}", p)

    @read("static-account/{name}/key", writes=True, external=True)
    @update("static-account/{name}/key", external=True)
    async def static_account_key(self, req: Request, p: KeyParams) -> Response:
        """Create a key for a static account. It is deleted when its lease expires or is revoked."""
        return await self._issue_key(req, f"static-account/{p.name}", p)

    async def _issue_token(self, req: Request, storage_key: str) -> dict[str, Any]:
        """Request an access token with the account's newest key, falling back to older keys until that has
        propagated.
        """
        account = _require_secret_type(await self.account(req.storage, storage_key), storage_key, TOKEN)
        google, now = await self.google(req.storage), self.clock.time()
        *new, oldest = map(parse_key, account.keys)
        for key in new:
            try:
                return token_response(*await google.request_access_token(key, account.token_scopes), now)
            except ApiError as error:
                if error.upstream_status != 400:
                    raise
        token = await google.request_access_token(
            oldest, account.token_scopes, fresh=now < account.renewed + KEY_PROPAGATION_SECONDS
        )
        return token_response(*token, now)

    async def _issue_key(self, req: Request, storage_key: str, p: KeyParams) -> Response:
        """Create and return a leased service account key for the account stored at ``storage_key``, and publish an
        event for the success or failure.
        """
        with notify_on_failure(self.system, [_CREATE_EVENT], req.path, {"name": p.name}):
            response = await self._create_key(req, storage_key, p)
        req.notify(_CREATE_EVENT, lambda: {"name": p.name})
        return response

    async def _create_key(self, req: Request, storage_key: str, p: KeyParams) -> Response:
        """Create a service account key for the roleset or static account stored at ``storage_key``, and return it with
        a lease. An intent ensures that the key is deleted if the request does not complete.
        """
        account = _require_secret_type(await self.current_account(storage_key), storage_key, KEY)
        google, config = await self.current_google(), await self.system.transact(self.config_or_default)
        async with self.new_key(google, account.email, account.project, p.key_algorithm, p.key_type) as new:
            internal = {"place": storage_key, "email": account.email, "project": account.project, "key": new.id,
                        "bindings": checksum(account.text)}  # fmt: skip
            await req.intend(KEY, internal)

            async def store(view: View) -> None:
                self.record_key(view, account.email, new.id)

            await self.system.transact(store, settles=new.intent)
        data = {
            "private_key_data": new.response["privateKeyData"],
            "key_algorithm": new.response.get("keyAlgorithm", p.key_algorithm),
            "key_type": new.response.get("privateKeyType", p.key_type),
        }
        return Response(data, lease=Lease(KEY, p.ttl or config.ttl, config.max_ttl, internal=internal))

    @renew(KEY, external=True)
    async def renew_key(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew the lease of a key, if its roleset or static account has not changed."""
        storage_key, email, id = (lease.internal[name] for name in ("place", "email", "key"))
        account = await self.current_account(storage_key)
        if account is None or account.email != email or checksum(account.text) != lease.internal["bindings"]:
            raise InvalidRequest(f"{storage_key} was changed or deleted since the key was created: request a new key")
        google, config = await self.current_google(), await self.system.transact(self.config_or_default)
        try:
            await google.request("GET", "iam", f"{account.path}/keys/{id}")
        except ApiError as error:
            raise error.during("could not confirm that the key still exists") from None
        return replace(lease, ttl=config.ttl, max_ttl=config.max_ttl)

    @revoke(KEY, external=True)
    async def delete_issued_key(self, req: Request, lease: Lease) -> None:
        """Delete the service account key of a revoked lease."""
        email, project, id = (lease.internal[name] for name in ("email", "project", "key"))
        await delete_key(await self.current_google(), account_path(email, project), id)
        req.storage.delete(f"keys/{email}/{id}")


def _require_secret_type(account: Account | None, storage_key: str, secret_type: str) -> Account:
    """Return the account. Raises InvalidRequest if it does not exist or has another secret type."""
    if account is None:
        raise InvalidRequest(f"{storage_key} does not exist")
    if account.secret_type != secret_type:
        raise InvalidRequest(f"{storage_key} has the secret_type {account.secret_type}, not {secret_type}")
    return account


def token_response(token: str, lifetime: int, now: float) -> dict[str, Any]:
    """Build the response data for an access token that is valid for ``lifetime`` seconds."""
    return {"token": token, "token_ttl": lifetime, "expires_at_seconds": int(now) + lifetime}

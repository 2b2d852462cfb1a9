"""Connection settings for a Consul or Nomad server: ``config/access``."""

import asyncio
from abc import abstractmethod
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import field, replace
from functools import partial
from typing import Annotated, ClassVar, cast, override
from uuid import uuid4

import orjson

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Context, Field, Intent, Params, Request, Response, recover
from ...framework.messages import Trial
from ...framework.settings import Settings
from ...framework.stored_record import from_stored, tuples
from ...framework.toolkit.stored_config import KEY, StoredConfig, changed_address_warnings, check_url
from ...framework.wire import LINE
from ..client_tls import tls_context
from .api import AclApi, RequestRejected


@record_class(frozen=True, slots=True)
class Access(Settings):
    """The settings that Consul and Nomad have in common."""

    address: Annotated[str, Field("URL of the server, or its host and port.", LINE)] = ""
    token: Annotated[
        str,
        Field(
            "Token with permission to create tokens. If omitted, the ACL system is bootstrapped, unless the address "
            "is unchanged and the stored token works.",
            LINE,
            sensitive=True,
        ),
    ] = field(default="", repr=False)
    ca_cert: Annotated[str, Field("CA certificates of the server, in PEM. Default: those of the system.")] = ""
    client_cert: Annotated[str, Field("PEM-encoded client certificate for TLS.")] = ""
    client_key: Annotated[str, Field("Private key of client_cert, in PEM.", sensitive=True)] = field(
        default="", repr=False
    )

    @property
    @abstractmethod
    def url(self) -> str:
        """The base URL of the server, with defaults applied."""

    @override
    def check(self) -> None:
        check_url("address", self.url)

    def warnings(self) -> list[str]:
        """Return warnings about settings that have no effect."""
        if bool(self.client_cert) == bool(self.client_key):
            return []
        return ["client_cert and client_key have no effect without each other"]


def build_base_url(address: str, scheme: str = "http") -> str:
    """Return the base URL for ``address``, adding ``scheme`` if the address has none."""
    return (address if "://" in address else f"{scheme}://{address}").rstrip("/")


class AccessRoutes[A: Access](StoredConfig[A]):
    """Base class of the routes that call Consul or Nomad. ``service`` is the name of the product."""

    service: ClassVar[str]

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._cached_client: tuple[Access, AclApi] | None = None
        self._client_lock = asyncio.Lock()
        self._rejected = set[str]()

    @override
    async def cleanup(self) -> None:
        if self._cached_client is not None:
            await self._cached_client[1].close()

    async def get_client(self) -> AclApi:
        """Return the cached API client for the configured server. Raises InvalidRequest if none is configured.

        The configuration is read outside the request's transaction. Otherwise, token requests would fail whenever it
        changes.
        """
        access: A | None = await self.system.transact(self.config)
        if access is None:
            raise InvalidRequest(
                f"no {self.service} server is configured: write its address and token to config/access"
            )
        async with self._client_lock:
            if self._cached_client is None or self._cached_client[0] != access:
                old, self._cached_client = self._cached_client, (access, await self._create_client(access))
                if old is not None:
                    await old[1].close()
            return self._cached_client[1]

    async def store_access(self, req: Request, p: Params, access: A) -> Response | None:
        """Store the connection settings. Raises InvalidRequest if they cannot be used.

        If ``access`` has no token and the address is unchanged, the stored token is kept. If there is no valid token,
        the ACL system of the server is bootstrapped to obtain one.
        """
        old: A | None = await self.config(req.storage)
        address_changed = old is None or access.url != old.url
        warnings = access.warnings()
        if old is not None and address_changed and access.token:
            warnings += changed_address_warnings(p, "address", "token")
        # Terraform never sends a token that was bootstrapped here.
        if not access.token and old is not None and not address_changed:
            access = replace(access, token=old.token)
            async with self._temporary_client(access) as server:
                if not await server.is_token_valid():
                    access = replace(access, token="")
        if not access.token:
            access = await self._bootstrap_acl(req, access)
        try:
            await (await self._create_client(access)).close()
        except InvalidRequest as error:  # Only a warning, as in Vault: valid certificates may be written later.
            warnings.append(str(error))
        req.storage.put(KEY, access.dump())
        if "token" in p.given:  # a stored token is not sent to an address that may be mistyped
            req.try_setting(Trial("the test of address and token", partial(self._try_token, access), (access.url,)))
        req.notify(f"{self.service.lower()}/config-write")
        return Response(warnings=warnings) if warnings else None

    async def _try_token(self, access: Access) -> None:
        async with self._temporary_client(access) as server:
            if not await server.is_token_valid():
                raise InvalidRequest(f"{self.service} does not accept the token")

    async def _create_client(self, access: Access) -> AclApi:
        """Create an API client. Raises InvalidRequest if the TLS certificates are invalid."""
        tls = None
        if access.url.startswith("https:"):
            client = f"{access.client_cert}\n{access.client_key}" if access.client_cert and access.client_key else ""
            settings = "ca_cert, client_cert or client_key"
            tls = await asyncio.to_thread(tls_context, access.ca_cert, settings, client=client)
        return AclApi(self.service, access.url, access.token, tls)

    @asynccontextmanager
    async def _temporary_client(self, access: Access) -> AsyncIterator[AclApi]:
        """Yield a temporary API client for ``access``, and close it afterwards."""
        server = await self._create_client(access)
        try:
            yield server
        finally:
            await server.close()

    @contextmanager
    def track_rejection(self, intent_key: str) -> Iterator[None]:
        """Record it if the server rejects the request in the block, so that recovery can skip its intent.

        ``intent_key`` is the value that identifies the request in that intent.
        """
        try:
            yield
        except RequestRejected:
            self._rejected.add(intent_key)
            raise

    def pop_rejection(self, intent_key: str) -> bool:
        """Return whether a rejection was recorded for ``intent_key``, and clear that record."""
        rejected = intent_key in self._rejected
        self._rejected.discard(intent_key)
        return rejected

    # ACL bootstrap

    async def _bootstrap_acl(self, req: Request, access: A) -> A:
        """Bootstrap the ACL system, and return ``access`` with the new management token.

        Raises InvalidRequest if the server rejects the bootstrap.
        """
        access = replace(access, token=str(uuid4()))
        async with self._temporary_client(access) as server:
            try:
                with self.track_rejection(access.token):
                    await req.intend("bootstrap", orjson.loads(access.dump()))
                    return replace(access, token=await server.bootstrap(access.token))
            except RequestRejected as error:
                raise InvalidRequest(
                    f"no token was provided, and bootstrapping the ACL system failed: {error}"
                ) from None

    @recover("bootstrap")
    async def recover_bootstrap_token(self, req: Request, intent: Intent) -> None:
        """Store the bootstrap token if the request that created it failed, because bootstrapping works only once."""
        access: A = cast("A", from_stored(self.record, tuples(intent.details)))
        if self.pop_rejection(access.token):
            return
        async with self._temporary_client(access) as server:
            exists = await server.is_token_valid()
        current: A | None = await self.config(req.storage)
        if not exists or (current is not None and current.url != access.url):
            return
        if current is not None and current.token:
            async with self._temporary_client(current) as server:
                if await server.is_token_valid():  # It may have replaced the bootstrap token because that has leaked.
                    return
        req.storage.put(KEY, access.dump())

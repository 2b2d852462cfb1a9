"""``sys/init``, ``unseal``, ``seal``, ``generate-root``, ``rotate`` and their status.

Operations that unseal the server, or are authorised by key shares, need no token. As in Vault, their responses have no
envelope. ``sys/generate-root-token/*`` is the same as ``generate-root``, but requires a token.
"""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

from ...common.errors import Sealed, Unavailable
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.metrics import Metrics
from ...framework.vault_types import json_integer_problem, padding_problem
from ...framework.wire import BOOL, INT, SECONDS
from ..access.requests.request import CoreRequest
from ..cluster.role import Role
from ..mounts.route_groups import RouteGroup
from ..problems.problems import status_fields
from ..seal.generate_root import GenerateRoot, decode_token, to_openbao_format
from ..seal.init import init_status, initialize
from ..seal.rotation import configure_rotation, key_status, rotate, rotation_config
from ..seal.unseal import SealCore
from .base import measured

PGP_KEYS = "OpenPGP public keys to encrypt the shares, one per share, in base64 or armoured."


class InitParams(Params):
    secret_shares: Annotated[int, Field("Number of shares of the unseal key.", vault_check=json_integer_problem)] = 0
    secret_threshold: Annotated[
        int, Field("Number of shares required to unseal.", vault_check=json_integer_problem)
    ] = 0
    stored_shares: Annotated[int, Field("Accepted for older clients; ignored.", deprecated=True)] = 0
    pgp_keys: Annotated[tuple[str, ...], Field(PGP_KEYS)] = ()
    root_token_pgp_key: Annotated[str, Field("OpenPGP public key to encrypt the root token.")] = ""
    recovery_shares: Annotated[
        int, Field("Number of shares of the recovery key.", vault_check=json_integer_problem)
    ] = 0
    recovery_threshold: Annotated[
        int, Field("Number of recovery shares required to authorise.", vault_check=json_integer_problem)
    ] = 0
    recovery_pgp_keys: Annotated[tuple[str, ...], Field(PGP_KEYS)] = ()


class UnsealParams(Params):
    key: Annotated[
        str, Field("A share of the unseal key, in hex or base64.", sensitive=True, vault_check=padding_problem)
    ] = ""
    reset: Annotated[bool, Field("Discard the shares entered so far.")] = False
    migrate: Annotated[bool, Field("Migrate to another seal.")] = False


class ShareParams(Params):
    key: Annotated[str, Field("A key share, in hex or base64.", sensitive=True)] = ""
    nonce: Annotated[str, Field("Nonce of the operation, from its status.")] = ""


class AttemptParams(Params):
    otp: Annotated[str, Field("One-time pad; by default the server generates one.", sensitive=True)] = ""
    pgp_key: Annotated[str, Field("OpenPGP public key to encrypt the token.")] = ""


class DecodeParams(Params):
    encoded_token: Annotated[str, Field("The encoded token from the completed operation.", sensitive=True)] = ""
    otp: Annotated[str, Field("The one-time pad of the operation.", sensitive=True)] = ""


class RotationParams(Params):
    enabled: Annotated[bool | None, Field("Whether the key is rotated automatically.", BOOL)] = None
    interval: Annotated[int | None, Field("Rotate after this time; 0 for never.", SECONDS, response_type="any")] = None
    max_operations: Annotated[int | None, Field("Rotate after this many encryptions.", INT)] = None


def supplied_params(p: Params) -> dict[str, Any]:
    """Return the parameters that the request sets, except the ignored legacy parameter ``stored_shares``."""
    return {name: getattr(p, name) for name in p.given if name != "stored_shares"}


_SHARE_AUTH_OPTIONS: Final[Mapping[str, Any]] = {
    "auth": False, "sealed": True, "by_shares": "generate-root", "setting": "disable_unauthed_generate_root_endpoints",
}  # fmt: skip


class SealRoutes(RouteGroup):
    seal_core: SealCore
    generate_root: GenerateRoot
    role: Role
    metrics: Metrics
    is_sealed: Callable[[], bool]

    @read("init", auth=False, sealed=True, node="this")
    async def read_init(self, req: CoreRequest, p: NoParams) -> Response:
        """Show whether the server is initialized."""
        return Response(data=await init_status(self.seal_core), bare=True)

    @update("init", auth=False, sealed=True, writes=False, node="this")
    async def init(self, req: CoreRequest, p: InitParams) -> Response:
        """Initialize the server: create its keys and the first root token."""
        await self.seal_core.check_clients_may_initialize()
        return Response(data=await initialize(self.seal_core, **supplied_params(p)), bare=True)

    @read("seal-status", auth=False, sealed=True, in_namespaces=True, node="this", login_listener=True)
    async def seal_status(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the status of the seal."""
        status = await self.seal_core.status()
        if self.is_sealed():
            status["sealed"] = True  # The server may already have its keys, but still be loading its data.
        if self.role.removed:
            status["removed_from_cluster"] = True
        if req.logical_request.login_listener:
            status["login_listener"] = True  # for the UI
        else:
            status |= status_fields(self.seal_core.problems)
        return Response(data=status, bare=True)

    @read("seal-backend-status", auth=False, sealed=True, in_namespaces=True, node="this")
    async def seal_backend_status(self, req: CoreRequest, p: NoParams) -> Response:
        """Show whether this node's seals can currently unseal it, and whether each has unwrapped the stored keys."""
        root_key = self.seal_core.root_key
        return Response(data={**root_key.health(), "fully_wrapped": await root_key.is_fully_wrapped()}, bare=True)

    @update("unseal", auth=False, sealed=True, writes=False, node="this")
    @measured("core.unseal")
    async def unseal(self, req: CoreRequest, p: UnsealParams) -> Response:
        """Submit one share of the unseal key."""
        return Response(data=await self.seal_core.unseal(p.key, p.reset, p.migrate), bare=True)

    @update("seal", sudo=True, sealed=True, writes=False, node="this", revokes=True)
    @measured("core.seal")
    async def seal(self, req: CoreRequest, p: NoParams) -> None:
        """Seal the server: it discards its keys until it is unsealed again."""
        if req.token is not None:
            await self.seal_core.seal()
            return
        # The request arrived while no token could be checked, so it must not undo an unseal that is in progress.
        async with self.seal_core.lock:
            if not self.seal_core.sealed:
                raise Unavailable("the server was being unsealed and could not check the token; try again")

    @update("step-down", sudo=True, writes=False)
    @measured("core.step_down")
    async def step_down(self, req: CoreRequest, p: NoParams) -> None:
        """Make the active node step down, if another node can become active."""
        await self.role.step_down(waiting_requests=1)

    # The keyring

    @read("key-status")
    async def key_status(self, req: CoreRequest, p: NoParams) -> Response:
        """Read the term of the active encryption key, and how many encryptions it has performed."""
        return Response(data=key_status(self.seal_core), flat=True)

    @update("rotate", sudo=True, writes=False)
    @update("rotate/keyring", sudo=True, writes=False, not_in_vault=True)
    async def rotate(self, req: CoreRequest, p: NoParams) -> None:
        """Rotate the encryption key. New writes use the new key, and existing data remains readable."""
        async with self.seal_core.unsealed():
            await rotate(self.seal_core)

    @update("rotate/root", sudo=True, writes=False, not_in_vault=True)
    async def rotate_root(self, req: CoreRequest, p: NoParams) -> None:
        """Replace the root key, which protects the keyring. Key shares remain valid."""
        async with self.seal_core.unsealed():
            await self.seal_core.root_key.replace()

    @read("rotate/config", node="any")
    @read("rotate/keyring/config", node="any", not_in_vault=True)
    async def read_rotation(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show when the encryption key is rotated automatically."""
        return rotation_config(self.seal_core)

    @update("rotate/config", writes=False)
    @update("rotate/keyring/config", writes=False, not_in_vault=True)
    async def write_rotation(self, req: CoreRequest, p: RotationParams) -> None:
        """Set when the encryption key is rotated automatically."""
        await configure_rotation(self.seal_core, **supplied_params(p))

    # Generating root tokens

    def _attempt(self) -> GenerateRoot:
        if self.is_sealed():
            raise Sealed
        return self.generate_root

    @read("generate-root/attempt", "generate-root", **_SHARE_AUTH_OPTIONS)
    @read("generate-root-token/attempt", not_in_vault=True)
    async def read_attempt(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the progress of generating a root token."""
        return _attempt_response(req, await self._attempt().status())

    @update("generate-root/attempt", "generate-root", **_SHARE_AUTH_OPTIONS, writes=False)
    @update("generate-root-token/attempt", writes=False, not_in_vault=True)
    async def start_attempt(self, req: CoreRequest, p: AttemptParams) -> Response:
        """Start generating a root token."""
        return _attempt_response(req, await self._attempt().init(p.otp, p.pgp_key))

    @delete("generate-root/attempt", "generate-root", **_SHARE_AUTH_OPTIONS, writes=False)
    @delete("generate-root-token/attempt", writes=False, not_in_vault=True)
    async def cancel_attempt(self, req: CoreRequest, p: NoParams) -> None:
        """Cancel generating a root token."""
        self._attempt().cancel()

    @update("generate-root/update", **_SHARE_AUTH_OPTIONS, writes=False)
    @update("generate-root-token/update", writes=False, not_in_vault=True)
    async def update_attempt(self, req: CoreRequest, p: ShareParams) -> Response:
        """Submit one key share. Once the threshold is reached, the response contains the encoded token."""
        return _attempt_response(req, await self._attempt().update(p.key, p.nonce))

    @update("decode-token", auth=False, writes=False, in_namespaces=True, node="any")
    async def decode(self, req: CoreRequest, p: DecodeParams) -> dict[str, str]:
        """Decode a generated root token with its one-time pad."""
        return decode_token(p.encoded_token, p.otp)


def _attempt_response(req: CoreRequest, status: dict[str, Any]) -> Response:
    """Build a root token generation response. Paths that require a token have the usual response envelope."""
    if not req.path.startswith("generate-root-token/"):
        return Response(data=status, bare=True)
    return Response(data=to_openbao_format(status, update=req.path.endswith("/update")))

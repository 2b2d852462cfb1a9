"""``sys/rekey/*`` and ``sys/rekey-recovery-key/*`` create new key shares, authorised by the current ones. OpenBao's
``sys/rotate/root/*`` and ``sys/rotate/recovery/*`` are the same operations, but always require a token.

The first path of each pair is for unseal keys, the second for recovery keys. Recovery keys only authorise operations,
and exist on servers with auto-unseal.
"""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

from ...common.errors import InvalidRequest, Sealed
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.vault_types import json_integer_problem
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from ..seal.rekey import Rekey, rotate_status
from .seal import PGP_KEYS, ShareParams, supplied_params

_SHARE_AUTH_OPTIONS: Final[Mapping[str, Any]] = {
    "auth": False, "sealed": True, "by_shares": "rekey", "setting": "disable_unauthed_rekey_endpoints",
}  # fmt: skip
_VERIFY_DELIVERY: Final = "If this response has new shares, activate them only after they were sent back to verify."


class RekeyParams(Params):
    secret_shares: Annotated[int, Field("Number of shares of the new key.", vault_check=json_integer_problem)] = 0
    secret_threshold: Annotated[int, Field("Number of required shares.", vault_check=json_integer_problem)] = 0
    stored_shares: Annotated[int, Field("Accepted for older clients; ignored.", deprecated=True)] = 0
    pgp_keys: Annotated[tuple[str, ...], Field(PGP_KEYS)] = ()
    backup: Annotated[bool, Field("Keep the encrypted shares for retrieval.")] = False
    require_verification: Annotated[bool, Field("Activate the new shares only after verification.")] = False
    verify_delivery: Annotated[bool, Field(_VERIFY_DELIVERY)] = False


class UpdateParams(ShareParams):
    verify_delivery: Annotated[bool, Field(_VERIFY_DELIVERY)] = False


class CancelParams(Params):
    nonce: Annotated[str, Field("Nonce of the operation, from its status.")] = ""


class RekeyRoutes(RouteGroup):
    rekey: Rekey
    rekey_recovery: Rekey
    is_sealed: Callable[[], bool]

    def _rekey_operation(self, req: CoreRequest) -> Rekey:
        """Return the rekey operation for unseal keys or recovery keys, depending on the path. Raises Sealed if the
        server is sealed.
        """
        if self.is_sealed():
            raise Sealed
        return self.rekey_recovery if "recovery" in req.path else self.rekey

    @read("rekey/init", "rekey-recovery-key/init", **_SHARE_AUTH_OPTIONS)
    @read("rotate/root/init", "rotate/recovery/init", not_in_vault=True)
    async def read_rekey(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the progress of a rekey operation."""
        return _status_response(req, await self._rekey_operation(req).status())

    @update("rekey/init", "rekey-recovery-key/init", **_SHARE_AUTH_OPTIONS, writes=False)
    @update("rotate/root/init", "rotate/recovery/init", writes=False, not_in_vault=True)
    async def start_rekey(self, req: CoreRequest, p: RekeyParams) -> Response:
        """Start a rekey operation."""
        return _status_response(
            req, await self._rekey_operation(req).init(**supplied_params(p), by_token=_is_rotate_path(req))
        )

    @delete("rekey/init", "rekey-recovery-key/init", **_SHARE_AUTH_OPTIONS, writes=False)
    @delete("rotate/root/init", "rotate/recovery/init", writes=False, not_in_vault=True)
    async def cancel_rekey(self, req: CoreRequest, p: CancelParams) -> None:
        """Cancel a rekey operation.

        A request without a token needs the nonce in the first ten minutes.
        """
        rekey = self._rekey_operation(req)
        if _is_rotate_path(req):
            rekey.cancel()
            return
        rekey.check_supported()
        rekey.cancel_with_nonce(p.nonce, needs_nonce=req.token is None)

    @update("rekey/update", "rekey-recovery-key/update", **_SHARE_AUTH_OPTIONS, writes=False)
    @update("rotate/root/update", "rotate/recovery/update", writes=False, not_in_vault=True)
    async def update_rekey(self, req: CoreRequest, p: UpdateParams) -> Response:
        """Submit one current key share. Once the threshold is reached, the response contains the new shares."""
        status = await self._rekey_operation(req).update(_key_share(req, p), p.nonce, verify_delivery=p.verify_delivery)
        return _status_response(req, status)

    @read("rekey/verify", "rekey-recovery-key/verify", **_SHARE_AUTH_OPTIONS)
    @read("rotate/root/verify", "rotate/recovery/verify", not_in_vault=True)
    async def read_verification(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the progress of verifying new shares."""
        return Response(data=await self._rekey_operation(req).verify_status(), bare=not _is_rotate_path(req))

    @update("rekey/verify", "rekey-recovery-key/verify", **_SHARE_AUTH_OPTIONS, writes=False)
    @update("rotate/root/verify", "rotate/recovery/verify", writes=False, not_in_vault=True)
    async def verify_rekey(self, req: CoreRequest, p: ShareParams) -> Response:
        """Submit one new key share for verification. Once the threshold is reached, the new shares become active."""
        return Response(
            data=await self._rekey_operation(req).verify(_key_share(req, p), p.nonce), bare=not _is_rotate_path(req)
        )

    @delete("rekey/verify", "rekey-recovery-key/verify", **_SHARE_AUTH_OPTIONS, writes=False)
    @delete("rotate/root/verify", "rotate/recovery/verify", writes=False, not_in_vault=True)
    async def restart_verification(self, req: CoreRequest, p: NoParams) -> Response:
        """Restart the verification of new shares."""
        return Response(data=await self._rekey_operation(req).cancel_verify(), bare=not _is_rotate_path(req))

    @read("rekey/backup", "rekey/recovery-key-backup")
    @read("rotate/root/backup", "rotate/recovery/backup", not_in_vault=True)
    async def read_backup(self, req: CoreRequest, p: NoParams) -> Response:
        """Return the backup of the encrypted shares."""
        return Response(data=await self._rekey_operation(req).backup(), flat=True)

    @delete("rekey/backup", "rekey/recovery-key-backup", writes=False)
    @delete("rotate/root/backup", "rotate/recovery/backup", writes=False, not_in_vault=True)
    async def delete_backup(self, req: CoreRequest, p: NoParams) -> None:
        """Delete the backup of the encrypted shares."""
        await self._rekey_operation(req).delete_backup()


def _is_rotate_path(req: CoreRequest) -> bool:
    """Return whether the request uses a ``sys/rotate/`` path. These require a token, and have the usual response
    envelope.
    """
    return req.path.startswith("rotate/")


def _status_response(req: CoreRequest, status: Mapping[str, Any]) -> Response:
    """Build a rekey status response in the format that the request's path uses."""
    return Response(data=rotate_status(status)) if _is_rotate_path(req) else Response(data=status, bare=True)


def _key_share(req: CoreRequest, p: ShareParams) -> str:
    """Return the submitted key share. Raises InvalidRequest if it is missing on a ``sys/rotate/`` path."""
    if _is_rotate_path(req) and not p.key:
        raise InvalidRequest("missing required field 'key'")
    return p.key

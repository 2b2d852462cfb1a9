"""Replaces keys and their shares: ``sys/rekey/*`` and ``sys/rekey-recovery-key/*``.

OpenBao's ``sys/rotate/root/*`` and ``sys/rotate/recovery/*`` differ only in their response format (``rotate_status``).
"""

import hashlib
import hmac
import logging
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import field
from typing import Any, Final, Literal
from uuid import uuid4

import orjson

from ...common.errors import InvalidRequest, OutcomeUnknown
from ...common.records import record_class
from ...storage.encryption.keyring import KEY_SIZE
from ...storage.encryption.pgp import PgpKey, check_cost
from ...storage.encryption.verified_commit import commit_and_verify
from .root_key import LEAK_ADVICE, RECOVERY_KEY, SEAL_CONFIG
from .shares import (
    ShareCollector,
    ShareConfig,
    check_nonce,
    decode_share,
    encrypt_shares,
    format_shares,
    split_key,
    validate_share_config,
)
from .unseal import SealCore

_log = logging.getLogger(__name__)

BACKUP_KEYS: Final = {"barrier": "core/rekey-backup", "recovery": "core/recovery-rekey-backup"}
"""Where backups of new shares are stored, encrypted with the PGP keys of their recipients."""
_KEEP_BOTH_WARNING = (
    "It is not known whether the new shares are valid. Keep the old ones too, until you have unsealed the server with"
    " either of them."
)
_WRONG_SHARES_MESSAGE = "rekey verification failed; incorrect key shares supplied"
_NONCE_REQUIRED_SECONDS = 600.0
"""After this time, an operation can be cancelled without its nonce, so that an abandoned one does not block others."""


@record_class(slots=True)
class _Operation:
    nonce: str
    started_at: float
    config: ShareConfig
    pgp_keys: list[PgpKey]
    backup: bool
    verify: bool
    collector: ShareCollector = field(default_factory=ShareCollector)
    secret: bytes = field(default=b"", repr=False)
    """The new key, from the creation of its shares until they are verified."""
    verify_nonce: str = ""
    activate: Callable[[bytes], Awaitable[list[str]]] | None = None
    share_hashes: frozenset[bytes] = field(default=frozenset(), repr=False)
    delivered_shares: Mapping[bytes, bytes] = field(default_factory=dict, repr=False)
    """The new shares, by the form in which ``update`` has returned them, if only their delivery is to be verified."""
    pending_entries: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    """The backup of those shares, which must not replace that of the valid ones before they are activated."""

    @property
    def fingerprints(self) -> list[str] | None:
        return [key.fingerprint for key in self.pgp_keys] or None


class Rekey:
    """The rekey workflow. At most one operation runs at a time. It is kept in memory, and sealing cancels it.

    The kind ``barrier`` replaces the shares of a ``shamir`` seal. Other seals have no unseal shares, so there the
    recovery shares authorize a new root key. The kind ``recovery`` replaces the recovery shares, authorized by the
    current ones.
    """

    def __init__(self, core: SealCore, kind: Literal["barrier", "recovery"]) -> None:
        self._core = core
        self._kind = kind
        self._backup_key = BACKUP_KEYS[kind]
        self._operation: _Operation | None = None
        core.call_on_seal(self.cancel)

    async def status(self) -> dict[str, Any]:
        """Handle ``GET .../init``. ``required`` is the number of shares that authorize the operation. ``t`` and ``n``
        are the threshold and the number of the new shares."""
        self.check_supported()
        operation = self._operation or _Operation("", 0.0, ShareConfig(0, 0), [], backup=False, verify=False)
        response = {
            "nonce": operation.nonce,
            "started": self._operation is not None,
            "t": operation.config.threshold,
            "n": operation.config.shares,
            "progress": 0 if operation.secret else operation.collector.progress,
            "required": (await self._core.required_config()).threshold,
            "pgp_fingerprints": operation.fingerprints,
            "backup": operation.backup,
            "verification_required": operation.verify,
        }
        if operation.verify_nonce:
            response["verification_nonce"] = operation.verify_nonce
        return response

    async def init(
        self,
        *,
        secret_shares: int = 0,
        secret_threshold: int = 0,
        pgp_keys: Sequence[str] = (),
        backup: bool = False,
        require_verification: bool = False,
        verify_delivery: bool = False,
        by_token: bool = False,
    ) -> dict[str, Any]:
        """Handle ``PUT .../init``: start an operation, and return its status.

        ``by_token`` is whether the request was authorized by a token's policies. If there are no recovery shares yet,
        that is sufficient, and the response contains the first shares. ``verify_delivery`` is as in ``update``.
        """
        self.check_supported()
        if backup and not pgp_keys:
            raise InvalidRequest("cannot request a backup of the new keys without providing PGP keys for encryption")
        config = ShareConfig(secret_shares, secret_threshold)
        if self._without_shares:
            if pgp_keys or require_verification:
                raise InvalidRequest(
                    f"pgp_keys and require_verification cannot be used: seal type {self._core.mechanism.type} manages "
                    "its own key, so there are no shares to encrypt or verify"
                )
            config = ShareConfig(1, 1)
        if pgp_keys and len(pgp_keys) != secret_shares:
            raise InvalidRequest("incorrect number of PGP keys for rekey")
        await check_cost(pgp_keys)
        keys = validate_share_config(config, pgp_keys, "rekey seal")
        if self._operation is not None:
            raise InvalidRequest("rekey already in progress")
        self._operation = operation = _Operation(
            str(uuid4()), self._core.clock.monotonic(), config, keys, backup, require_verification
        )
        if by_token and self._kind == "recovery" and not (await self._core.required_config()).shares:
            async with self._core.unsealed():
                try:
                    return await self._issue_shares(operation, verify_delivery=verify_delivery)
                except BaseException:
                    self.cancel()  # there are no shares that could complete it
                    raise
        return await self.status()

    async def start_with_shares(
        self, shares: Sequence[str], config: ShareConfig, activate: Callable[[bytes], Awaitable[list[str]]]
    ) -> dict[str, Any]:
        """Replace any operation with one that ``shares`` authorize, and return the new shares as ``update`` does.

        Once they are verified, ``activate`` stores the new key with the seal lock held, and returns warnings.
        """
        validate_share_config(config, (), "rekey seal")
        now = self._core.clock.monotonic()
        operation = _Operation(str(uuid4()), now, config, [], backup=False, verify=True, activate=activate)
        for share in shares:
            operation.collector.add_new(decode_share(share), "generation")
        async with self._core.unsealed():
            await self._core.authorize(operation.collector.combine("invalid key shares"), "wrong key shares")
            self._operation = operation
            return await self._issue_shares(operation)

    @property
    def is_lockdown(self) -> bool:
        """Whether the operation in progress is from ``start_with_shares``."""
        return self._operation is not None and self._operation.activate is not None

    def cancel(self) -> None:
        self._operation = None

    def cancel_with_nonce(self, nonce: str, *, needs_nonce: bool) -> None:
        """Handle ``DELETE .../init``: cancel the operation. Raises InvalidRequest if the nonce is wrong or is
        required.
        """
        operation = self._operation
        if operation is None:
            return
        if nonce:
            check_nonce(nonce, operation.nonce, "this rekey operation")
        elif needs_nonce and self._core.clock.monotonic() < operation.started_at + _NONCE_REQUIRED_SECONDS:
            raise InvalidRequest(
                "to cancel a rekey operation without a token, pass its nonce (-nonce=...), which is "
                "shown in the rekey status"
            )
        self.cancel()

    async def update(self, key: str = "", nonce: str = "", *, verify_delivery: bool = False) -> dict[str, Any]:
        """Handle ``PUT .../update``: add a share of the current key.

        Returns the status, or the new shares after the last required one. The new shares are valid immediately, or with
        ``require_verification`` after enough of them were passed to ``verify``.

        With ``verify_delivery``, the client that submits the last share requests that verification for itself, so
        that a lost response changes nothing. It may pass the new shares to ``verify`` without decrypting them.
        """
        share = decode_share(key)
        async with self._core.unsealed():
            operation = self._require_operation(f"no {self._kind} rekey in progress")
            check_nonce(nonce, operation.nonce, "this rekey operation")
            if operation.secret:
                raise InvalidRequest(
                    "rekey operation already finished; verification must be performed; "
                    f'nonce for the verification operation is "{operation.verify_nonce}"'
                )
            operation.collector.add_new(share, "generation")
            if operation.collector.progress < (await self._core.required_config()).threshold:
                return await self.status()
            failure_message = (
                "failed to read root key" if self._core.uses_shamir else "recovery key verification failed"
            )
            await self._core.authorize(operation.collector.combine("failed to compute root key"), failure_message)
            return await self._issue_shares(operation, verify_delivery=verify_delivery)

    async def verify_status(self) -> dict[str, Any]:
        """Handle ``GET .../verify``."""
        return _verify_status(self._require_operation())

    async def verify(self, key: str = "", nonce: str = "") -> dict[str, Any]:
        """Handle ``PUT .../verify``: add one of the new shares. The last required one activates the new key."""
        share = decode_share(key)
        async with self._core.unsealed():
            operation = self._require_operation("no rekey in progress")
            if not operation.secret:
                raise InvalidRequest("no rekey in progress")
            check_nonce(nonce, operation.verify_nonce, "this verify operation")
            share = operation.delivered_shares.get(share, share)
            # This may need no token, and a wrong share in the collector would restart the verification of a lockdown.
            if self.is_lockdown and hashlib.sha256(share).digest() not in operation.share_hashes:
                raise InvalidRequest(_WRONG_SHARES_MESSAGE)
            operation.collector.add_new(share, "verify")
            if operation.collector.progress < operation.config.threshold:
                return _verify_status(operation)
            try:
                combined = operation.collector.combine("failed to compute key for verification")
                if not hmac.compare_digest(combined, operation.secret):
                    raise InvalidRequest(_WRONG_SHARES_MESSAGE)
            except InvalidRequest:
                self._restart_verification(operation)
                raise
            activation = await self._activate_key(operation, operation.pending_entries)
            return {"nonce": operation.verify_nonce, "complete": True} | activation

    async def cancel_verify(self) -> dict[str, Any]:
        """Handle ``DELETE .../verify``: discard the shares passed to ``verify``. They can be passed again."""
        operation = self._require_operation()
        if operation.secret:
            self._restart_verification(operation)
        return _verify_status(operation)

    async def backup(self) -> dict[str, Any]:
        """Handle ``GET .../backup``: return the encrypted shares of the last operation with a backup, by the
        fingerprint of their PGP key."""
        stored = await self._core.physical.get(self._backup_key)
        if stored is None:
            raise InvalidRequest("no backed-up keys found")
        response: dict[str, Any] = orjson.loads(self._core.barrier.decrypt(self._backup_key, stored))
        return response

    async def delete_backup(self) -> None:
        """Handle ``DELETE .../backup``."""
        await self._core.physical.commit({self._backup_key: None})

    @property
    def _without_shares(self) -> bool:
        """Whether this rekey produces no shares, which is the case for the barrier key under auto-unseal."""
        return self._kind == "barrier" and not self._core.uses_shamir

    def check_supported(self) -> None:
        """Raise InvalidRequest for a recovery rekey with a Shamir seal, which has no recovery shares."""
        if self._kind == "recovery" and self._core.uses_shamir:
            raise InvalidRequest("recovery rekeying not supported")

    def _require_operation(self, message: str = "no rekey configuration found") -> _Operation:
        """Return the operation in progress. Raises InvalidRequest with ``message`` if there is none."""
        self.check_supported()
        if self._operation is None:
            raise InvalidRequest(message)
        return self._operation

    def _restart_verification(self, operation: _Operation) -> None:
        """Discard the shares that were submitted for verification, and generate a new verification nonce."""
        operation.collector.clear()
        operation.verify_nonce = str(uuid4())

    async def _issue_shares(self, operation: _Operation, *, verify_delivery: bool = False) -> dict[str, Any]:
        """Generate the new key and return its shares. Activate the key now, unless verification is required."""
        secret = os.urandom(KEY_SIZE)
        plain_shares = [] if self._without_shares else split_key(secret, operation.config)
        shares = encrypt_shares(plain_shares, operation.pgp_keys)
        entries = {self._backup_key: _serialize_backup(operation, shares)} if operation.backup else {}
        if verify_delivery and shares and not operation.verify:
            operation.verify = True
            operation.delivered_shares = dict(zip(shares, plain_shares, strict=True))
            operation.pending_entries, entries = entries, {}
        response = {
            "nonce": operation.nonce,
            "complete": True,
            **format_shares(shares),
            "pgp_fingerprints": operation.fingerprints,
            "backup": operation.backup,
            "verification_required": operation.verify,
        }
        operation.secret, operation.share_hashes = secret, frozenset(hashlib.sha256(each).digest() for each in shares)
        try:
            if not operation.verify:
                try:
                    response |= await self._activate_key(operation, entries)
                except OutcomeUnknown as unknown:
                    if not shares:
                        raise
                    self.cancel()
                    response["warnings"] = [f"{unknown.cause}. {_KEEP_BOTH_WARNING}"]
                return response
            if entries:
                await self._core.physical.commit(self._encrypt_entries(entries))
        except BaseException:
            operation.secret = b""
            raise
        operation.verify_nonce = str(uuid4())
        return response | {"verification_nonce": operation.verify_nonce}

    async def _activate_key(self, operation: _Operation, entries: Mapping[str, bytes]) -> dict[str, Any]:
        """Store the new key with ``entries``, finish the operation, and return any fields to add to the response."""
        core, warnings = self._core, []
        if operation.activate is not None:
            warnings = await operation.activate(operation.secret)
        elif self._without_shares:
            await core.root_key.replace()
        elif self._kind == "barrier":
            await core.root_key.replace_seal_key(operation.secret, operation.config, entries)
        else:
            if core.root_key.on_unseal_key is not None:
                await core.root_key.on_unseal_key(operation.secret)
            batch = {
                RECOVERY_KEY: await core.root_key.wrap_recovery_key(operation.secret),
                SEAL_CONFIG: core.root_key.dump_config(operation.config),
                **self._encrypt_entries(entries),
            }
            await commit_and_verify(core.physical, batch, RECOVERY_KEY)
        if operation.activate is None:
            _log.info("the %s rekey is complete. %s", self._kind, LEAK_ADVICE)
        if self._operation is operation:  # a new operation may have started meanwhile
            self._operation = None
        return {"warnings": warnings} if warnings else {}

    def _encrypt_entries(self, entries: Mapping[str, bytes]) -> dict[str, bytes]:
        return {key: self._core.barrier.encrypt(key, value) for key, value in entries.items()}


def rotate_status(status: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a response of ``Rekey.status``, ``init`` or ``update`` to the format of ``sys/rotate/root/*``."""
    response = {"verification_nonce": "", **status}
    if "complete" not in response:
        if not response["started"]:
            return {name: response[name] for name in ("started", "t", "n", "required")}
        if response["pgp_fingerprints"] is None:
            del response["pgp_fingerprints"], response["backup"]
    return response


def _verify_status(operation: _Operation) -> dict[str, Any]:
    """Return the response data that reports the progress of a rekey verification."""
    return {
        "nonce": operation.verify_nonce,
        "started": bool(operation.secret),
        "t": operation.config.threshold,
        "n": operation.config.shares,
        "progress": operation.collector.progress if operation.secret else 0,
    }


def _serialize_backup(operation: _Operation, shares: Sequence[bytes]) -> bytes:
    backup: dict[str, dict[str, list[str]]] = {"keys": {}, "keys_base64": {}}
    for key, share in zip(operation.pgp_keys, shares, strict=True):
        for name, encoded in format_shares([share]).items():
            backup[name].setdefault(key.fingerprint, []).extend(encoded)
    return orjson.dumps({"nonce": operation.nonce, **backup})

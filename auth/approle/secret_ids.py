"""AppRole secret IDs, which machines present together with a role ID.

Only hashes of secret IDs are stored. ``secret/<role uid>/<hash>`` holds the properties of a secret ID, and
``accessor/<uid>/<accessor>`` holds its hash. ``end/<milliseconds, 12 hex digits>.<uid>.<hash>`` is the expiry index,
which is used to remove expired secret IDs.
"""

import hmac
import uuid
from collections.abc import Sequence
from dataclasses import field
from typing import Annotated, Any, override

import orjson

from ...common.clock import is_from_future, rfc3339
from ...common.errors import DamagedEntry, InvalidRequest, MultipleErrors, NotFound, existing
from ...common.formats.cidr import check_cidrs, within
from ...common.records import record_class
from ...framework import Field, Request, Response, View, delete, list_, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.memo import Memo
from ...framework.recent_cache import SHORT_IDLE_SECONDS
from ...framework.repair import RepairRules
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, to_stored
from ...framework.toolkit.intact_reads import get_intact
from ...framework.vault_types import cidr_problem
from ...framework.wire import LIMITS, LINE, OBJECT, PAIRS, SECONDS, STRING, Wire
from .roles import Role, RoleName, RolePage, Roles, check_id

_METADATA = Wire("string", STRING.schema, PAIRS.parse, dict)  # documented as a string, but objects are accepted too
_MAX_CIDRS_IN_ERROR = 10
_ZERO_TIME = "0001-01-01T00:00:00Z"


def _metadata_problem(raw: Any) -> str:
    if isinstance(raw, dict | list):
        return "must be JSON text, and not an object"
    values = OBJECT.parse(raw) if str(raw).lstrip().startswith("{") else PAIRS.parse(raw or "")
    return "" if all(value and isinstance(value, str) for value in values.values()) else "must have non-empty strings"


class NewSecretId(RoleName):
    metadata: Annotated[
        dict[str, str],
        Field(
            "Metadata for the issued tokens, as a JSON-encoded object of string values.",
            _METADATA,
            vault_check=_metadata_problem,
        ),
    ] = field(default_factory=dict)
    cidr_list: Annotated[
        list[str], Field("CIDR blocks from which the secret ID can be used.", LIMITS, vault_check=cidr_problem)
    ] = field(default_factory=list)
    token_bound_cidrs: Annotated[
        list[str],
        Field(
            "CIDR blocks from which the issued tokens can be used. Defaults to all that the role allows.",
            LIMITS,
            vault_check=cidr_problem,
        ),
    ] = field(default_factory=list)
    num_uses: Annotated[int, Field("Number of times the secret ID can be used. 0 means unlimited.")] = 0
    ttl: Annotated[int, Field("TTL of the secret ID. 0 means no limit.", SECONDS)] = 0


class CustomSecretId(NewSecretId):
    secret_id: Annotated[str, Field("Custom secret ID.", LINE, sensitive=True)] = ""


class SecretIdParams(RoleName):
    secret_id: Annotated[str, Field("The secret ID.", sensitive=True)] = ""


class AccessorParams(RoleName):
    secret_id_accessor: Annotated[str, Field("Accessor of the secret ID.")] = ""


@record_class(frozen=True, slots=True)
class SecretId:
    """The stored properties of a secret ID. Timestamps are Unix times; ``ends`` is the expiry, or 0 for none."""

    accessor: str
    created: float
    updated: float
    ends: float = 0.0
    ttl: int = 0
    num_uses: int = 0  # remaining uses; 0: no limit
    metadata: dict[str, str] = field(default_factory=dict)
    cidr_list: tuple[str, ...] = ()
    token_bound_cidrs: tuple[str, ...] = ()

    def wire(self) -> dict[str, Any]:
        """Return the properties as the API reports them."""
        return {
            "cidr_list": self.cidr_list,
            "creation_time": rfc3339(self.created),
            "expiration_time": rfc3339(self.ends) if self.ends else _ZERO_TIME,
            "last_updated_time": rfc3339(self.updated),
            "metadata": self.metadata,
            "secret_id_accessor": self.accessor,
            "secret_id_num_uses": self.num_uses,
            "secret_id_ttl": self.ttl,
            "token_bound_cidrs": self.token_bound_cidrs,
        }


def _decode(key: str, raw: bytes) -> SecretId:
    """Decode the stored JSON entry of a secret ID. The cache key, ``key``, is not used."""
    stored = orjson.loads(raw)
    for name in ("cidr_list", "token_bound_cidrs"):
        stored[name] = tuple(stored[name])
    return from_stored(SecretId, stored)


async def _search_accessor(storage: ReadView, uid: str, accessor: str) -> str:
    """Return the hash of the secret ID whose accessor's entry is damaged, or an empty string."""
    yielder = CooperativeYield()
    for hashed in await storage.list(f"secret/{uid}/"):
        raw = await get_intact(storage, f"secret/{uid}/{hashed}")
        if raw and _decode(hashed, raw).accessor == accessor:
            return hashed
        await yielder.maybe_yield()
    return ""


class _AccessorRepairRules(RepairRules):
    @override
    async def reconcile(self, storage: ReadView, key: str, older: bytes | None, now: float) -> bytes | None:
        """Rebuild a discarded accessor, without which its secret ID would work but not be listed."""
        if older is not None or not key.startswith("accessor/"):
            return None
        uid, _, accessor = key.removeprefix("accessor/").partition("/")
        return (await _search_accessor(storage, uid, accessor)).encode() or None


class SecretIds(Roles):
    """Secret ID endpoints, lookup and deletion."""

    repair_rules = _AccessorRepairRules()

    _secret_id_cache = Memo(_decode, idle_seconds=SHORT_IDLE_SECONDS)

    @list_("role/{role_name}/secret-id")
    async def list_secret_ids(self, req: Request, p: RolePage) -> dict[str, Any]:
        """List the accessors of a role's secret IDs."""
        role = await self.get_role(req.storage, p.role_name)
        if role is None:
            raise NotFound(f'role "{p.role_name}" does not exist')
        return {"keys": existing(await req.storage.list(f"accessor/{role.uid}/", p.after, max(p.limit, 0)))}

    @update("role/{role_name}/secret-id")
    async def make_secret_id(self, req: Request, p: NewSecretId) -> Response:
        """Generate a secret ID for a role."""
        return await self._register_secret_id(req, p, str(uuid.uuid4()))

    @update("role/{role_name}/custom-secret-id")
    async def write_secret_id(self, req: Request, p: CustomSecretId) -> Response:
        """Assign a custom secret ID to a role."""
        if not p.secret_id:
            raise InvalidRequest("missing secret_id")
        check_id(p.secret_id, "secret_id")
        return await self._register_secret_id(req, p, p.secret_id)

    async def _register_secret_id(self, req: Request, p: NewSecretId, secret_id: str) -> Response:
        """Register ``secret_id`` for a role, after checking the requested uses, TTL and CIDRs against the role's
        limits.
        """
        role, now = await self.get_role(req.storage, p.role_name), self.clock.time()
        if role is None:
            raise NotFound(f'role "{p.role_name}" does not exist')
        if not role.bind_secret_id:
            raise InvalidRequest("bind_secret_id is not set on the role")
        if p.num_uses < 0:
            raise InvalidRequest("num_uses cannot be negative")
        uses, ttl = role.secret_id_num_uses, role.secret_id_ttl
        if "num_uses" in p.given:
            if uses and not 0 < p.num_uses <= uses:
                raise InvalidRequest("num_uses cannot be higher than the role's secret_id_num_uses")
            uses = p.num_uses
        if "ttl" in p.given:
            if ttl and not 0 < p.ttl <= ttl:
                raise InvalidRequest("ttl cannot be longer than the role's secret_id_ttl")
            ttl = p.ttl
        if self.context.system is not None:
            ttl = min(ttl, self.context.system.max_ttl())
        _check_cidr_subset(role.secret_id_bound_cidrs or (), check_cidrs(p.cidr_list))
        _check_cidr_subset(role.settings.token_bound_cidrs, check_cidrs(p.token_bound_cidrs))
        entry = SecretId(
            str(uuid.uuid4()), now, now, now + ttl if ttl else 0.0, ttl, uses, p.metadata,
            tuple(p.cidr_list), tuple(p.token_bound_cidrs),
        )  # fmt: skip
        hashed = self._hash_secret_id(role, secret_id)
        if await req.storage.get(f"secret/{role.uid}/{hashed}") is not None:
            raise MultipleErrors("failed to store secret_id: SecretID is already registered")
        for key, value in secret_id_entries(role, hashed, entry).items():
            req.storage.put(key, value, new=True)
        data = {"secret_id": secret_id, "secret_id_accessor": entry.accessor, "secret_id_num_uses": uses,
                "secret_id_ttl": ttl}  # fmt: skip
        return Response(data=data, accessor=entry.accessor)

    @update("role/{role_name}/secret-id/lookup", writes=False)
    async def look_up_secret_id(self, req: Request, p: SecretIdParams) -> dict[str, Any] | None:
        """Read the properties of a secret ID."""
        if not p.secret_id:
            raise InvalidRequest("missing secret_id")
        role = await self._require_role(req, p)
        entry = await self.get_secret_id(
            req.storage, role, await self.resolve_secret_id_hash(req.storage, role, p.secret_id)
        )
        return entry.wire() if entry else None

    @update("role/{role_name}/secret-id/destroy", revokes=True)
    @delete("role/{role_name}/secret-id/destroy", revokes=True)
    async def destroy_secret_id(self, req: Request, p: SecretIdParams) -> None:
        """Destroy a secret ID."""
        if not p.secret_id:
            raise InvalidRequest("missing secret_id")
        role = await self._require_role(req, p)
        await self.remove_secret_id(
            req.storage, role.uid, await self.resolve_secret_id_hash(req.storage, role, p.secret_id)
        )

    @update("role/{role_name}/secret-id-accessor/lookup", writes=False)
    async def look_up_accessor(self, req: Request, p: AccessorParams) -> Any:
        """Read the properties of a secret ID by its accessor."""
        role, hashed = await self._resolve_accessor(req, p)
        entry = await self.get_secret_id(req.storage, role, hashed) if hashed else None
        if entry is None:
            return Response(data={"error": _missing_accessor_message(p)}, status=404)
        return entry.wire()

    @update("role/{role_name}/secret-id-accessor/destroy", revokes=True)
    @delete("role/{role_name}/secret-id-accessor/destroy", revokes=True)
    async def destroy_accessor(self, req: Request, p: AccessorParams) -> None:
        """Destroy a secret ID by its accessor."""
        try:
            role, hashed = await self._resolve_accessor(req, p)
        except DamagedEntry:
            role = await self._require_role(req, p)
            hashed = await _search_accessor(req.storage, role.uid, p.secret_id_accessor)
            if not hashed:
                raise
        if not hashed:
            raise NotFound(MultipleErrors(_missing_accessor_message(p)).args[0])
        await self.remove_secret_id(req.storage, role.uid, hashed)
        req.storage.delete(f"accessor/{role.uid}/{p.secret_id_accessor}")  # a damaged secret ID does not name it

    async def _require_role(self, req: Request, p: RoleName) -> Role:
        """Return the role named in the request. Raises NotFound if it does not exist."""
        role = await self.get_role(req.storage, p.role_name)
        if role is None:
            raise NotFound(MultipleErrors(f'role "{p.role_name}" does not exist').args[0])
        return role

    async def _resolve_accessor(self, req: Request, p: AccessorParams) -> tuple[Role, str]:
        """Return the role and the secret ID hash for an accessor. The hash is empty if the accessor does not exist."""
        if not p.secret_id_accessor:
            raise InvalidRequest("missing secret_id_accessor")
        role = await self._require_role(req, p)
        raw = await req.storage.get(f"accessor/{role.uid}/{p.secret_id_accessor}")
        return role, (raw or b"").decode()

    async def resolve_secret_id_hash(self, storage: ReadView, role: Role, secret_id: str) -> str:
        """Return the storage hash of a secret ID sent by a client.

        If there is no exact match, surrounding whitespace is ignored, because an ID read from a file may end in a
        newline.
        """
        hashed = self._hash_secret_id(role, secret_id)
        if secret_id != secret_id.strip() and await storage.get(f"secret/{role.uid}/{hashed}") is None:
            return self._hash_secret_id(role, secret_id.strip())
        return hashed

    def _hash_secret_id(self, role: Role, secret_id: str) -> str:
        """Hash a secret ID with the role's HMAC key if the role was migrated, and otherwise with the mount's salt."""
        return keyed_hash(role.hmac_key, secret_id) if role.hmac_key else self.hash(secret_id)

    async def get_secret_id(self, storage: ReadView, role: Role, hashed: str) -> SecretId | None:
        """Return the secret ID with this hash, or None if it does not exist or has expired."""
        raw = await storage.get(f"secret/{role.uid}/{hashed}")
        if raw is None:
            return None
        entry = self._secret_id_cache(hashed, raw)
        has_expired = entry.ends <= self.clock.time() or is_from_future(entry.created, self.clock.latest())
        return None if entry.ends and has_expired else entry

    async def remove_secret_id(self, storage: View, uid: str, hashed: str) -> None:
        """Delete a secret ID of the role with this uid, including its accessor and its expiry index entry."""
        key = f"secret/{uid}/{hashed}"
        try:
            raw = await storage.get(key)
        except DamagedEntry:  # Its index entries are unknown, but they grant nothing.
            storage.delete(key)
            return
        if raw is None:
            return
        entry = self._secret_id_cache(hashed, raw)
        storage.delete(key)
        storage.delete(f"accessor/{uid}/{entry.accessor}")
        if entry.ends:
            storage.delete(_expiry_key(uid, hashed, entry.ends))


def secret_id_entries(role: Role, hashed: str, secret_id: SecretId) -> dict[str, bytes]:
    """Return the storage entries for a secret ID by key: its properties, its accessor and its expiry index entry."""
    records = {
        f"secret/{role.uid}/{hashed}": to_stored(secret_id),
        f"accessor/{role.uid}/{secret_id.accessor}": hashed.encode(),
    }
    return records | ({_expiry_key(role.uid, hashed, secret_id.ends): b""} if secret_id.ends else {})


def _expiry_key(uid: str, hashed: str, expires_at: float) -> str:
    return f"end/{int(expires_at * 1000):012x}.{uid}.{hashed}"


def keyed_hash(hmac_key: str, text: str) -> str:
    """Hash a secret ID or role name as Vault and OpenBao do: HMAC-SHA-256 in hex."""
    return hmac.digest(hmac_key.encode(), text.encode("utf-8", "surrogatepass"), "sha256").hex()


def _missing_accessor_message(p: AccessorParams) -> str:
    return f'failed to find accessor entry for secret_id_accessor: "{p.secret_id_accessor[:64]}"'


def _check_cidr_subset(allowed: tuple[str, ...], cidrs: tuple[str, ...]) -> None:
    """Raise InvalidRequest unless the ``cidrs`` of a secret ID lie within the role's ``allowed`` blocks.

    If ``allowed`` is empty, all addresses are allowed.
    """
    if allowed and len(within(cidrs, allowed)) < len(cidrs):
        raise MultipleErrors(
            "failed to verify subset relationship between CIDR blocks on the role "
            f"{list(allowed[:_MAX_CIDRS_IN_ERROR])} and CIDR blocks on the secret ID "
            f"{list(cidrs[:_MAX_CIDRS_IN_ERROR])}"
        )


def intersect_cidrs(first: Sequence[str], second: Sequence[str]) -> list[str]:
    """Return the CIDR blocks that cover the addresses allowed by both lists."""
    return list(dict.fromkeys([*within(first, second), *within(second, first)]))

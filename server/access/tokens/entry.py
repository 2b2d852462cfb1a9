"""The stored entry of a token, and the id of its lease."""

import base64
import hashlib
import os
import string
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import orjson

from ....common.formats.cidr import address_in
from ....framework.messages import NOTHING

ACCOUNT = "account?"
"""Key in ``TokenEntry.extensions``: the user or role of a batch token's login, since it has no ``internal``."""
ANCESTOR_POLICIES = "ancestor_policies?"
"""Key in ``TokenEntry.extensions``: see ``TokenEntry.ancestor_policies``."""
ALIAS_METADATA = "aliases?"
"""Key in ``TokenEntry.extensions``: see ``TokenEntry.alias_metadata``. None stands for the token's own ``meta``."""
BROWSER = "browser?"
"""Key in ``TokenEntry.extensions``: see ``TokenEntry.browser``."""
CREATOR = "creator?"
"""Key in ``TokenEntry.extensions``: see ``TokenEntry.creators``."""
CUTOFFS = "cutoffs?"
"""Key in ``TokenEntry.extensions``: the pending cutoffs of ``DisabledMounts`` that precede the token."""
GENERATION = "generation?"
"""Key in ``TokenEntry.extensions``: the generation of the token's entity when it was issued. See ``generations``."""
IN_DOUBT = "in_doubt?"
"""Key in ``TokenEntry.extensions``: the clock's ``set_back_from`` when the token was issued or renewed in doubt."""
LOGIN = "login?"
"""Key in ``TokenEntry.extensions``: the ``login_key`` of the login that issued a token with an entity."""
MFA = "mfa?"
"""Key in ``TokenEntry.extensions``: true if the login has proved a second factor, or was made with a passkey."""
MOUNT = "mount?"
"""Key in ``TokenEntry.extensions``: the accessor of the auth mount that issued a batch token, which outlives a move."""
MOUNT_GENERATION = "mount_generation?"
"""Key in ``TokenEntry.extensions``: see ``mount_generations``. Absent unless the mount was disabled and restored."""
ORIGIN = "origin?"
"""Key in ``TokenEntry.extensions``: see ``TokenEntry.origin``. Absent if the token is its own origin."""
ROOT_POLICY = "root"
WRAPPING_POLICY = "response-wrapping"
ROOT_PATH = "auth/token/root"
"""Path of root tokens that the server creates at initialization and with generate-root."""
UNKNOWN_LOGIN = "unknown"  # in place of a ``login_key``
_LETTERS = (string.ascii_letters + string.digits).encode()
_BASE_62 = bytes(_LETTERS[byte % 62] for byte in range(256))
_BIASED = bytes(range(248, 256))  # 256 values do not map evenly to 62 letters, so the last 8 are dropped
_ID_LENGTH = 24

AliasMetadata = Mapping[str, Mapping[str, str]]
"""The metadata of an entity's aliases, by mount accessor. An alias without metadata is omitted."""


class TokenEntry(NamedTuple):
    """A stored token, without its secret value. Times are in seconds since the epoch, TTLs in seconds; 0 means none.

    This is a NamedTuple because each login creates one, and a frozen dataclass with so many fields is three times
    slower.

    It is serialized as a list, which is shorter than an object. Servers of all versions read these lists, and batch
    tokens contain them, so the fields are fixed. New fields go into ``extensions``, with names that follow the rules of
    ``framework/stored_record.py``.
    """

    accessor: str = ""
    policies: tuple[str, ...] = ()
    path: str = ""
    creation_time: float = 0.0
    parent: str = ""  # hash of the parent; empty for orphans
    display_name: str = ""
    meta: Mapping[str, str] = NOTHING
    num_uses: int = 0  # 0: unlimited; -1: used up, and only valid for the request with the last use
    creation_ttl: int = 0
    explicit_max_ttl: int = 0
    period: int = 0
    renewable: bool = False
    type: str = "service"
    bound_cidrs: tuple[str, ...] = ()
    role: str = ""
    entity_id: str = ""
    expire_time: float = 0.0
    last_renewal: float = 0.0
    namespace: str = ""  # ``Namespace.token_id``; valid there and in descendants, and revoked with it
    internal: Mapping[str, Any] = NOTHING  # data for the auth method that issued the token
    login_role: str = ""  # role of the login; only set if a quota for roles of the auth method needs it
    lease: str = ""  # lease ID of a migrated token; otherwise it is derived from other fields
    extensions: Mapping[str, Any] = NOTHING  # fields that were added later, by their names in the store
    key: str = ""  # hash of the token; empty for a batch token

    @property
    def alias_metadata(self) -> AliasMetadata | None:
        """The metadata that the entity's aliases had at the token's login. None if an earlier release issued it."""
        recorded = self.extensions.get(ALIAS_METADATA)
        return recorded and {accessor: self.meta if meta is None else meta for accessor, meta in recorded.items()}

    @property
    def browser(self) -> str:
        """The browser that was used to log in, such as "Firefox on Android". Empty for other clients."""
        browser: str = self.extensions.get(BROWSER, "")
        return browser

    @property
    def creators(self) -> tuple[tuple[str, str], ...]:
        """The other entities that created this token or an ancestor, each as its ID and ``Namespace.token_id``.

        They contribute no policies, but the token stops working if one of them is disabled or deleted. The pairs are
        stored as one flat list.
        """
        value = self.extensions.get(CREATOR)
        return tuple(zip(value[::2], value[1::2], strict=True)) if value else ()

    @property
    def ancestor_policies(self) -> Mapping[str, Sequence[str]]:
        """The policies of its ancestors, by their entity's ID. One that it lacks still restricts that entity's grants.

        Those of other entities matter too, because a token role or a merge can give a descendant that entity again.
        """
        policies: Mapping[str, Sequence[str]] = self.extensions.get(ANCESTOR_POLICIES) or NOTHING
        return policies

    def may_be_of_role(self, role: str) -> bool:
        """Return whether a login's token may be from the AppRole with this name, if one is given."""
        return not role or self.meta.get("role_name", role).lower() == role

    def may_be_from(self, accessor: str, login: str) -> bool:
        """Return whether a token from the mount ``accessor`` may be from the login with this key, if there is one.

        Releases up to 0.4.0 do not record the login. Only in userpass does their metadata reliably name the alias.
        """
        name = login and accessor.rpartition("_")[0] == "auth_userpass" and self.meta.get("username")
        return not login or self.extensions.get(LOGIN, login_key(accessor, name) if name else login) == login

    @property
    def is_root(self) -> bool:
        return ROOT_POLICY in self.policies

    @property
    def is_wrapping(self) -> bool:
        return self.policies == (WRAPPING_POLICY,)

    @property
    def is_direct_login(self) -> bool:
        """Whether an auth method issued this token to a user who logged in, and the token is stored.

        Only such a token may obtain or change its user's credentials. A token that another token created may have
        been given to an application, and a batch token cannot be listed or revoked individually.
        """
        return self.type == "service" and self.path.startswith("auth/") and not self.path.startswith("auth/token/")

    @property
    def cubbyhole(self) -> str:
        return self.key

    @property
    def client_id(self) -> str:
        return self.entity_id or _client_id(self.policies, self.namespace)

    @property
    def origin(self) -> str:
        """The client that logged in, or the token that a root token created, from which this token descends.

        Unlike ``parent`` and ``creators``, this is also kept by orphans. It matters only for rate limits.
        """
        is_separate = self.path.startswith("auth/token/") and not self.entity_id  # a login can be repeated at will
        origin: str = self.extensions.get(ORIGIN) or (self.key if is_separate else "") or self.client_id
        return origin

    @property
    def granted_ttl(self) -> int:
        """Lifetime in seconds that the token got at its creation or last renewal."""
        return round(self.expire_time - (self.last_renewal or self.creation_time)) if self.expire_time else 0

    def ttl(self, now: float) -> int:
        """Remaining seconds; 0 for a token that does not expire."""
        return max(0, int(self.expire_time - now)) if self.expire_time else 0

    def dump(self) -> bytes:
        """Serialize the entry as a JSON list, without its ``key``."""
        return orjson.dumps(self[:-1] if self.extensions else self[:-2])

    @classmethod
    def load(cls, key: str, raw: bytes) -> TokenEntry:
        """Decode the result of ``dump`` for the token stored under ``key``."""
        values: list[Any] = [tuple(value) if isinstance(value, list) else value for value in orjson.loads(raw)]
        return cls(*values)._replace(key=key)

    def allows_address(self, address: str) -> bool:
        return not self.bound_cidrs or address_in(address, self.bound_cidrs)


@lru_cache(1024)
def _client_id(policies: tuple[str, ...], namespace: str) -> str:
    """Derive the client ID of a token without an entity, as Vault does."""
    text = "\x7f".join(sorted(policies)) + "\x00" + (namespace or "root")
    return base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()


def login_key(accessor: str, alias_name: str) -> str:
    """Identify a *login*: a name on an auth mount, whichever entity it belongs to.

    The key is short, because batch tokens contain it. It ignores case, because a mount's sensitivity can change.
    """
    text = f"{accessor}/{alias_name.lower()}".encode("utf-8", "surrogatepass")
    return base64.urlsafe_b64encode(hashlib.blake2b(text, digest_size=9).digest()).decode()


def lease_id(entry: TokenEntry) -> str:
    """Return the lease ID of a token, or an empty string for batch tokens and server-generated root tokens.

    The creation time precedes the key, so that tokens created together are stored together.
    """
    if entry.path == ROOT_PATH or not entry.key:
        return ""
    return entry.lease or f"{entry.path}/h{int(entry.creation_time * 1000):012x}{entry.key}"


def token_key_of_lease(id_: str, record: bytes) -> str:
    """Return the token key for a token's lease, given its ID and record, or an empty string for a secret's lease."""
    if record.startswith(b"{"):
        return ""
    return record.decode() or id_.rpartition("/")[2][13:]


def random_id(length: int = _ID_LENGTH) -> str:
    """``length`` random base-62 characters (24 have 142 bits of entropy)."""
    text = b""
    while len(text) < length:  # twice the required bytes, since one in 32 is dropped
        text += os.urandom(2 * length).translate(_BASE_62, _BIASED)
    return text[:length].decode()

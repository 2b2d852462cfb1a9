"""The layout of the store. All entries are behind the barrier, but the keys themselves are not encrypted.

core/...                                  seal and keyring, outside of all namespaces
core/audit/device/<path>                  audit devices with their salts
core/ambiguous-policies/<id>/<name>       policies that should be written again, see server/access/policy/upgrade.py
core/anomalies/<number>                   what is usual for clients, to find unusual requests
core/audit/headers                        request headers that audit devices record
core/clients/seen/<id>                    the months in which a client was active, see audit/client_counts/ledger.py
core/clients/months/<month>               how many clients there were
core/clock                                the last known time, see server/clock/timekeeper.py
core/entity-index                         namespaces whose tokens are all indexed, see tokens/entity_index.py
core/instance/{self,origin}               tell a restored copy from its original, see snapshots/hold.py
core/namespaces/<id>                      all namespaces except the root namespace
core/no-namespaces                        exists as long as no namespace has ever been created
core/applied/<hash>                       since when a watched folder lacks objects, see apply/pending_deletions.py
core/webhooks/config/<namespace>/<name>   webhooks, by the id of their namespace
core/webhooks/events/<id>/...             events that a webhook still has to post
core/deletions/<id>                       data of removed mounts and namespaces that is still being deleted
namespaces/<id>/core/mounts/<uuid>        mount table, with one entry per mount
namespaces/<id>/core/auth/<uuid>          auth mount table
namespaces/<id>/core/mounts-changed       unused; stores of earlier releases have it
namespaces/<id>/logical/<uuid>/...        data of a secrets engine
namespaces/<id>/auth/<uuid>/...           data of an auth method
namespaces/<id>/identity/...              entities and groups, see server/identity/store/store.py
namespaces/<id>/sys/policy/<name>         ACL policies
namespaces/<id>/sys/disabled-ca...        revocations of disabled PKI mounts, see certificate_revocations.py
namespaces/<id>/sys/password/<name>       password policies
namespaces/<id>/sys/applied/<hash>        hashes of hidden values, see server/apply/routes.py; the key is in applied-key
namespaces/<id>/adopted/<uuid>/           data of an old server for a later version, see adoption/new_mount.py
namespaces/<id>/sys/token/...             tokens: id/, parent/, entity/, generation/, anchor/, visited/, accessor/,
                                          batch-keys; in the root namespace also ending/, disabled/, batch-generation
namespaces/<id>/sys/cubbyhole/<token>/    cubbyholes of tokens
namespaces/<id>/sys/expire/<time>...      expiry index
namespaces/<id>/sys/lease/...             leases: id/, token/, entity/, irrevocable/, revoked-token/
"""

import hashlib
import re
import zlib
from collections.abc import Iterable, Mapping
from dataclasses import field

from ...common.records import record_class
from ...framework.storage import ReadView
from ...framework.stored_record import StoredRecord

ROOT_NAMESPACE_ID = "root"
AMBIGUOUS_POLICIES = "core/ambiguous-policies/"
TOKEN_SALT_KEY = f"namespaces/{ROOT_NAMESPACE_ID}/sys/token/salt"
CLUSTER_KEY = "core/cluster"
ENTITY_INDEX_KEY = "core/entity-index"
LISTENER_CERTIFICATES = f"namespaces/{ROOT_NAMESPACE_ID}/sys/certificate/"
NAMESPACES = "core/namespaces/"
MACHINE_CERTIFICATES = "identity/machine-certificates/"  # below the prefix of each namespace
MACHINE_REPORTS = "identity/machine-report/"  # below the prefix of each namespace
NO_NAMESPACES = "core/no-namespaces"
"""Stores from before this entry do not have it, so for them it is unknown whether there were namespaces."""
REPAIR_LOCK = "repair"
"""The ``unlock_key`` of a namespace that a repair has locked. No key has this hash."""
# An overlooked mount or namespace can be created again, without its restrictions such as a maximum TTL or a lock.
_RESTRICTING_KEY = re.compile(
    r"core/(audit/device|namespaces|quotas)/"
    r"|namespaces/[^/]+/(core/(auth|mounts)/|identity/|sys/(policy|token/generation)/)"
)
_ENGINE_KEY = re.compile(r"namespaces/[^/]+/(auth|logical)/[^/]+/")


@record_class(frozen=True, slots=True)
class Namespace(StoredRecord):
    """A namespace record. ``id`` is used in storage keys. ``path`` ends in a slash, and is empty for the root.

    ``unlock_key`` is the hash of the key that unlocks a locked namespace. A ``tainted`` namespace is being deleted.
    """

    id: str = ROOT_NAMESPACE_ID
    path: str = ""
    uuid: str = ""
    custom_metadata: Mapping[str, str] = field(default_factory=dict)
    unlock_key: str = ""
    tainted: bool = False

    @property
    def prefix(self) -> str:
        return f"namespaces/{self.id}/"

    @property
    def token_id(self) -> str:
        """The namespace's id in its tokens; ``""`` for the root namespace."""
        return "" if self.id == ROOT_NAMESPACE_ID else self.id

    @property
    def key(self) -> str:
        return NAMESPACES + self.id

    @property
    def parent(self) -> str:
        """The path of the parent namespace, with a trailing slash. It is empty if the parent is the root."""
        head, slash, _ = self.path[:-1].rpartition("/")
        return head + slash

    @property
    def name(self) -> str:
        return self.path.removeprefix(self.parent)

    def contains(self, other: Namespace) -> bool:
        """Return whether ``other`` is this namespace or one of its descendants."""
        return other.path.startswith(self.path)


ROOT = Namespace()
TOKEN_SALT_KEY = f"{ROOT.prefix}sys/token/salt"


async def stored_namespaces(view: ReadView, ids: Iterable[str] | None = None) -> list[Namespace]:
    """Load those of the namespaces with ``ids`` that exist, or else all namespaces other than the root."""
    records = [await view.get(NAMESPACES + id_) for id_ in (await view.list(NAMESPACES) if ids is None else ids)]
    return [Namespace.load(raw) for raw in records if raw is not None]


def path_conflict_key(namespace: Namespace, point: str) -> str:
    """Return the key that makes transactions conflict if their mounts or child namespaces could overlap at ``point``.

    It is never stored. A transaction reads it before it checks the path, and deletes it if it changes what is there.
    """
    name = point.removeprefix("auth/").partition("/")[0]
    return f"{namespace.prefix}core/path-{zlib.crc32(name.encode('utf-8', 'surrogatepass')):x}"


def restricts_access(key: str) -> bool:
    """Return whether a caller could gain access if the entry at ``key``, or one under that prefix, were overlooked."""
    return _RESTRICTING_KEY.match(key) is not None


def belongs_to_engine(key: str) -> bool:
    """Return whether a key or prefix is in the storage of a secrets engine or an auth method."""
    return _ENGINE_KEY.match(key) is not None


def hash_unlock_key(key: str) -> str:
    """Hash a key for ``Namespace.unlock_key``. One round is enough, since the key has 142 random bits."""
    return hashlib.sha256(key.encode("utf-8", "surrogatepass")).hexdigest()


def token_namespace_prefix(token_key: str) -> str:
    return f"namespaces/{token_key.partition('.')[2] or ROOT_NAMESPACE_ID}/"


def visited_namespaces_prefix(token_key: str) -> str:
    """Return the storage prefix that lists the IDs of other namespaces in which a token has a cubbyhole."""
    return f"{token_namespace_prefix(token_key)}sys/token/visited/{token_key}/"


def cubbyholes_prefix(namespace: Namespace) -> str:
    """Return the storage prefix of all cubbyholes in a namespace. Each is stored under its token's key."""
    return f"{namespace.prefix}sys/cubbyhole/"


def token_cubbyhole_prefix(token_key: str) -> str:
    return f"{token_namespace_prefix(token_key)}sys/cubbyhole/{token_key}/"

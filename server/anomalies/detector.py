"""Detects anomalous requests by comparing each client with its own history.

Time is divided into five-minute periods. All requests of a client in a period are evaluated together, so reading a
thousand secrets produces one finding. The limits below bound memory use, regardless of the number of requests.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from functools import lru_cache
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Any, Final, NamedTuple, TypeVar
from zlib import crc32

from ...framework.clock import rfc3339
from ..config.model import AnomalyDetectionConfig
from .access import Access
from .habits import Client

T = TypeVar("T", int, str)

PERIOD: Final = 300  # seconds
MOST_CLIENTS: Final = 10_000
MOST_KNOWN: Final = 100_000  # paths and networks of all clients together
_MOST_STRANGERS: Final = 1_000
_MOST_CREATED: Final = 10_000
_MOST_NOTED: Final = 20_000  # new paths and networks per period
_LONGEST_PATH: Final = 500
_PART: Final = 2000  # known paths and networks per chunk of saved state
_HOUR, _DAY = 3600, 86400
_NEW_SECONDS: Final = _DAY  # for this long, new readers of a new secret are not anomalous
_BUSIER: Final = 5  # multiple of the previous peak rate
_MORE_REFUSALS: Final = 3
_ENOUGH_READS: Final = 20  # each path counts once per hour
_ENOUGH_DAYS: Final = 4  # with requests
_ENOUGH_CLIENTS: Final = 5  # needed to compare a client with the others
_MANY_PATHS: Final = 20
PRIVATE: Final = "private networks"
_USUAL: Final = AnomalyDetectionConfig()
_OWN_MOUNTS: Final = ("sys/", "auth/", "identity/", "cubbyhole/")


class Finding(NamedTuple):
    """A detected anomaly.

    ``kind`` is ``rate``, ``path``, ``refusals`` or ``network``. ``identity`` is the client's name. ``reason`` describes
    the anomaly and the baseline that it was compared with.
    """

    time: float
    kind: str
    identity: str
    entity_id: str
    address: str
    reason: str

    def shown(self) -> dict[str, str]:
        """Return the finding as a dictionary, with the time in RFC 3339 format."""
        return self._asdict() | {"time": rfc3339(self.time)}


class _Activity:
    """The requests of a client in the current period."""

    __slots__ = ("client", "first", "networks", "paths", "refusals", "refused", "requests")

    def __init__(self, first: Access, client: Client | None) -> None:
        self.first = first
        self.client = client  # None for a new client
        self.requests = self.refusals = 0
        self.refused = first  # the last denied request
        self.paths: dict[int, Access] = {}  # the first read of each new path, by CRC-32 of the path
        self.networks: dict[str, Access] = {}


class Detector:
    """Learns a baseline for each client and reports deviations from it.

    Call ``observe`` for each request. If ``is_period_over`` is true for a request's time, call ``end_period`` first.
    """

    def __init__(self, limits: AnomalyDetectionConfig = _USUAL) -> None:
        self._limits = limits
        self._clients: OrderedDict[str, Client] = OrderedDict()  # least recently active first
        self._strangers: OrderedDict[str, Client] = OrderedDict()  # addresses without a valid token; same order
        self._known = 0
        self._created: OrderedDict[int, float] = OrderedDict()  # CRC-32 of a path -> when it was created
        self._period = 0
        self._active: dict[str, _Activity] = {}
        self._strange = 0  # number of anonymous clients in this period
        self._noted = 0  # number of new paths and networks in this period

    def is_over(self, time: float) -> bool:
        """Return whether ``time`` is after the current period, or long before it (a log can have wrong timestamps)."""
        return not self._period - 1 <= time // PERIOD <= self._period

    def see(self, access: Access, count: int = 1) -> None:
        """Add ``count`` identical requests to the current period."""
        if len(access.path) > _LONGEST_PATH:
            access = access._replace(path=access.path[:_LONGEST_PATH] + "...")
        if not self._active:
            self._period = int(access.time // PERIOD)
        key = access.client
        activity = self._active.get(key)
        if activity is None:
            if access.name:
                full = len(self._active) - self._strange >= MOST_CLIENTS
            else:
                full = self._strange >= _MOST_STRANGERS
                self._strange += not full
            if full:
                return
            activity = self._active[key] = _Activity(access, self._remembered(access).get(key))
        client = activity.client
        activity.requests += count
        if access.name and access.address:
            network = _network(access.address)
            if client is None or not client.networks.use(network, int(access.time // _DAY)):
                self._note(activity.networks, network, access)
        if access.refused:
            activity.refusals += count
            activity.refused = access
        elif access.read and not access.path.startswith(_OWN_MOUNTS):
            path = crc32(access.full_path.encode())
            if client is None or not client.paths.use(path, int(access.time // _HOUR)):
                self._note(activity.paths, path, access)
        elif access.operation == "create":
            self._created[crc32(access.full_path.encode())] = access.time
            if len(self._created) > _MOST_CREATED:
                self._created.popitem(last=False)

    def _remembered(self, access: Access) -> OrderedDict[str, Client]:
        """Return the table that holds the baseline of the client that sent ``access``.

        Anonymous clients have a separate table, so that they cannot evict authenticated ones.
        """
        return self._clients if access.name else self._strangers

    def _note(self, first_uses: dict[T, Access], value: T, access: Access) -> None:
        """Record ``access`` as the first use of a new path or network, unless the period's limit is reached."""
        if value not in first_uses and self._noted < _MOST_NOTED:
            self._noted += 1
            first_uses[value] = access

    def end_period(self) -> Iterator[list[Finding]]:
        """Evaluate the clients that were active in the period and update their baselines.

        Yields the list of findings for each client, even if it is empty, so that the caller can pause between clients.
        """
        active, self._active = self._active, {}
        self._strange = self._noted = 0
        surge = self._surge(active)
        for key, activity in active.items():
            client = activity.client or Client(activity.first.time)
            baselines = self._remembered(activity.first)
            self._known -= client.size if baselines.pop(key, None) else 0
            baselines[key] = client
            yield list(self._judged(client, activity, surge))
            self._learn(client, activity)

    def _surge(self, active: dict[str, _Activity]) -> float:
        """Return the median ratio of the clients' request counts to their previous peaks, but at least 1.

        This compensates for a surge that affects most clients, for example after an outage.
        """
        ratios = sorted(
            activity.requests / activity.client.requests.highest
            for activity in active.values()
            if activity.client is not None and activity.first.name
        )
        return max(1.0, ratios[len(ratios) // 2]) if len(ratios) >= _ENOUGH_CLIENTS else 1.0

    def state(self) -> Iterator[dict[str, Any]]:
        """Serialize the client baselines for ``restore``, in chunks of about 30 kB of JSON."""
        chunk: dict[str, Any] = {}
        size = 0
        for key, client in self._clients.items():
            chunk[key] = client.state()
            size += client.size + 10
            if size >= _PART:
                yield chunk
                chunk, size = {}, 0
        yield chunk

    def restore(self, chunk: dict[str, Any]) -> None:
        """Load the client baselines from one chunk that ``state`` produced."""
        for key, state in chunk.items():
            client = self._clients[key] = Client(state[0])
            client.restore(state)
            self._known += client.size

    def _judged(self, client: Client, activity: _Activity, surge: float) -> Iterator[Finding]:
        """Yield the anomalies in a client's activity in this period, compared with its baseline.

        During the learning period, only spikes of denied requests are reported. ``surge`` scales the rate threshold.
        """
        limits, first = self._limits, activity.first
        highest = client.refusals.highest
        if activity.refusals >= limits.min_refusals and activity.refusals > highest * _MORE_REFUSALS:
            last = activity.refused
            text = f"{activity.refusals:,} requests were refused in 5 minutes, the last one for {last.full_path}"
            yield _found("refusals", last, f"{text}; before, there were {_at_most(highest)}")
        if first.time - client.since < limits.learning_period:
            return
        highest = client.requests.highest
        if activity.requests >= limits.min_requests and activity.requests > highest * _BUSIER * surge:
            text = f"{activity.requests:,} requests in 5 minutes; before, there were {_at_most(highest)}"
            yield _found("rate", first, text)
        since = rfc3339(client.since)[:10]
        new_reads = [
            read for path, read in activity.paths.items() if read.time - self._created.get(path, 0) > _NEW_SECONDS
        ]
        names = [read.full_path for read in new_reads]
        highest = client.new_paths.highest
        if new_reads and client.paths.is_settled(_ENOUGH_READS):
            text = f"read {_some(names)} for the first time, after reading only {len(client.paths.known):,} others"
            yield _found("path", new_reads[0], f"{text} since {since}")
        elif len(new_reads) >= _MANY_PATHS and len(new_reads) > highest * _BUSIER:
            text = f"read {_some(names)} for the first time; before, it read {_at_most(highest)} new ones"
            yield _found("path", new_reads[0], text)
        for network, access in activity.networks.items():
            if client.networks.is_settled(_ENOUGH_DAYS):
                verb = "logged in" if access.login else "sent a request"
                text = f"{verb} from {network} for the first time; since {since}, it has only used "
                yield _found("network", access, text + _some(list(client.networks.known)))

    def _learn(self, client: Client, activity: _Activity) -> None:
        """Merge a period's activity into the client's baseline, then evict the least recently active clients over the
        limits.
        """
        time = activity.first.time
        client.requests.add(activity.requests, time)
        client.refusals.add(activity.refusals, time)
        client.new_paths.add(len(activity.paths), time)
        for path, access in activity.paths.items():
            client.paths.add(path, int(access.time // _HOUR))
        for network, access in activity.networks.items():
            client.networks.add(network, int(access.time // _DAY))
        self._known += client.size
        if len(self._strangers) > _MOST_STRANGERS:
            self._known -= self._strangers.popitem(last=False)[1].size
        while len(self._clients) > MOST_CLIENTS or self._known > MOST_KNOWN:
            self._known -= self._clients.popitem(last=False)[1].size


def findings(accesses: Iterable[Access], limits: AnomalyDetectionConfig = _USUAL) -> Iterator[Finding]:
    """Run a new detector over the requests of a log and yield its findings."""
    detector = Detector(limits)
    for access in accesses:
        if detector.is_over(access.time):
            for client_findings in detector.end_period():
                yield from client_findings
        detector.see(access)
    for client_findings in detector.end_period():
        yield from client_findings


def _found(kind: str, access: Access, reason: str) -> Finding:
    return Finding(access.time, kind, access.name, access.entity_id, access.address, reason)


def _at_most(number: int) -> str:
    """Describe a previous peak for the reason of a finding: "never more than 12", or "none"."""
    return f"never more than {number:,}" if number else "none"


def _some(names: list[str]) -> str:
    """Join the first two names, followed by the number of remaining ones."""
    more = len(names) - 2
    return f"{', '.join(names[:2])} and {more:,} more" if more > 0 else " and ".join(names)


@lru_cache(4096)
def _network(address: str) -> str:
    """Return the network of an address: its /16 (IPv4) or /32 (IPv6), within which providers move clients.

    All non-public addresses count as one network, because containers, VPNs and clusters change addresses constantly.
    """
    try:
        ip = ip_address(address)
    except ValueError:
        return address
    if isinstance(ip, IPv6Address) and ip.ipv4_mapped:
        ip = ip.ipv4_mapped
    return str(ip_network((ip, 16 if ip.version == 4 else 32), strict=False)) if ip.is_global else PRIVATE

"""Detects anomalous requests by comparing each client with its own history.

Time is divided into five-minute periods. All requests of a client in a period are evaluated together, so reading a
thousand secrets produces one finding. The limits below bound memory use, regardless of the number of requests.
"""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from functools import lru_cache
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Any, Final, NamedTuple
from zlib import crc32

from ....common.clock import rfc3339
from ...config.model import AnomalyDetectionConfig
from .access import Access
from .baselines import ClientBaseline

PERIOD_SECONDS: Final = 300  # seconds
MAX_CLIENTS: Final = 10_000
MAX_KNOWN_VALUES: Final = 100_000  # paths and networks of all clients together
_MAX_ANONYMOUS_CLIENTS: Final = 1_000
_MAX_CREATED_PATHS: Final = 10_000
_MAX_NEW_VALUES: Final = 20_000  # new paths and networks per period
_MAX_PATH_LENGTH: Final = 500
_CHUNK_SIZE: Final = 2000  # known paths and networks per chunk of saved state
_HOUR, _DAY = 3600, 86400
_NEW_SECRET_SECONDS: Final = _DAY  # for this long, new readers of a new secret are not anomalous
_RATE_FACTOR: Final = 5  # multiple of the previous peak rate
_DENIAL_FACTOR: Final = 3
_MIN_BASELINE_READS: Final = 20  # each path counts once per hour
_MIN_BASELINE_DAYS: Final = 4  # with requests
_MIN_SURGE_CLIENTS: Final = 5  # needed to compare a client with the others
_MIN_NEW_PATHS: Final = 20
PRIVATE_NETWORKS: Final = "private networks"
_DEFAULT_CONFIG: Final = AnomalyDetectionConfig()
_BUILTIN_MOUNTS: Final = ("sys/", "auth/", "identity/", "cubbyhole/")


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

    def to_dict(self) -> dict[str, str]:
        """Return the finding as a dictionary, with the time in RFC 3339 format."""
        return self._asdict() | {"time": rfc3339(self.time)}


class _Activity:
    """The requests of a client in the current period."""

    __slots__ = ("client", "first", "networks", "paths", "refusals", "refused", "requests")

    def __init__(self, first: Access, client: ClientBaseline | None) -> None:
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

    def __init__(self, limits: AnomalyDetectionConfig = _DEFAULT_CONFIG) -> None:
        self._limits = limits
        self._clients: OrderedDict[str, ClientBaseline] = OrderedDict()  # least recently active first
        # addresses without a valid token; same order
        self._anonymous_clients: OrderedDict[str, ClientBaseline] = OrderedDict()
        self._known_value_count = 0
        self._created: OrderedDict[int, float] = OrderedDict()  # CRC-32 of a path -> when it was created
        self._period = 0
        self._active: dict[str, _Activity] = {}
        self._anonymous_count = 0  # number of anonymous clients in this period
        self._new_value_count = 0  # number of new paths and networks in this period
        self.skipped = 0
        """The number of requests that were not checked completely, because their period had reached a limit."""

    def is_period_over(self, time: float) -> bool:
        """Return whether ``time`` is after the current period, or long before it (a log can have wrong timestamps)."""
        return not self._period - 1 <= time // PERIOD_SECONDS <= self._period

    def observe(self, access: Access, count: int = 1) -> None:
        """Add ``count`` identical requests to the current period."""
        if len(access.path) > _MAX_PATH_LENGTH:
            access = access._replace(path=access.path[:_MAX_PATH_LENGTH] + "...")
        if not self._active:
            self._period = int(access.time // PERIOD_SECONDS)
        key = access.client
        activity = self._active.get(key)
        if activity is None:
            if access.name:
                full = len(self._active) - self._anonymous_count >= MAX_CLIENTS
            else:
                full = self._anonymous_count >= _MAX_ANONYMOUS_CLIENTS
                self._anonymous_count += not full
            if full:
                self.skipped += count
                return
            activity = self._active[key] = _Activity(access, self._baselines_for(access).get(key))
        client = activity.client
        activity.requests += count
        if access.name and access.address:
            network = _network(access.address)
            if client is None or not client.networks.use(network, int(access.time // _DAY)):
                self._record_first_use(activity.networks, network, access)
        if access.refused:
            activity.refusals += count
            activity.refused = access
        elif access.read and not access.path.startswith(_BUILTIN_MOUNTS):
            path = crc32(access.full_path.encode())
            if client is None or not client.paths.use(path, int(access.time // _HOUR)):
                self._record_first_use(activity.paths, path, access)
        elif access.operation == "create":
            self._created[crc32(access.full_path.encode())] = access.time
            if len(self._created) > _MAX_CREATED_PATHS:
                self._created.popitem(last=False)

    def _baselines_for(self, access: Access) -> OrderedDict[str, ClientBaseline]:
        """Return the table that holds the baseline of the client that sent ``access``.

        Anonymous clients have a separate table, so that they cannot evict authenticated ones.
        """
        return self._clients if access.name else self._anonymous_clients

    def _record_first_use[T: (int, str)](self, first_uses: dict[T, Access], value: T, access: Access) -> None:
        """Record ``access`` as the first use of a new path or network, unless the period's limit is reached."""
        if value in first_uses:
            return
        if self._new_value_count < _MAX_NEW_VALUES:
            self._new_value_count += 1
            first_uses[value] = access
        else:
            self.skipped += 1

    def end_period(self) -> Iterator[list[Finding]]:
        """Evaluate the clients that were active in the period and update their baselines.

        Yields the list of findings for each client, even if it is empty, so that the caller can pause between clients.
        """
        active, self._active = self._active, {}
        self._anonymous_count = self._new_value_count = 0
        surge = self._surge_factor(active)
        for key, activity in active.items():
            client = activity.client or ClientBaseline(activity.first.time)
            baselines = self._baselines_for(activity.first)
            self._known_value_count -= client.size if baselines.pop(key, None) else 0
            baselines[key] = client
            yield list(self._find_anomalies(client, activity, surge))
            self._update_baseline(client, activity)

    def _surge_factor(self, active: dict[str, _Activity]) -> float:
        """Return the median ratio of the clients' request counts to their previous peaks, but at least 1.

        This compensates for a surge that affects most clients, for example after an outage.
        """
        ratios = sorted(
            activity.requests / activity.client.requests.highest
            for activity in active.values()
            if activity.client is not None and activity.first.name
        )
        return max(1.0, ratios[len(ratios) // 2]) if len(ratios) >= _MIN_SURGE_CLIENTS else 1.0

    def state(self) -> Iterator[dict[str, Any]]:
        """Serialize the client baselines for ``restore``, in chunks of about 30 kB of JSON."""
        chunk: dict[str, Any] = {}
        size = 0
        for key, client in self._clients.items():
            chunk[key] = client.state()
            size += client.size + 10
            if size >= _CHUNK_SIZE:
                yield chunk
                chunk, size = {}, 0
        yield chunk

    def restore(self, chunk: dict[str, Any]) -> None:
        """Load the client baselines from one chunk that ``state`` produced."""
        for key, state in chunk.items():
            client = self._clients[key] = ClientBaseline(state[0])
            client.restore(state)
            self._known_value_count += client.size

    def _find_anomalies(self, client: ClientBaseline, activity: _Activity, surge: float) -> Iterator[Finding]:
        """Yield the anomalies in a client's activity in this period, compared with its baseline.

        During the learning period, only spikes of denied requests are reported. ``surge`` scales the rate threshold.
        """
        limits, first = self._limits, activity.first
        highest = client.refusals.highest
        if activity.refusals >= limits.min_refusals and activity.refusals > highest * _DENIAL_FACTOR:
            last = activity.refused
            text = f"{activity.refusals:,} requests were denied in 5 minutes, the last one for {last.full_path}"
            yield _build_finding("refusals", last, f"{text}; before, there were {_format_peak(highest)}")
        if first.time - client.since < limits.learning_period:
            return
        highest = client.requests.highest
        if activity.requests >= limits.min_requests and activity.requests > highest * _RATE_FACTOR * surge:
            text = f"{activity.requests:,} requests in 5 minutes; before, there were {_format_peak(highest)}"
            yield _build_finding("rate", first, text)
        since = rfc3339(client.since)[:10]
        new_reads = [
            read
            for path, read in activity.paths.items()
            if read.time - self._created.get(path, 0) > _NEW_SECRET_SECONDS
        ]
        names = [read.full_path for read in new_reads]
        highest = client.new_paths.highest
        if new_reads and client.paths.is_stable(_MIN_BASELINE_READS):
            known_count = len(client.paths.known)
            text = f"read {_summarize_names(names)} for the first time, after reading only {known_count:,} others"
            yield _build_finding("path", new_reads[0], f"{text} since {since}")
        elif len(new_reads) >= _MIN_NEW_PATHS and len(new_reads) > highest * _RATE_FACTOR:
            text = (
                f"read {_summarize_names(names)} for the first time; before, it read {_format_peak(highest)} new ones"
            )
            yield _build_finding("path", new_reads[0], text)
        for network, access in activity.networks.items():
            if client.networks.is_stable(_MIN_BASELINE_DAYS):
                verb = "logged in" if access.login else "sent a request"
                text = f"{verb} from {network} for the first time; since {since}, it has only used "
                yield _build_finding("network", access, text + _summarize_names(list(client.networks.known)))

    def _update_baseline(self, client: ClientBaseline, activity: _Activity) -> None:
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
        self._known_value_count += client.size
        if len(self._anonymous_clients) > _MAX_ANONYMOUS_CLIENTS:
            self._known_value_count -= self._anonymous_clients.popitem(last=False)[1].size
        while len(self._clients) > MAX_CLIENTS or self._known_value_count > MAX_KNOWN_VALUES:
            self._known_value_count -= self._clients.popitem(last=False)[1].size


def detect_anomalies(accesses: Iterable[Access], limits: AnomalyDetectionConfig = _DEFAULT_CONFIG) -> Iterator[Finding]:
    """Run a new detector over the requests of a log and yield its findings."""
    return run_detector(Detector(limits), accesses)


def run_detector(detector: Detector, accesses: Iterable[Access]) -> Iterator[Finding]:
    for access in accesses:
        if detector.is_period_over(access.time):
            for client_findings in detector.end_period():
                yield from client_findings
        detector.observe(access)
    for client_findings in detector.end_period():
        yield from client_findings


def _build_finding(kind: str, access: Access, reason: str) -> Finding:
    return Finding(access.time, kind, access.name, access.entity_id, access.address, reason)


def _format_peak(number: int) -> str:
    """Describe a previous peak for the reason of a finding: "never more than 12", or "none"."""
    return f"never more than {number:,}" if number else "none"


def _summarize_names(names: list[str]) -> str:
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
    return str(ip_network((ip, 16 if ip.version == 4 else 32), strict=False)) if ip.is_global else PRIVATE_NETWORKS

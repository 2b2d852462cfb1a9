"""``debug``: capture information about a server over a period, and write it to a bundle for troubleshooting.

The files have the same names and format as those of ``vault debug``, so the same tools can read them. Profiles are
text.
"""

from __future__ import annotations

import contextlib
import io
import json
import tarfile
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ... import __version__
from ...common import durations
from .. import outputs, terminal
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import ClientError
from ..invocation import Invocation

_POLLED_TARGETS = {
    "config": ("config.json", {"config": "sys/config/state/sanitized"}),
    "host": ("host_info.json", {"": "sys/host-info"}),
    "metrics": ("metrics.json", {"": "sys/metrics"}),
    "requests": ("requests.json", {"in_flight_requests": "sys/in-flight-req"}),
    "server-status": ("server_status.json", {"health": "sys/health", "seal": "sys/seal-status"}),
}
"""Maps each target to its file and to the API paths that make up one entry, by key. The response for the key "" is
merged into the entry."""
_HEALTH_QUERY = {"sealedcode": 299, "uninitcode": 299, "standbyok": "true"}
_PROFILES = {"goroutine": "sys/pprof/goroutine", "heap": "sys/pprof/heap"}
_TARGETS = (*_POLLED_TARGETS, "pprof", "log")
_LOG_START_TIMEOUT_SECONDS = 10.0  # how long to wait for the log stream to start
_MIN_PERIOD_NS = 5 * durations.SECOND


class DebugBundle:
    """The files of a debug bundle. They are small, so they are kept in memory until the bundle is written."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.errors: list[dict[str, str]] = []
        self._poll_entries: dict[str, list[Any]] = {}

    def poll(self, run: Invocation, target: str) -> None:
        """Read the API paths of a target, and append the responses to its file as one entry.

        Errors are recorded, and the capture continues.
        """
        file, parts = _POLLED_TARGETS[target]
        entry: dict[str, Any] = {}
        for name, path in parts.items():
            with self.record_errors(target):
                response = run.client.request_data("GET", path, query=_HEALTH_QUERY if name == "health" else {})
                entry |= {name: response} if name else response
        if entry:
            self._poll_entries.setdefault(file, []).append(entry | {"timestamp": entry.get("timestamp") or _now()})

    def capture_profiles(self, run: Invocation) -> None:
        """Fetch the goroutine and heap profiles, and add them under a directory named after the current time."""
        directory = _now().replace(":", "-")
        for name, path in _PROFILES.items():
            with self.record_errors(f"pprof.{name}"):
                self.files[f"{directory}/{name}.txt"] = run.client.request("GET", path).body

    @contextlib.contextmanager
    def record_errors(self, target: str) -> Iterator[None]:
        """Catch a ClientError raised in the block, and record it as an error of ``target``."""
        try:
            yield
        except ClientError as error:
            self.errors.append({"error": str(error), "target": target, "timestamp": _now()})

    def file_index(self) -> dict[str, Any]:
        """Return the bundle's file names grouped by directory, for ``index.json``."""
        names = sorted([*self.files, *self._poll_entries])
        index: dict[str, Any] = {"files": [name for name in names if "/" not in name]}
        for name in names:
            directory, slash, file = name.partition("/")
            if slash:
                timestamp = f"{directory[:11]}{directory[11:].replace('-', ':')}"
                index.setdefault(directory, {"files": [], "timestamp": timestamp})["files"].append(file)
        return index

    def write(self, destination: Path, *, compress: bool) -> None:
        """Write the bundle as a directory or a .tar.gz file that only the owner can read. Raises OSError on failure."""
        files = self.files | {name: _encode_json(entries) for name, entries in self._poll_entries.items()}
        if compress:
            with outputs.open_output(str(destination)) as raw, tarfile.open(fileobj=raw, mode="w:gz") as archive:
                for name, content in sorted(files.items()):
                    entry = tarfile.TarInfo(f"{destination.name.removesuffix('.tar.gz')}/{name}")
                    entry.size, entry.mode, entry.mtime = len(content), 0o600, int(time.time())
                    archive.addfile(entry, io.BytesIO(content))
            return
        destination.mkdir(mode=0o700)
        for name, content in files.items():
            (destination / name).parent.mkdir(mode=0o700, exist_ok=True)
            (destination / name).write_bytes(content)
            (destination / name).chmod(0o600)


def debug(run: Invocation) -> int:
    """Capture the selected targets for ``-duration``, and write them to a debug bundle."""
    flags = run.flags
    requested = [target for text in flags.get_strings("target") for target in text.split(",")]
    targets = [target for target in requested if target in _TARGETS] if requested else list(_TARGETS)
    if unknown := [target for target in requested if target not in _TARGETS]:
        terminal.warn(f"-target: {', '.join(unknown)} ignored; use {', '.join(_TARGETS)}")
    if not targets:
        raise CommandError("-target contains no valid targets", 1)
    periods_ns = []
    for name in ("duration", "interval", "metrics-interval"):
        period_ns = flags.get_int(name)
        if period_ns < _MIN_PERIOD_NS:
            terminal.warn(f"-{name} was raised to the minimum of 5s")
        periods_ns.append(max(period_ns, _MIN_PERIOD_NS))
    duration, interval, metrics_interval = (period_ns / durations.SECOND for period_ns in periods_ns)
    compress = flags.get_bool("compress")
    destination = Path(flags.get_string("output") or time.strftime("caveau-debug-%Y-%m-%dT%H-%M-%SZ", time.gmtime()))
    if compress and not destination.name.endswith(".tar.gz") and (destination.is_dir() or not destination.exists()):
        destination = destination.with_name(f"{destination.name}.tar.gz")
    if destination.exists():
        raise CommandError(f"{destination} already exists", 1)
    with _handle_write_errors(destination):  # check that the destination is writable before capturing anything
        destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=destination.parent).close()
    with run.on_error("Error reading the server's status"):
        health = run.client.request_data("GET", "sys/health", query=_HEALTH_QUERY)
    bundle, started_at = DebugBundle(), _now()
    run.echo(f"==> Starting debug capture of {', '.join(targets)} for {duration:g}s; press Ctrl-C to stop early")
    log_capture = (
        _capture_log(run, bundle, flags.get_string("log-format")) if "log" in targets else contextlib.nullcontext()
    )
    with log_capture, contextlib.suppress(KeyboardInterrupt):
        _capture(run, bundle, targets, duration, interval, metrics_interval)
    index = {
        "version": 1, "vault_address": run.client.settings.address.text, "client_version": __version__,
        "server_version": health.get("version", ""), "timestamp": started_at, "duration_seconds": int(duration),
        "interval_seconds": int(interval), "metrics_interval_seconds": int(metrics_interval), "compress": compress,
        "targets": targets, "output": bundle.file_index(), "errors": bundle.errors,
    }  # fmt: skip
    bundle.files["index.json"] = _encode_json(index)
    with _handle_write_errors(destination):
        bundle.write(destination, compress=compress)
    if bundle.errors:
        run.echo(f"{len(bundle.errors)} requests failed. See index.json for details.")
    return run.echo(f"Success! Bundle written to: {destination}")


@contextlib.contextmanager
def _handle_write_errors(destination: Path) -> Iterator[None]:
    """Convert an OSError raised in the block to a CommandError that names ``destination``."""
    try:
        yield
    except OSError as error:
        raise CommandError(f"{destination} cannot be written: {error.strerror}", 1) from error


def _capture(
    run: Invocation, bundle: DebugBundle, targets: list[str], duration: float, interval: float, metrics_interval: float
) -> None:
    """Poll each target at the start and then at its interval, for ``duration`` seconds."""
    started_at = time.monotonic()
    due = {target: started_at for target in targets if target != "log"}
    while due:
        now = time.monotonic()
        for target in [name for name in due if due[name] <= now]:
            due[target] = now + (metrics_interval if target == "metrics" else interval)
            if target == "pprof":
                bundle.capture_profiles(run)
            else:
                bundle.poll(run, target)
        if min(due.values()) >= started_at + duration:
            break
        time.sleep(max(0.0, min(due.values()) - time.monotonic()))
    time.sleep(max(0.0, started_at + duration - time.monotonic()))


@contextlib.contextmanager
def _capture_log(run: Invocation, bundle: DebugBundle, format: str) -> Iterator[None]:
    """Stream the server's log into the bundle while the block runs. The daemon thread runs until the process exits."""
    buffer, started = io.BytesIO(), threading.Event()

    def collect() -> None:
        try:
            with (
                bundle.record_errors("log"),
                run.client.stream_lines("sys/monitor", {"log_level": "trace", "log_format": format}) as lines,
            ):
                started.set()
                buffer.writelines(lines)
        finally:
            started.set()

    threading.Thread(target=collect, daemon=True).start()
    started.wait(_LOG_START_TIMEOUT_SECONDS)
    yield
    bundle.files["caveau.log"] = buffer.getvalue()


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def _encode_json(value: Any) -> bytes:
    return json.dumps(value, indent=2).encode() + b"\n"


DEBUG = Command(
    "debug",
    debug,
    "Collects a server's configuration, state, metrics, profiles and logs into a debug bundle for "
    "troubleshooting.\nData that your token is not allowed to read is omitted. The file index.json lists "
    "the omissions. The bundle\n"
    "contains names and addresses, but no secrets.\n\n"
    "    $ caveau debug -duration=1m -output=found.tar.gz",
    flags=(
        Flag("compress", "bool", "Write a .tar.gz file instead of a directory. The default is true.", default=True),
        Flag("duration", "duration", "How long to collect data. The default is 2m.", default=120 * durations.SECOND),
        Flag(
            "interval",
            "duration",
            "How often to collect data other than metrics. The default is 30s.",
            default=30 * durations.SECOND,
        ),
        Flag("log-format", "string", "Log format: standard or json.", default="standard"),
        Flag(
            "metrics-interval",
            "duration",
            "How often to poll metrics. The default is 10s.",
            default=10 * durations.SECOND,
        ),
        Flag("output", "string", "Path of the debug bundle. The default file name contains the current time."),
        Flag("target", "strings", f"What to collect: {', '.join(_TARGETS)}. May be repeated. The default is all."),
    ),
)

"""Measures client latency from a separate process that sends small requests continuously.

It reads random secrets from the leader and a standby, and writes, each 50 times per second, and times every response.
"""

import contextlib
import http.client
import json
import os
import random
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

KINDS = ("leader", "standby", "write")
MACHINE = ("self", "disk")
"""Baselines of the machine: the scheduling delay of an idle thread, and the latency of an independent 4 KiB sync.
Request latency beyond these is caused by the server."""
_INTERVAL_SECONDS = 0.02  # between requests of the same kind


def secret_name(number: int) -> str:
    """Return the path of the secret with this number."""
    return f"app-{number % 64}/secret-{number}"


class Probe:
    """Runs the prober process and collects its samples, which are (start, duration, status) tuples."""

    def __init__(self, ports: dict[str, int], token: str, secrets: int, directory: Path) -> None:
        """Start the process. ``directory`` must be on the disk that the nodes use."""
        self.samples: dict[str, list[tuple[float, float, int]]] = {kind: [] for kind in (*KINDS, *MACHINE)}
        self._process = subprocess.Popen(
            [sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self._process.stdin is not None
        self._process.stdin.write(
            json.dumps({"ports": ports, "token": token, "secrets": secrets, "folder": str(directory)}) + "\n"
        )
        self._process.stdin.flush()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            kind, began, took, status = line.split()
            self.samples[kind].append((float(began), float(took), int(status)))

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()
        self._reader.join()

    def between(self, kind: str, start: float, end: float) -> list[tuple[float, float, int]]:
        """Return the samples of the requests that were in flight at any time between ``start`` and ``end``."""
        return [sample for sample in list(self.samples[kind]) if sample[0] <= end and sample[0] + sample[1] >= start]


@dataclass(frozen=True, slots=True)
class LatencyStats:
    """Latency statistics for one kind of request, in seconds. ``away`` is the time from the first error to the last."""

    answers: int
    p50: float
    p99: float
    longest: float
    at: float  # start of the slowest request, relative to the start of the phase
    errors: int = 0
    away: float = 0.0

    @classmethod
    def from_samples(cls, samples: list[tuple[float, float, int]], began: float) -> LatencyStats:
        """Summarize the samples of a phase that started at ``began``."""
        slowest = max(
            (sample for sample in samples if sample[2] == 200), key=lambda sample: sample[1], default=(began, 0, 0)
        )
        durations = sorted(sample[1] for sample in samples if sample[2] == 200) or [0.0]
        failed = [sample for sample in samples if sample[2] != 200]
        away = failed[-1][0] + failed[-1][1] - failed[0][0] if failed else 0.0
        return cls(
            len(samples),
            durations[len(durations) // 2],
            durations[len(durations) * 99 // 100],
            durations[-1],
            slowest[0] - began,
            len(failed),
            away,
        )  # fmt: skip


# The prober process


def probe() -> None:
    """Run the prober process, with the settings that ``Probe`` sends on standard input.

    Prints one ``kind began took status`` line per sample, with ``time.monotonic`` times. Status 0 is a failed
    connection. Samples of kind ``self`` are the process's own scheduling delay.
    """
    settings = json.loads(sys.stdin.readline())
    with contextlib.suppress(OSError):
        os.nice(-15)
    for kind in KINDS:
        threading.Thread(target=_send_requests, args=(kind, settings), daemon=True).start()
    threading.Thread(target=_watch_scheduling_delay, daemon=True).start()
    threading.Thread(target=_watch_disk, args=(settings["folder"],), daemon=True).start()
    sys.stdin.read()


def _send_requests(kind: str, settings: dict[str, Any]) -> None:
    """Send requests of one kind forever and report their latency."""
    headers = {"X-Vault-Token": settings["token"], "Content-Type": "application/json"}
    connection = http.client.HTTPConnection("127.0.0.1", settings["ports"][kind], timeout=60)
    rng = random.Random(kind)
    body = json.dumps({"data": {"value": "x" * 1000}})
    while True:
        due = time.monotonic() + _INTERVAL_SECONDS
        began = time.monotonic()
        try:
            if kind == "write":
                connection.request("POST", f"/v1/kv/data/probe/{rng.randrange(100)}", body, headers)
            else:
                connection.request(
                    "GET", f"/v1/kv/data/{secret_name(rng.randrange(settings['secrets']))}", headers=headers
                )
            response = connection.getresponse()
            response.read()
            status = response.status
        except OSError, http.client.HTTPException:
            status = 0
            connection.close()
        _report_sample(kind, began, time.monotonic() - began, status)
        time.sleep(max(due - time.monotonic(), 0.0))


def _watch_scheduling_delay() -> None:
    """Report the scheduling delay of a sleeping thread, forever."""
    while True:
        began = time.monotonic()
        time.sleep(0.002)
        _report_sample("self", began, time.monotonic() - began - 0.002, 200)


def _watch_disk(directory: str) -> None:
    """Report the latency of a 4 KiB write and sync, forever. That is the minimum cost of a commit on this disk."""
    with tempfile.TemporaryFile(dir=directory) as file:
        os.pwrite(file.fileno(), bytes(4096), 0)
        os.fsync(file.fileno())
        while True:
            began = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            _report_sample("disk", began, time.monotonic() - began, 200)
            time.sleep(_INTERVAL_SECONDS)


def _report_sample(kind: str, began: float, took: float, status: int) -> None:
    # one write, so that lines of different threads do not mix
    os.write(1, f"{kind} {began:.6f} {took:.6f} {status}\n".encode())


if __name__ == "__main__":
    probe()

"""A hung disk is detected before anything is written to it."""

from __future__ import annotations

import threading

from caveau.server.audit import disk
from caveau.server.audit.disk import DiskMonitor
from caveau.tests.support.waiting import until


def test_a_hung_disk_is_reported_until_it_recovers(tmp_path, monkeypatch):
    now, works, hangs = 1000.0, threading.Event(), threading.Event()

    def read(*_):
        if not works.is_set():
            hangs.set()
            works.wait(60)

    monkeypatch.setattr(disk.os, "preadv", read)
    monkeypatch.setattr(disk, "_PROBE_INTERVAL_SECONDS", 0)
    monkeypatch.setattr(disk, "perf_counter", lambda: now)
    works.set()
    watched = DiskMonitor(tmp_path)
    until(watched.is_responsive)
    works.clear()
    watched.is_responsive()
    assert hangs.wait(60)
    now += 0.6
    assert not watched.is_responsive()
    works.set()
    until(watched.is_responsive)
    watched.close()


def test_only_known_file_systems_are_watched(tmp_path, monkeypatch):
    """On other file systems, a write may block on a remote server even if the disk responds."""
    with (tmp_path / "log").open("wb") as file:
        watched = DiskMonitor.for_file(tmp_path / "log", file.fileno())
        until(watched.is_responsive)
        watched.close()
        monkeypatch.setattr(disk, "_LOCAL_FILE_SYSTEMS", frozenset({b"another"}))
        assert DiskMonitor.for_file(tmp_path / "log", file.fileno()) is None

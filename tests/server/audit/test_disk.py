"""A hung disk is detected before anything is written to it."""

from __future__ import annotations

import threading

from caveau.server.audit import disk
from caveau.server.audit.disk import Disk
from caveau.tests.waiting import until


def test_a_disk_that_hangs_is_noticed_until_it_is_back(tmp_path, monkeypatch):
    now, works, hangs = 1000.0, threading.Event(), threading.Event()

    def read(*_):
        if not works.is_set():
            hangs.set()
            works.wait(60)

    monkeypatch.setattr(disk.os, "preadv", read)
    monkeypatch.setattr(disk, "_PAUSE_SECONDS", 0)
    monkeypatch.setattr(disk, "perf_counter", lambda: now)
    works.set()
    watched = Disk(tmp_path)
    until(watched.answers)
    works.clear()
    watched.answers()
    assert hangs.wait(60)
    now += 0.6
    assert not watched.answers()
    works.set()
    until(watched.answers)
    watched.close()


def test_only_known_file_systems_are_watched(tmp_path, monkeypatch):
    """On other file systems, a write may block on a remote server even if the disk responds."""
    with (tmp_path / "log").open("wb") as file:
        watched = Disk.of(tmp_path / "log", file.fileno())
        until(watched.answers)
        watched.close()
        monkeypatch.setattr(disk, "_LOCAL", frozenset({b"another"}))
        assert Disk.of(tmp_path / "log", file.fileno()) is None

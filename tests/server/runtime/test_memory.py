from __future__ import annotations

import gc
import weakref

import pytest
from caveau.server.runtime import memory


@pytest.fixture(autouse=True)
def collector(monkeypatch):
    threshold = gc.get_threshold()
    monkeypatch.setattr(memory, "_served", None)
    yield
    gc.unfreeze()
    gc.set_threshold(*threshold)


class Served:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.slow
def test_nothing_of_what_served_stays():
    state = Served()
    memory.settle(state)
    reference = weakref.ref(state)
    del state
    gc.collect()
    assert reference() is not None  # The object is frozen, so the collector skips it.
    memory.settle(None)
    assert reference() is None

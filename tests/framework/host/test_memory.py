from __future__ import annotations

import gc
import weakref

import pytest
from caveau.framework.host import memory

pytestmark = pytest.mark.heavy


@pytest.fixture(autouse=True)
def collector(monkeypatch):
    threshold = gc.get_threshold()
    monkeypatch.setattr(memory, "_last_owner", None)
    yield
    gc.unfreeze()
    gc.set_threshold(*threshold)


class Served:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.slow
def test_frozen_server_state_is_collected_once_it_is_replaced():
    state = Served()
    memory.tune_gc(state)
    reference = weakref.ref(state)
    del state
    gc.collect()
    assert reference() is not None  # The object is frozen, so the collector skips it.
    memory.tune_gc(None)
    assert reference() is None

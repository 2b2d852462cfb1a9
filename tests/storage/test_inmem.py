from collections.abc import AsyncIterator

import pytest
from caveau.storage.inmem import InmemStore

from .conformance import Conformance


class TestConformance(Conformance):
    @pytest.fixture
    async def store(self) -> AsyncIterator[InmemStore]:
        store = InmemStore()
        await store.open()
        yield store
        await store.close()


def test_unknown_settings_are_ignored_with_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    assert isinstance(InmemStore.from_config({"size": "1", "path": "x"}), InmemStore)
    assert caplog.messages == ['storage "inmem": ignoring unknown setting path, size']

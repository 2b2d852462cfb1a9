"""Stores to read and write, with and without commits in progress."""

import pytest
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.transactions.held import HeldStore, ReversingCipher


@pytest.fixture
def physical() -> InmemStore:
    return InmemStore()


@pytest.fixture
def store(physical: InmemStore) -> Store:
    return Store(physical, ReversingCipher())


@pytest.fixture(params=["late", "early", "slow", "early slow", "no cache"])
def held(request: pytest.FixtureRequest) -> HeldStore:
    return HeldStore("early" in request.param, "slow" in request.param)


@pytest.fixture
def flying(held: HeldStore, request: pytest.FixtureRequest) -> Store:
    """A store on ``held``, in each of the read modes that must not affect the results."""
    return Store(held, ReversingCipher(), 0 if "no cache" in request.node.name else 1 << 20)

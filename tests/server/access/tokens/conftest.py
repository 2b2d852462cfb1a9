import pytest

from .bare import BareTokens


@pytest.fixture
def bare():
    return BareTokens()

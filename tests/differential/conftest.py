"""Fixtures for the differential tests."""

from collections.abc import Iterator

import pytest
from caveau.tests.auth.kubernetes_api import Api, kubernetes_api


@pytest.fixture(scope="session")
def api() -> Iterator[Api]:
    """A Kubernetes API server that handles token reviews."""
    with kubernetes_api() as api_server:
        yield api_server

"""Fixtures for testing cloud clients without network access."""

import json
import os
from typing import Any

import pytest
from caveau.framework.clients.http_client import HttpClient, Response, TransportError
from caveau.tests.auth.loopback import only_loopback

_PREFIXES = ("AWS_", "AZURE_", "CLOUDSDK_", "GCE_", "GOOGLE_", "IDENTITY_", "IMDS_", "MSI_")


class FakeHttpClient(HttpClient):
    """An HTTP client that returns canned responses and records the requests.

    ``responses`` is keyed by URL substring, and the longest match wins. A value of None simulates a timeout.
    """

    def __init__(self, responses: dict[str, Any]) -> None:
        super().__init__()
        self.responses, self.seen = responses, []

    async def request(self, method, url, *, headers, body=None, **more):
        self.seen.append((method, url, headers))
        response = self.responses[max((part for part in self.responses if part in url), key=len)]
        if response is None:
            raise TransportError("no answer in time")
        return Response(200, (response if isinstance(response, str) else json.dumps(response)).encode())


@pytest.fixture(autouse=True)
def _isolate_from_clouds(monkeypatch, tmp_path):
    """Remove cloud credentials from the environment, and block connections to other machines."""
    for name in os.environ:
        if name.startswith(_PREFIXES):
            monkeypatch.delenv(name)
    with only_loopback(HOME=str(tmp_path)):
        yield

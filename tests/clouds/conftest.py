"""Clients of clouds that send nothing."""

from __future__ import annotations

import json
import os
from typing import Any

import pytest
from caveau.framework.http_client import HttpClient, Response, TransportError
from caveau.tests.auth.loopback import only_loopback

_PREFIXES = ("AWS_", "AZURE_", "CLOUDSDK_", "GCE_", "GOOGLE_", "IDENTITY_", "IMDS_", "MSI_")


class Asked(HttpClient):
    """Answers by itself, and remembers the requests. ``answers``: by the longest part of the URL. None: no answer."""

    def __init__(self, answers: dict[str, Any]) -> None:
        super().__init__()
        self.answers, self.seen = answers, []

    async def request(self, method, url, *, headers, body=None, **more):
        self.seen.append((method, url, headers))
        answer = self.answers[max((part for part in self.answers if part in url), key=len)]
        if answer is None:
            raise TransportError("no answer in time")
        return Response(200, (answer if isinstance(answer, str) else json.dumps(answer)).encode())


@pytest.fixture(autouse=True)
def _nobody(monkeypatch, tmp_path):
    """The environment names no credentials, and no test reaches another machine."""
    for name in os.environ:
        if name.startswith(_PREFIXES):
            monkeypatch.delenv(name)
    with only_loopback(HOME=str(tmp_path)):
        yield

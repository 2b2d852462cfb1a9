"""Clients that stop reading large responses."""

import http.client
import os
from contextlib import ExitStack, closing
from urllib.parse import urlsplit

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

pytestmark = pytest.mark.long


def is_complete(response):
    try:
        return len(response.read()) > 10_000_000
    except http.client.IncompleteRead, ConnectionError:
        return False


@pytest.mark.parametrize("names", ["aaa", "abc"])
def test_only_responses_that_fill_the_memory_are_aborted(tmp_path, names):
    (config := tmp_path / "server.hcl").write_text('max_total_request_size = "32MiB"')
    with caveau_server(f"-config={config}") as server, ExitStack() as stack:
        for name in set(names):
            Api(server).write(f"secret/data/{name}", {"data": {str(n): os.urandom(500_000).hex() for n in range(10)}})
        responses = []
        for name in names:
            client = stack.enter_context(closing(http.client.HTTPConnection(urlsplit(server.address).netloc)))
            client.request("GET", f"/v1/secret/data/{name}", headers={"X-Vault-Token": server.token})
            responses.append(client.getresponse())
        complete = sum(map(is_complete, responses))
    if names == "aaa":
        assert complete == 3
    else:
        assert complete == 2

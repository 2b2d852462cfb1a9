"""A test can script a response and inspect what its client sent, and no request of one test reaches the next."""

import itertools
import json
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
import requests
from caveau.testing import Server, UnusedFaultWarning
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.waiting import until

ORDER = {"data": {"id": "7"}}


def send(server, method, path, **options):
    headers = {"X-Vault-Token": server.token, **options.pop("headers", {})}
    return requests.request(method, f"{server.address}/v1/{path}", headers=headers, timeout=120, **options)


def test_a_reset_ends_a_delayed_write_with_a_status_that_clients_do_not_retry(caveau):
    caveau.write("sys/dev/fail", {"delay": 60, "path": "secret/*"})
    with ThreadPoolExecutor() as pool:
        write = pool.submit(send, caveau, "POST", "secret/data/order", json=ORDER)
        until(lambda: caveau.received)
        caveau.reset()
        assert write.result().status_code == 410
    assert (caveau.requests, caveau.client.read("secret/data/order")) == ([], None)


def test_a_write_whose_body_arrives_after_a_reset_is_not_stored(caveau):
    body, address = json.dumps(ORDER).encode().ljust(100_000), urlsplit(caveau.address)
    with socket.create_connection((address.hostname, address.port)) as client:
        head = f"POST /v1/secret/data/order HTTP/1.1\r\nHost: a\r\nX-Vault-Token: {caveau.token}\r\n"
        client.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body[:5])
        until(lambda: caveau.requests)
        caveau.reset()
        client.sendall(body[5:])
        assert client.recv(12) == b"HTTP/1.1 410"
    assert caveau.client.read("secret/data/order") is None


def test_a_reset_ends_a_request_that_waits_for_another_server(caveau):
    caveau.write("sys/auth/jwt", {"type": "jwt"})
    with socket.create_server(("127.0.0.1", 0)) as provider, ThreadPoolExecutor() as pool:
        config = {"oidc_discovery_url": f"http://127.0.0.1:{provider.getsockname()[1]}"}
        write = pool.submit(send, caveau, "POST", "auth/jwt/config", json=config)
        with provider.accept()[0]:
            caveau.reset()
            assert write.result().status_code == 410
    assert caveau.requests == []


@pytest.mark.parametrize("method", ["POST", "put", ["PATCH", "POST"]])
def test_a_fault_for_writes_spares_reads(caveau, method):
    with caveau.failing(429, method=method, body={"errors": ["slow down"]}, headers={"Retry-After": 3}):
        writes = [send(caveau, verb, "secret/data/order", json=ORDER) for verb in ("POST", "PUT")]
        assert send(caveau, "GET", "sys/mounts").ok
    assert [(each.status_code, each.headers["Retry-After"], each.json()["errors"]) for each in writes] == [
        (429, "3", ["slow down"])
    ] * 2


def test_a_fault_for_lists_matches_both_of_their_forms(caveau):
    with caveau.failing(503, method="LIST"):
        assert send(caveau, "LIST", "sys/policies/acl").status_code == 503
        assert send(caveau, "GET", "sys/policies/acl?list=true").status_code == 503
        assert send(caveau, "GET", "sys/mounts?list=false").ok


def test_a_fault_can_be_the_page_of_a_proxy(caveau):
    with caveau.failing(200, body="<h1>Log in</h1>", headers={"Content-Type": "text/html"}):
        response = send(caveau, "GET", "secret/data/order")
    assert (response.status_code, response.headers["Content-Type"], response.text) == (
        200,
        "text/html",
        "<h1>Log in</h1>",
    )


@pytest.mark.parametrize(
    "fault",
    [
        {"status": 200}, {"body": "no status"}, {"status": 503, "method": 7}, {"status": 503, "headers": ["a"]},
        {"status": 503, "headers": {"A": "b\r\nC: d"}}, {"status": 503, "headers": {"A b": "c"}},
        {"status": 503, "headers": {"content-length": "1"}}, {"status": []}, {"status": [500, 204]},
        {"status": [500, "x"]}, {"status": [500, 429], "times": 1}, {"status": [{"headers": {"A": "b"}}]},
        {"status": [{"status": 500, "delay": 1}]}, {"status": [{"status": 500, "headers": {"A": "b\r\nC: d"}}]},
    ],
)  # fmt: skip
def test_a_fault_that_cannot_be_sent_is_rejected(caveau, fault):
    with pytest.raises(RuntimeError, match="400"):
        caveau.write("sys/dev/fail", fault)


def outcome(server):
    try:
        return send(server, "GET", "sys/mounts").status_code
    except requests.ConnectionError:
        return "dropped"


ONCE = {
    400: {"status": 400},
    500: {"status": 500, "delay": 0.001},
    "request": {"drop": "request"},
    "response": {"drop": "response"},
}


@pytest.mark.parametrize("names", list(itertools.permutations(ONCE, 2)), ids=str)
def test_overlapping_faults_are_each_sent_once(caveau, names):
    caveau.write("sys/dev/fail", [{"delay": 0.001, "times": 1}, *(ONCE[name] | {"times": 1} for name in names)])
    first = outcome(caveau)
    counts = [fault["triggered"] for fault in send(caveau, "GET", "sys/dev/fail").json()["faults"]]
    assert (counts[0], sum(counts)) == (1, 2)
    expected = [name if isinstance(name, int) else "dropped" for name in names]
    assert first == expected[counts[2]]
    assert [outcome(caveau), outcome(caveau)] == [expected[counts[1]], 200]


def test_a_list_of_statuses_is_sent_in_order_and_must_be_used_up(caveau):
    with caveau.failing([500, 429]):
        assert [outcome(caveau) for _ in range(3)] == [500, 429, 200]
    with pytest.warns(UnusedFaultWarning, match="only 1 of 2 requests"), caveau.failing([500, 429]):
        assert outcome(caveau) == 500


@pytest.mark.parametrize("shared", [{}, {"headers": {"Retry-After": 3}}, {"body": {"errors": ["busy"]}}], ids=str)
def test_a_success_between_failures_is_a_real_response(caveau, shared):
    with caveau.failing([500, 200, 429], **shared):
        first, success, last = (send(caveau, "POST", "secret/data/order", json=ORDER) for _ in range(3))
    assert (first.status_code, last.status_code) == (500, 429)
    assert (success.json()["data"]["version"], success.headers.get("Retry-After")) == (1, None)
    assert last.headers.get("Retry-After") == ("3" if "headers" in shared else None)
    assert (last.json()["errors"] == ["busy"]) == ("body" in shared)


def test_each_step_has_its_own_headers_and_body(caveau):
    steps = [
        {"status": 429, "headers": {"Retry-After": 1}},
        {"status": 200, "headers": {"Retry-After": 2}},
        {"status": 200, "body": "Log in"},
        503,
    ]
    with caveau.failing(steps, headers={"Retry-After": 9}):
        responses = [send(caveau, "GET", "sys/mounts") for _ in range(5)]
    assert [(each.status_code, each.headers.get("Retry-After")) for each in responses] == [
        (429, "1"), (200, "2"), (200, None), (503, "9"), (200, None),
    ]  # fmt: skip
    assert ("secret/" in responses[1].json()["data"], responses[2].text) == (True, "Log in")


def test_only_a_failure_has_the_body_of_an_error(caveau):
    with caveau.failing(200, headers={"A": "b"}):
        assert "secret/" in send(caveau, "GET", "sys/mounts").json()["data"]
    with caveau.failing(307, headers={"Location": "/v1/sys/health"}):
        assert send(caveau, "GET", "sys/mounts", allow_redirects=False).text == ""
    with caveau.failing([200, 200], body="Log in"):
        assert [send(caveau, "GET", "sys/mounts").text for _ in range(2)] == ["Log in"] * 2


def test_a_hidden_fault_is_reported_as_unused(caveau):
    with pytest.warns(UnusedFaultWarning, match="no request"), caveau.failing(400), caveau.failing(500):
        assert outcome(caveau) == 500


def test_clearing_the_requests_keeps_the_data_and_the_faults(caveau):
    caveau.seed({"secret/order": ORDER})
    with caveau.failing([500, 429]):
        assert outcome(caveau) == 500
        caveau.clear_requests()
        assert (caveau.requests, caveau.received) == ([], [])
        assert outcome(caveau) == 429
    assert [request.status for request in caveau.received] == [429]
    assert caveau.client.read("secret/data/order")


def test_the_helpers_work_during_a_fault(caveau):
    with caveau.failing(418, times=1):
        token = caveau.expired_token()
        caveau.seal()
        assert [outcome(caveau), outcome(caveau)] == [418, 503]
    caveau.unseal()
    assert send(caveau, "GET", "sys/mounts", headers={"X-Vault-Token": token}).status_code == 403


def test_seed_works_during_a_fault_and_does_not_use_it_up(caveau):
    with caveau.failing(503, times=1):
        caveau.seed({"secret/order": {"id": "8"}, "database/creds/shop": {"ttl": "1h", "data": {"password": "a"}}})
        statuses = [send(caveau, "GET", "secret/data/order").status_code for _ in range(2)]
    assert statuses == [503, 200]
    assert [request.status for request in caveau.received] == statuses
    assert "POST secret/data/order" in caveau.requests


def test_write_sees_a_fault(caveau):
    with caveau.failing(503), pytest.raises(RuntimeError, match="503"):
        caveau.write("secret/data/order", ORDER)


def test_each_request_is_recorded_with_its_details(caveau):
    body = {"data": {"number": 2**70}, "options": {"cas": 0}}
    send(caveau, "POST", "secret/data/a%20b?x=1&x=&y=2", json=body, headers={"X-Trace": "7"})
    with caveau.failing(500):
        send(caveau, "PUT", "secret/data/failed", data=iter([b'{"chunked":', b" true}"]))
    with caveau.dropping(), pytest.raises(requests.ConnectionError):
        send(caveau, "POST", "secret/data/dropped", json=ORDER)
    send(caveau, "POST", "secret/data/text", data=b"\xff", headers={"X-Trace": b"\xff"})
    first, *others = caveau.received
    assert first[:3] == ("POST", "secret/data/a b", {"x": ["1", ""], "y": ["2"]})
    assert (first.headers["x-trace"], first.json, first.status) == ("7", body, 200)
    assert [(each.json, each.status) for each in others] == [({"chunked": True}, 500), (ORDER, None), (None, 400)]
    assert caveau.requests[0] == "POST secret/data/a%20b?x=1&x=&y=2"


def test_the_recorded_details_are_bounded(caveau):
    with caveau.failing(500):
        for number in range(300):
            send(caveau, "POST", f"secret/data/{number}", json="x" * 60_000)
    assert send(caveau, "POST", "secret/data/large", json={"data": {"a": "x" * 70_000}}).ok
    *kept, large = caveau.received
    assert (len(caveau.requests), large.json, kept[-1].path) == (301, None, "secret/data/299")
    assert 250 < len(kept) < 280


def test_a_static_role_is_seeded_without_a_lease(tmp_path):
    credentials = {"lease": False, "data": {"password": "a", "ttl": 60}}
    (tmp_path / "seed.json").write_text(json.dumps({"database/static-creds/file": credentials}))
    with Server(f"-dev-seed={tmp_path}/seed.json") as server:
        server.seed({"ldap/static-cred/call": credentials})
        for path in ("database/static-creds/file", "ldap/static-cred/call"):
            response = server.client.read(path)
            assert (response["data"], response["lease_id"]) == (credentials["data"], "")


def test_a_dev_server_needs_a_token_for_generate_root_as_vault_does(caveau):
    assert send(caveau, "GET", "sys/generate-root/attempt").ok
    assert not send(caveau, "GET", "sys/generate-root/attempt", headers={"X-Vault-Token": ""}).ok


@pytest.mark.slow
def test_the_setting_for_flags_keeps_the_seed_and_plain_clients_trust_the_server(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\ncaveau_flags = -dev-tls\ncaveau_seed = seed.json\n")
    (tmp_path / "seed.json").write_text(json.dumps({"secret/order": {"id": "7"}}))
    (tmp_path / "test_shop.py").write_text(
        "import hvac\n"
        "def test_it(caveau_env):\n"
        "    assert caveau_env.address.startswith('https:')\n"
        "    assert hvac.Client().read('secret/data/order')['data']['data'] == {'id': '7'}\n"
    )
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-Werror", "-pno:asyncio", f"--basetemp={tmp_path}/tmp"],
        cwd=tmp_path, env=clean_environment(tmp_path), capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout

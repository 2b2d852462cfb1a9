"""Three server processes on each store, whose leader fails. No server may accept what its successor has revoked."""

import asyncio
import signal

import aiohttp
import pytest
from caveau.tests.server.cluster.rounds import NODES, three_servers
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.timing

SECRET = "lab/secret"
_PATIENT = aiohttp.ClientTimeout(total=60)
_IMPATIENT = aiohttp.ClientTimeout(total=1)


@pytest.fixture(autouse=True)
def _loop_never_blocks() -> None:
    """Allow blocking calls. The servers are separate processes, and this loop only starts them and writes files."""


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("database", ["raft", "postgresql"], indirect=True)
async def test_no_server_serves_stale_data_or_accepts_a_spent_token(tmp_path, database):
    async with three_servers(tmp_path, database) as (cluster, cuts):
        policy = {"policy": 'path "lab/*" { capabilities = ["read"] }'}
        await cluster.request_with_retries(0, "PUT", "sys/policies/acl/reader", policy)
        for fault in ("step-down", "kill", "freeze", "partition"):
            if fault != "partition" or cuts or cluster.relays:
                await _fail_leader(cluster, cuts, fault)
        await _cut_off_standby(cluster)


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("database", ["raft", "postgresql"], indirect=True)
async def test_a_write_is_never_executed_late(tmp_path, database):
    async with three_servers(tmp_path, database) as (cluster, _):
        await _step_down_under_load(cluster)
        leader = await cluster.wait_for_leader()
        standby = (leader + 1) % len(NODES)
        await cluster.request_with_retries(standby, "POST", SECRET, {"value": "first"})
        cluster.servers[leader].signal(signal.SIGSTOP)
        forwarded = asyncio.create_task(cluster.request(standby, "POST", SECRET, {"value": "forwarded"}, _PATIENT))
        with pytest.raises(TimeoutError):
            await cluster.request(leader, "POST", SECRET, {"value": "direct"}, _IMPATIENT)
        await forwarded
        await cluster.request_with_retries(standby, "POST", SECRET, {"value": "acknowledged"})
        cluster.servers[leader].signal(signal.SIGCONT)
        for _ in range(10):  # these follow the old requests through the woken node
            await cluster.request_with_retries(leader, "POST", "lab/probe", {"a": "b"})
        assert (await cluster.request_with_retries(standby, "GET", SECRET))["data"] == {"value": "acknowledged"}


async def _step_down_under_load(cluster):
    """Every write must succeed, and be stored exactly once."""
    await cluster.request_with_retries(0, "POST", "sys/mounts/versions", {"type": "kv-v2"})
    responses, is_done = [], False

    async def write(node):
        while not is_done:
            responses.append(await cluster.request(node, "POST", "versions/data/a", {"data": {}}, _PATIENT))

    writers = asyncio.gather(*map(write, [*NODES, *NODES]))
    for _ in range(3):
        await cluster.request_with_retries(await cluster.wait_for_leader(), "PUT", "sys/step-down")
        enough = len(responses) + 30
        await eventually(lambda enough=enough: len(responses) > enough)
    is_done = True
    await writers
    assert [response for response in responses if response[0] != 200] == []
    assert sorted(body["data"]["version"] for _, body in responses) == list(range(1, len(responses) + 1))


async def _cut_off_standby(cluster):
    """A standby that cannot learn of revocations must accept no token, even for routes about itself."""
    standby = (await cluster.wait_for_leader() + 1) % len(NODES)
    assert (await _definite_response(cluster, standby, "GET", "sys/loggers"))[0] == 200
    if cluster.relays:
        cluster.relays[standby].cut()
    else:
        for other in set(NODES) - {standby}:
            cluster.servers[other].signal(signal.SIGKILL)
    async with asyncio.timeout(120):
        while (await _attempt(cluster, standby, "GET", "sys/health?standbyok=true&perfstandbyok=true"))[0] != 474:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    requests = [("GET", SECRET), ("GET", "sys/loggers"), ("PUT", "sys/seal")]
    responses = await asyncio.gather(*(cluster.request(standby, *request, None, _PATIENT) for request in requests))
    assert [status for status, _ in responses] == [503] * len(requests)
    assert (await cluster.request(standby, "GET", "sys/seal-status", None, _PATIENT))[1]["sealed"] is False


async def _fail_leader(cluster, cuts, fault):
    """Change a secret and spend tokens while the leader is out, and then check every server."""
    await cluster.request_with_retries(0, "POST", SECRET, {"value": f"before {fault}"})
    revoked, spent_before, spent_after, contested = [await _create_token(cluster, uses) for uses in (0, 1, 1, 1)]
    for node in NODES:  # fills the caches
        assert (await _definite_response(cluster, node, "GET", SECRET, revoked))[0] == 200
    await _definite_response(cluster, 0, "GET", SECRET, spent_before)
    leader = await cluster.wait_for_leader()
    survivor = (leader + 1) % len(NODES)

    await _inject(cluster, cuts, fault, leader)
    await _definite_response(cluster, survivor, "POST", "lab/probe", body={"a": "b"}, request_timeout=_IMPATIENT)
    await cluster.request_with_retries(survivor, "POST", SECRET, {"value": fault})
    await cluster.request_with_retries(survivor, "POST", "auth/token/revoke", {"token": revoked})
    await _definite_response(cluster, survivor, "GET", SECRET, spent_after)

    forbidden = [
        ("GET", SECRET, revoked, None),
        ("POST", "sys/capabilities-self", revoked, {"paths": [SECRET]}),  # not a read, but commits nothing
        ("GET", SECRET, spent_before, None),
        ("GET", SECRET, spent_after, None),
    ]
    # These requests are the first thing that a frozen leader sees. A partitioned one gets them while it is cut off.
    early_read = asyncio.create_task(_attempt(cluster, leader, "GET", SECRET))
    early_requests = [asyncio.create_task(_attempt(cluster, leader, *request)) for request in forbidden]
    await asyncio.wait([early_read, *early_requests], timeout=0.3)
    await _recover(cluster, cuts, fault, leader)
    status, response = await early_read
    assert status == 503 or response["data"] == {"value": fault}, fault
    assert {status for status, _ in await asyncio.gather(*early_requests)} <= {403, 503}, fault

    for node in NODES:
        assert (await _definite_response(cluster, node, "GET", SECRET))[1]["data"] == {"value": fault}, fault
        for request in forbidden:
            assert (await _definite_response(cluster, node, *request))[0] == 403, (fault, request)
    attempts = await asyncio.gather(*(_attempt(cluster, node, "GET", SECRET, contested) for node in [*NODES, *NODES]))
    statuses = [status for status, _ in attempts]
    assert statuses.count(200) == 1 or (200 not in statuses and 503 in statuses), (fault, statuses)


async def _inject(cluster, cuts, fault, leader):
    if fault == "step-down":
        await cluster.request_with_retries(leader, "POST", "sys/step-down")
    elif fault == "partition":
        if cluster.relays:
            cluster.relays[leader].cut()
        for other in set(NODES) - {leader} if cuts else ():
            await cuts.cut(leader, other)
            await cuts.cut(other, leader)
    else:
        cluster.servers[leader].signal(signal.SIGKILL if fault == "kill" else signal.SIGSTOP)


async def _recover(cluster, cuts, fault, leader):
    if fault == "kill":
        await cluster.servers[leader].wait()
        await cluster.launch(leader)
        await cluster.unseal(leader)
    elif fault == "freeze":
        cluster.servers[leader].signal(signal.SIGCONT)
    elif fault == "partition":
        if cluster.relays:
            cluster.relays[leader].heal()
        if cuts:
            await cuts.heal()


async def _create_token(cluster, uses):
    response = await cluster.request_with_retries(
        0, "POST", "auth/token/create", {"policies": ["reader"], "num_uses": uses}
    )
    return response["auth"]["client_token"]


async def _attempt(cluster, node, method, path, token="", body=None, request_timeout=_PATIENT):
    """Send one request. A server that does not respond counts as unavailable."""
    try:
        return await cluster.request(node, method, path, body, request_timeout, token)
    except OSError, aiohttp.ClientError, TimeoutError:
        return 503, None


async def _definite_response(cluster, node, *arguments, **options):
    """Repeat a request until the server is available, and return the status and the body."""
    async with asyncio.timeout(120):
        while (response := await _attempt(cluster, node, *arguments, **options))[0] == 503:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    return response

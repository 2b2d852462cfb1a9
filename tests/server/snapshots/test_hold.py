"""A restored copy waits while its original responds, and resumes when that has been silent for an hour."""

import asyncio
import random
import secrets
import shutil
from contextlib import asynccontextmanager
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
from aiohttp import web
from caveau.server.snapshots import hold, site
from caveau.tests.simulation.servers import poll, three_servers

pytestmark = pytest.mark.simulated

SCHEDULE = "sys/storage/raft/snapshot-auto/config/often"
PROBE_SECONDS, SHORT_HOUR = 5, 60


@pytest.fixture
def short_hour(monkeypatch):
    monkeypatch.setattr(hold, "_PROBE_INTERVAL_SECONDS", PROBE_SECONDS)
    monkeypatch.setattr(hold, "_PROBE_TIMEOUT_SECONDS", 1.0)
    monkeypatch.setattr(hold, "_MAX_SILENCE_SECONDS", SHORT_HOUR)


class Trial:
    """A server ``a`` and its snapshot, in which a lease has expired and a schedule is due."""

    def __init__(self, servers, backups):
        self.servers, self.original, self._backups = servers, servers.nodes["a"], backups

    async def prepare(self):
        node = self.original
        await node.write("sys/mounts/ssh", type="ssh")
        await node.write("ssh/roles/a", key_type="otp", default_user="a", cidr_list="10.0.0.0/8")
        await node.write("sys/mounts/ssh/tune", default_lease_ttl="20s")
        await node.write(SCHEDULE, interval="24h", storage_type="local", path_prefix=str(self._backups))
        await poll(lambda: self.has_stored(node))
        await node.write("ssh/creds/a", ip="10.0.0.1")
        self.snapshot = await self.save(node)
        self.servers.skip(30)

    async def save(self, node):
        url = f"{node.url}/v1/sys/storage/raft/snapshot"
        async with node._session.get(url, headers={"X-Vault-Token": node.token}) as response:
            return await response.read()

    async def restore(self, node, snapshot=None):
        url = f"{node.url}/v1/sys/storage/raft/snapshot-force"
        headers = {"X-Vault-Token": node.token}
        async with node._session.post(url, data=snapshot or self.snapshot, headers=headers) as response:
            assert response.status == 204, await response.text()

    async def start_copy(self, name="copy", snapshot=None):
        node = self.servers.add_spare(name)
        node.retries_join, node.token = False, self.original.token
        node.machine.clock.skipped = self.original.machine.clock.skipped
        await node.start()
        await self.restore(node, snapshot)
        await self.unseal(node)
        return node

    async def unseal(self, node):
        await self.servers.unseal(node.name)

        async def serves():
            return (await node.get("sys/mounts"))[0] == 200

        await poll(serves)

    async def restart(self, node, *, crash=False):
        await (node.crash() if crash else node.stop())
        await node.start()
        await self.unseal(node)

    async def has_stored(self, node):
        return bool((await node.get(SCHEDULE.replace("config", "status")))[1]["data"].get("last_snapshot_url"))

    async def has_revoked(self, node):
        return (await node.request("GET", "sys/leases/lookup/ssh/creds/a?list=true"))[0] == 404

    async def assert_held(self, node):
        problems = (await node.get("sys/problems"))[1]["data"]["problems"]
        assert [problem["kind"] for problem in problems] == ["restored_copy"]
        assert (await self.has_revoked(node), await self.has_stored(node)) == (False, False)

    async def assert_resumes(self, node, seconds=10):
        async def has_resumed():
            return await self.has_revoked(node) and await self.has_stored(node)

        await poll(has_resumed, seconds=seconds, problem=lambda: node.log)
        assert not {"restored_copy", "storage_backup"} & node.problems.counts().keys(), node.log


@asynccontextmanager
async def trial_in(folder, names="a"):
    async with three_servers(folder, names=names) as servers:
        await (trial := Trial(servers, folder / "backups")).prepare()
        yield trial


@pytest.mark.slow
async def test_a_copy_waits_until_the_original_has_been_silent_for_an_hour(tmp_path):
    async with trial_in(tmp_path) as trial:
        copy = await trial.start_copy()
        await asyncio.sleep(30)
        await trial.assert_held(copy)
        assert (await trial.has_revoked(trial.original), trial.original.problems.counts()) == (True, {})
        await trial.original.stop()
        await asyncio.sleep(3590)
        await trial.assert_held(copy)
        await asyncio.sleep(90)
        await trial.assert_resumes(copy)


async def test_the_command_that_the_problem_names_ends_the_hold_for_good(tmp_path, short_hour):
    async with trial_in(tmp_path) as trial:
        copy = await trial.start_copy()
        await asyncio.sleep(PROBE_SECONDS)
        (problem,) = (await copy.get("sys/problems"))[1]["data"]["problems"]
        assert trial.original.url in problem["cause"]
        path = problem["advice"].rpartition("caveau delete ")[2].rstrip("`.")
        token = (await copy.write("auth/token/create", policies=["default"]))["auth"]["client_token"]
        assert (await copy.request("DELETE", path, token=token))[0] == 403
        held_snapshot = await trial.save(copy)
        assert (await copy.request("DELETE", path))[0] == 204
        await trial.assert_resumes(copy)
        await trial.restart(copy)
        await asyncio.sleep(2)  # so that the next snapshot gets another name
        await trial.restore(copy, held_snapshot)
        await asyncio.sleep(3 * PROBE_SECONDS)
        await trial.assert_resumes(copy)


async def test_a_recovery_resumes_immediately_and_waits_if_the_original_returns(tmp_path, short_hour):
    async with trial_in(tmp_path) as trial:
        await trial.original.stop()
        copy = await trial.start_copy()
        await trial.assert_resumes(copy)
        await trial.servers.start("a")
        await asyncio.sleep(2 * PROBE_SECONDS)
        assert "restored_copy" in copy.problems.counts()


async def test_a_second_restore_and_a_copy_of_the_copy_wait_too(tmp_path, short_hour):
    async with trial_in(tmp_path) as trial:
        copy = await trial.start_copy()
        await trial.restore(copy)
        await asyncio.sleep(PROBE_SECONDS)
        assert not await trial.has_revoked(copy)
        snapshot = await trial.save(copy)
        await copy.stop()
        second = await trial.start_copy("second", snapshot)
        await asyncio.sleep(PROBE_SECONDS)
        await trial.assert_held(second)


@pytest.mark.parametrize("is_other_machine", [False, True])
async def test_a_copied_directory_waits_but_its_restarted_original_does_not(tmp_path, short_hour, is_other_machine):
    async with trial_in(tmp_path) as trial:
        original, copy = trial.original, trial.servers.add_spare("copy")
        await original.write("ssh/creds/a", ip="10.0.0.1")
        await original.stop()
        await asyncio.to_thread(shutil.copytree, original.home / "data", copy.home / "data")
        copy.retries_join, copy.token, copy.name = False, original.token, original.name
        trial.servers.skip(30)
        with pytest.MonkeyPatch.context() as patch:
            if is_other_machine:
                patch.setattr(site, "_machine", lambda: ["a new network card"])
            await original.start()
            await trial.unseal(original)
        await copy.start()
        await trial.servers.unseal("copy")
        await asyncio.sleep(2 * PROBE_SECONDS)
        assert (await trial.has_revoked(original), "restored_copy" in original.problems.counts()) == (True, False)
        assert (await trial.has_revoked(copy), "restored_copy" in copy.problems.counts()) == (False, True)


async def test_a_cluster_recognizes_its_own_nodes_at_the_old_address(tmp_path, short_hour):
    async with trial_in(tmp_path, "abc") as trial:
        servers = trial.servers
        for name in "bca":
            await servers.nodes[name].stop()
            await asyncio.to_thread(servers.nodes[name].home.rename, tmp_path / f"dead-{name}")
        await trial.original.start()
        await trial.restore(trial.original)
        await trial.unseal(trial.original)
        for name in "bc":
            await servers.start(name)
        await asyncio.sleep(10)
        await trial.original.write("sys/step-down")
        await asyncio.sleep(4 * PROBE_SECONDS)
        leader = servers.nodes[await servers.leader()]
        assert leader is not trial.original
        await trial.restore(leader)
        await asyncio.sleep(2 * PROBE_SECONDS)
        await trial.assert_resumes(servers.nodes[await servers.leader()])
        assert not any("has a copy of the data of" in node.log for node in servers.nodes.values())


@pytest.mark.parametrize("body", [b"<html>", b"[]", b'{"cluster_id": "other", "caveau_instance_id": "1"}'])
async def test_a_stranger_at_the_old_address_gets_no_credential_and_causes_no_hold(tmp_path, short_hour, body):
    requests = []

    async def respond(request):
        requests.append((request.method, request.path_qs, *sorted(request.headers)))
        return web.Response(body=body)

    async with trial_in(tmp_path) as trial:
        await trial.original.stop()
        await (runner := web.ServerRunner(web.Server(respond))).setup()
        await web.TCPSite(runner, "127.0.0.1", trial.original._port).start()
        await trial.assert_resumes(await trial.start_copy())
        await asyncio.sleep(SHORT_HOUR + 3 * PROBE_SECONDS)
        probes = len(requests)
        await asyncio.sleep(3 * PROBE_SECONDS)
        await runner.cleanup()
    assert len(requests) == probes
    assert {*requests} == {("GET", "/v1/sys/health", "Accept", "Accept-Encoding", "Host", "User-Agent")}


@pytest.mark.slow
@pytest.mark.parametrize("run", [*range(3), *(pytest.param(run, marks=pytest.mark.long) for run in range(3, 60))])
async def test_the_hold_outlasts_any_faults_and_then_ends(tmp_path, short_hour, run):
    rng = random.Random(f"{run} {secrets.token_hex()}")  # which follows from the seed

    async def disturb(node):
        fault = rng.choice(["restart", "crash", "pause", "seal"])
        if fault == "pause":
            await node.pause(rng.uniform(1, SHORT_HOUR / 4))
        elif fault == "seal":
            await node.write("sys/seal")
            await asyncio.sleep(rng.uniform(0, SHORT_HOUR / 4))
            await trial.unseal(node)
        else:
            await trial.restart(node, crash=fault == "crash")

    async with trial_in(tmp_path) as trial:
        copy, original = await trial.start_copy(), trial.original
        for _ in range(rng.randrange(2, 6)):
            await asyncio.sleep(rng.uniform(1.5, 3) * PROBE_SECONDS)
            await disturb(rng.choice([copy, original]))
            await trial.assert_held(copy)
        await copy.stop()  # its downtime is not silence
        await original.stop()
        trial.servers.skip(rng.choice([0, 7200]))
        await trial.servers.start(copy.name)
        await asyncio.sleep(SHORT_HOUR / 2)
        await trial.assert_held(copy)
        # No run of the copy is long enough to end the hold, so the silence must add up.
        for _ in range(3):
            await disturb(copy)
            await asyncio.sleep(rng.uniform(0.35, 0.5) * SHORT_HOUR)
        await trial.assert_resumes(copy)


async def test_a_failover_keeps_the_instance_id_so_that_no_lagging_node_looks_like_an_original(tmp_path):
    async with three_servers(tmp_path) as servers:
        old = servers.nodes[await servers.leader()]
        instance_id = (await old.get("sys/health"))[1]["caveau_instance_id"]
        await old.stop()
        new = servers.nodes[await servers.leader()]
        await asyncio.sleep(PROBE_SECONDS)
        assert (await new.get("sys/health"))[1]["caveau_instance_id"] == instance_id


async def test_the_original_is_also_found_under_its_other_names(tmp_path, short_hour, monkeypatch):
    load = hold.Origin.load
    monkeypatch.setattr(hold.Origin, "load", lambda raw: replace(load(raw), addresses=()))  # api_addr is of no use
    async with trial_in(tmp_path) as trial:
        original = trial.original
        port = urlsplit(original.url).port
        await original.write("sys/config/address", address=f"http://127.0.0.2:{port}", other_names=["::1", "127.0.0.1"])
        copy = await trial.start_copy(snapshot=await trial.save(original))

        async def is_held():
            return "restored_copy" in copy.problems.counts()

        await poll(is_held, problem=lambda: copy.log)

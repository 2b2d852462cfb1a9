"""A job's problem appears when its counterpart breaks, and clears when that works again.

Jobs that need a cluster, a plugin or another service are tested in the same way next to their other tests.
"""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest
from caveau.common.errors import PermissionDenied, StoreError
from caveau.framework.concurrency.tasks import cancel_and_wait
from caveau.server.config.model import AnomalyDetectionConfig
from caveau.server.notifications import notifier
from caveau.server.process.certificates.renewer import CertificateRenewer
from caveau.server.seal import rotation
from caveau.server.sys import usage
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.events.webhooks.conftest import HOOK, write
from caveau.tests.server.events.webhooks.conftest import receiver as receiver
from caveau.tests.server.harness import Server
from caveau.tests.server.leasing import mount
from caveau.tests.storage.doubles import FailingStore
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

SCHEDULE = "sys/storage/raft/snapshot-auto/config/daily"


class Disk(FailingStore):
    """Also fails to list the folders whose path contains ``unreadable``."""

    unreadable: str | None = None

    async def list(self, prefix, after="", limit=0):
        if self.unreadable is not None and self.unreadable in prefix:
            raise StoreError("input/output error")
        return await super().list(prefix, after, limit)

    async def keys(self, prefix, after="", limit=0):
        await self.list(prefix, limit=1)
        return await super().keys(prefix, after, limit)


@pytest.fixture
async def server():
    server = await Server(Disk(), disable_cache=True).start(("kv-v2",))
    yield server
    server.store.failing, server.store.unreadable = False, None
    await server.core.stop()


@pytest.fixture
async def sqlite_server(tmp_path):
    store = SqliteStore(tmp_path / "caveau.db")
    await store.open()
    server = await Server(store).start()
    yield server
    await server.core.stop()
    await store.close()


async def listed(server, **options):
    return (await server.call("read", "sys/problems", **options)).data["problems"]


async def test_a_failing_backup_is_shown_to_those_who_may_see_it(sqlite_server, receiver, tmp_path):
    server = sqlite_server
    await server.call("update", HOOK, {"url": receiver.url, "event_types": ["server/*"]})
    schedule = {"storage_type": "local", "path_prefix": str(tmp_path / "usb/backups"), "interval": "1h"}
    await server.call("update", SCHEDULE, schedule)
    await eventually(lambda: server.core.schedules.statuses["daily"].good)
    assert await listed(server) == []
    await asyncio.to_thread((tmp_path / "usb").rename, tmp_path / "away")
    await asyncio.to_thread((tmp_path / "usb").touch)
    server.clock.advance(3600)
    await server.core.schedules.take_due_snapshots()

    (problem,) = await listed(server)
    assert (problem["kind"], problem["subject"]) == ("storage_backup", "daily")
    assert "Not a directory" in problem["cause"]
    event = (await receiver.next()).event
    assert event["event_type"] == "server/problem"
    assert problem.items() <= event["event"]["metadata"].items()
    public = (await server.call("read", "sys/health", token="")).data
    assert (public["problem_count"], public["backup_failing"], "daily" in str(public)) == (1, True, False)
    await server.policy("reader", 'path "sys/*" { capabilities = ["read"] }')
    with pytest.raises(PermissionDenied):
        await listed(server, token=await server.token(["reader"]))

    server.clock.advance(3600)
    await server.core.schedules.take_due_snapshots()
    assert [again["since"] for again in await listed(server)] == [problem["since"]]
    await asyncio.to_thread((tmp_path / "usb").unlink)
    await server.call("update", SCHEDULE, schedule)
    assert (await receiver.next()).event["event_type"] == "server/resolved"
    assert "problem_count" not in (await server.call("read", "sys/health")).data


async def test_a_scheduled_job_that_hangs_is_a_problem_until_it_finishes(server, monkeypatch):
    monkeypatch.setattr("caveau.framework.problems._MAX_RUN_SECONDS", 0.001)
    expiry, responds = server.tenant.expiry, asyncio.Event()
    expiry.jobs["probe"] = lambda due: responds.wait()

    async def add(txn):
        expiry.add(txn, server.clock.time() - 1, "probe", "db")

    await server.tenant.store.run(add)
    await expiry.reap(server.clock.time(), wait=False)
    await appears(server.core, "overdue", "probe/db a revocation, rotation or other scheduled job has been running")
    del expiry.jobs["probe"]
    expiry.txn_handlers["probe"] = lambda txn, id_: asyncio.sleep(0)
    responds.set()
    await clears(server.core, "overdue")


@pytest.mark.parametrize("target", ["prefix", "token"])
async def test_the_revocation_of_many_leases_is_overdue_only_without_progress(server, monkeypatch, target):
    clock, waiting = SimpleNamespace(now=0), asyncio.Queue()
    monkeypatch.setattr("caveau.framework.problems.time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr("caveau.server.access.leases.revocations._MAX_CONCURRENT_REVOCATIONS", 1)
    users, token = await mount(server), await server.token(["root"])
    for _ in range(4):
        await server.call("read", "db/creds/web", token=token)
    (engine,) = (each.engine for each in server.tenant.routing.router if each.point == "db/")
    revoke = engine.revoke

    async def revoke_slowly(*arguments):
        waiting.put_nowait(responds := asyncio.Event())
        await responds.wait()
        await revoke(*arguments)

    monkeypatch.setattr(engine, "revoke", revoke_slowly)
    path = "sys/leases/revoke-prefix/db" if target == "prefix" else "auth/token/revoke"
    await server.call("update", path, {"sync": False, "token": token})
    server.clock.advance(1)
    await server.tenant.expiry.reap(server.clock.time(), wait=False)
    for seconds in (600, 600, 901, 600):
        responds = await waiting.get()
        clock.now += seconds
        assert ("overdue" in server.core.problems.counts()) == (seconds > 900)
        responds.set()
    await eventually(lambda: not users.present)


async def test_a_rotation_that_hangs_is_a_problem_until_the_seal(server, monkeypatch):
    await server.call("update", "sys/mounts/slow", {"type": "transit"})
    await server.call("update", "slow/keys/app", {"auto_rotate_period": "1h"})
    (engine,) = (mount.engine for mount in server.tenant.routing.router if mount.point == "slow/")
    monkeypatch.setattr(engine, "due", lambda *_: asyncio.Event().wait())
    monkeypatch.setattr("caveau.framework.problems._MAX_RUN_SECONDS", 0.001)
    server.clock.advance(7200)
    await server.tenant.expiry.reap(server.clock.time(), wait=False)
    await appears(server.core, "overdue", "other scheduled job has been running")
    await server.seal()
    await clears(server.core, "overdue")


@pytest.mark.parametrize("work", ["TLS certificate", "notification", "encryption key"])
async def test_periodic_work_that_hangs_is_a_problem_until_it_is_stopped(server, monkeypatch, work):
    monkeypatch.setattr("caveau.framework.problems._MAX_RUN_SECONDS", 0.001)
    monkeypatch.setattr(notifier, "_CHECK_SECONDS", (0, 0))
    renewer = CertificateRenewer(server.core, SimpleNamespace(url="https://pi"), lambda: None, asyncio.Lock())
    seal = server.core.seal
    run, owner, step = {
        "TLS certificate": (renewer.run, renewer, "renew_if_due"),
        "notification": (notifier.Notifier(server.core).run, notifier.Notifier, "check"),
        "encryption key": (partial(rotation.maintain_periodically, seal, active=True), seal, "maintain"),
    }[work]
    monkeypatch.setattr(owner, step, lambda *_, **__: asyncio.Event().wait())
    task = asyncio.create_task(run())
    try:
        await appears(server.core, "overdue", work)
    finally:
        await cancel_and_wait(task)
    await clears(server.core, "overdue", work)


async def test_events_about_problems_require_sudo(server, receiver):
    rules = 'path "*" { capabilities = ["read", "list", "subscribe"]\n subscribe_event_types = ["*"] }'
    await server.policy("watch", rules + f'\npath "{HOOK}" {{ capabilities = ["create", "update", "sudo"] }}')
    token = await server.token(["watch"])
    await server.call("update", HOOK, {"url": receiver.url, "event_types": ["*"]}, token=token)
    server.core.problems.job("maintenance").fail("hidden")
    await write(server, "a")
    assert await receiver.paths(1) == ["kv-v2/data/a"]


async def test_the_list_is_bounded_and_reveals_no_secrets(server):
    for number in range(100):
        server.core.problems.job("maintenance", str(number)).fail(f"rejected {server.root} {'x' * 9000}")
    with server.core.problems.job("cleanup").attempt("failed"):
        int("hunter2")
    problems = await listed(server)
    assert [problem["kind"] for problem in problems] == ["maintenance"] * 20 + ["cleanup"]
    assert server.root not in str(problems)
    assert "hunter2" not in str(problems)
    assert len(problems[0]["cause"]) <= 2000


async def test_control_characters_are_escaped(server):
    server.core.problems.job("maintenance", "a\x1b[2J").fail("b\udcff\u202e\n")
    assert [(problem["subject"], problem["cause"]) for problem in await listed(server)] == [
        (r"a\x1b[2J", r"b\udcff\u202e")
    ]


@pytest.mark.parametrize("path", ["sys/problems", "sys/problems/active-node"])
async def test_a_token_with_a_use_limit_is_denied_and_keeps_its_uses(server, path):
    token = await server.token(["root"], num_uses=1, ttl="1h")
    with pytest.raises(PermissionDenied):
        await server.call("read", path, token=token)
    assert (await server.lookup(token))["num_uses"] == 1


async def next_subjects(receiver, count):
    return [(await receiver.next()).event["event"]["metadata"]["subject"] for _ in range(count)]


async def test_one_namespace_neither_hides_other_problems_nor_floods_a_webhook(server, receiver):
    await server.call("update", HOOK, {"url": receiver.url, "event_types": ["server/*"]})
    subjects = [f"team/db{number}/lease" for number in range(22)]
    for subject in (*subjects, "db/lease"):
        server.core.problems.job("revocation", subject).fail("unreachable")
    assert "db/lease" in [problem["subject"] for problem in await listed(server)]
    assert await next_subjects(receiver, 21) == [*subjects[:20], "db/lease"]
    server.core.problems.clear("revocation", subjects[20])
    server.clock.advance(3600)
    server.core.problem_reports.refresh()
    assert await next_subjects(receiver, 1) == [subjects[21]]


async def test_a_webhook_learns_of_a_problem_that_began_during_the_unseal(server, receiver):
    def broken_engine(context):
        raise StoreError("broken")

    await server.call("update", HOOK, {"url": receiver.url, "event_types": ["server/*"]})
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.seal()
    server.core.core_engines["pki"] = broken_engine
    await server.unseal()
    server.core.problem_reports.refresh()
    assert await next_subjects(receiver, 1) == ["pki/"]


async def test_a_lasting_failure_is_logged_again(server, caplog):
    for _ in range(6):
        server.core.problems.job("maintenance").fail("still broken")
        server.clock.advance(61)
    assert caplog.messages.count("still broken") == 2


async def test_webhook(server, receiver):
    settings = {"url": receiver.url, "event_types": ["kv*"]}
    await server.call("update", HOOK, settings)
    receiver.down = True
    await write(server, "a")
    await appears(server.core, "webhook", "503")
    receiver.down = False
    await server.call("update", HOOK, settings)
    await clears(server.core, "webhook")
    receiver.statuses.append(410)
    await write(server, "b")
    await appears(server.core, "webhook", "410 Gone")
    await server.call("delete", HOOK)
    await clears(server.core, "webhook")


async def test_audit_device(server, receiver, tmp_path):
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    await server.call("update", "sys/audit/web", {"type": "http", "options": {"uri": receiver.url}})
    receiver.down = True
    await write(server, "a")
    await appears(server.core, "audit", "web/")
    assert list((await server.call("read", "sys/health")).data["audit_failing"]) == ["web/"]
    receiver.down = False
    await write(server, "a")
    await clears(server.core, "audit")


async def test_rotation_of_an_audit_log(server, tmp_path):
    log = tmp_path / ("x" * 250)  # leaves no room for the suffix
    options = {"file_path": str(log), "rotate_bytes": "1"}
    await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    await write(server, "a", "b")
    await appears(server.core, "log_rotation", "too long")
    await server.call("delete", "sys/audit/file")
    await clears(server.core, "log_rotation")


async def test_jobs_that_need_a_writable_disk(server, receiver, monkeypatch):
    monkeypatch.setattr(rotation, "_MAINTENANCE_INTERVAL_SECONDS", 0.01)
    await server.call("update", "sys/rotate/config", {"interval": "24h"})
    await server.call("update", HOOK, {"url": receiver.url, "event_types": ["server/*"]})
    await server.token(ttl="1h")
    await server.seal()
    await server.unseal()
    server.store.failing = True
    server.clock.advance(2 * 86400)
    await appears(server.core, "expiry", "disk full")
    await appears(server.core, "maintenance", "encryption keys")
    await appears(server.core, "maintenance", "webhook queue")
    server.store.failing = False
    await clears(server.core, "expiry")
    await clears(server.core, "maintenance")


@pytest.mark.parametrize("path", ["auth/token/tidy", "sys/leases/tidy", "auth/approle/tidy/secret-id", "pki/tidy"])
async def test_tidy(server, path, caplog):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    server.store.unreadable = ""
    await server.call("update", path, {"tidy_cert_store": True})
    cause = (await appears(server.core, "cleanup", "tidy")).cause
    assert [record.levelname for record in caplog.records if record.message == cause] == ["ERROR"]
    server.store.unreadable = None
    await server.call("update", path, {"tidy_cert_store": True})
    await clears(server.core, "cleanup", "tidy")


async def test_a_problem_goes_with_its_mount(server):
    for path in ("pki", "pki2"):
        await server.call("update", f"sys/mounts/{path}", {"type": "pki"})
        server.store.unreadable = "cert/"
        await server.call("update", f"{path}/tidy", {"tidy_cert_store": True})
        await appears(server.core, "cleanup", f"{path}/tidy")
    server.store.unreadable = None
    await server.call("delete", "sys/mounts/pki")
    assert [problem["subject"] for problem in await listed(server)] == ["pki2/tidy"]
    await server.seal()
    assert "problem_count" not in (await server.call("read", "sys/seal-status")).data


async def test_deletion_of_a_namespace(server):
    id_ = (await server.call("update", "sys/namespaces/team")).data["id"]
    server.store.unreadable = server.core.namespaces.tree.live[id_].prefix
    await server.call("delete", "sys/namespaces/team")
    await appears(server.core, "cleanup", "team/")
    server.store.unreadable = None
    await server.call("delete", "sys/namespaces/team")
    await clears(server.core, "cleanup")


async def test_usage_gauges(server):
    watching = asyncio.create_task(usage.watch(server.core.metrics, lambda: server.core.namespaces, 0.01))
    server.store.unreadable = ""
    await appears(server.core, "statistics", "usage gauges")
    server.store.unreadable = None
    await clears(server.core, "statistics", "usage gauges")
    watching.cancel()


async def test_scrub(server, monkeypatch):
    async def unreadable(key):
        raise StoreError("input/output error")

    with monkeypatch.context() as patch:
        patch.setattr(server.store, "get", unreadable)
        await server.core.storage_monitor.verify()
    await appears(server.core, "storage_scrub", "input/output error")
    await server.core.storage_monitor.verify()
    await clears(server.core, "storage_scrub")


async def test_clock():
    server = await Server(FailingStore(), notices_jumps=True).start()
    server.store.failing = True
    server.clock.step(86400)
    await appears(server.core, "clock")
    await appears(server.core, "maintenance", "jump of the clock")
    server.store.failing = False
    await server.call("update", "sys/clock/confirm")
    await clears(server.core, "clock")
    await clears(server.core, "maintenance")
    await server.core.stop()


async def test_deletion_of_the_data_of_a_mount(monkeypatch):
    monkeypatch.setattr("caveau.server.namespaces.deletions._RETRY_SECONDS", 0.01)
    server = await Server(keep_deleted_for=0).start(("kv-v2",))
    await write(server, "a")
    prefix, commit = server.tenant.router.get("kv-v2/").prefix, server.store.commit

    def fail_in_mount(batch):
        if any(key.startswith(prefix) for key in batch):
            raise StoreError("input/output error")
        return commit(batch)

    with monkeypatch.context() as patch:
        patch.setattr(server.store, "commit", fail_in_mount)
        await server.call("delete", "sys/mounts/kv-v2")
        await appears(server.core, "cleanup", "removed mounts")
    await clears(server.core, "cleanup")
    await server.core.stop()


async def test_counting_of_leases(server, monkeypatch):
    monkeypatch.setattr("caveau.server.namespaces.tenant._LEASE_COUNT_DELAY_SECONDS", 0.0)
    monkeypatch.setattr("caveau.server.namespaces.tenant._LEASE_COUNT_RETRY_SECONDS", 0.01)
    await server.seal()
    server.store.unreadable = "sys/lease/id"
    await server.unseal()
    await appears(server.core, "statistics", "sys/leases")
    server.store.unreadable = None
    await clears(server.core, "statistics")


async def test_counting_of_clients(server):
    await server.call("update", "sys/internal/counters/config", {"enabled": "enable"})
    token = await server.token(["default"])
    for is_full, expectation in ((True, appears), (False, clears)):
        server.store.failing = is_full
        await server.call("read", "auth/token/lookup-self", token=token)
        await server.core.client_counter.save()
        await expectation(server.core, "statistics", "client counts")


async def test_pruning_of_client_counts(server, monkeypatch):
    monkeypatch.setattr("caveau.server.audit.client_counts.counter._PRUNE_RETRY_SECONDS", 0.01)
    server.store.unreadable = ""
    server.core.client_counter.schedule_prune()
    await appears(server.core, "cleanup", "old client counts")
    server.store.unreadable = None
    await clears(server.core, "cleanup")


async def test_deletion_of_the_events_of_a_webhook(server, receiver):
    await server.call("update", HOOK, {"url": receiver.url, "event_types": ["kv*"]})
    server.store.unreadable = ""
    await server.call("delete", HOOK)
    await appears(server.core, "cleanup", HOOK)
    server.store.unreadable = None
    await clears(server.core, "cleanup")


async def test_resumed_purge_of_a_mount(server):
    await server.call("update", "sys/mounts/db", {"type": "database"})
    await server.tenant.store.run(lambda txn: server.tenant.mounts.disable(txn, "db/"))  # interrupted after the commit
    await server.seal()
    server.store.unreadable = "sys/lease/id"
    await server.unseal()
    await appears(server.core, "cleanup", "removing the mount db/")
    server.store.unreadable = None
    await server.call("delete", "sys/mounts/db")
    await clears(server.core, "cleanup")


async def test_anomaly_detection(monkeypatch, tmp_path):
    monkeypatch.setattr("caveau.server.audit.anomalies.watcher.PROCESS_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr("caveau.server.audit.anomalies.watcher._SAVE_INTERVAL_SECONDS", 0.0)
    server = await Server(FailingStore(), anomaly_detection=AnomalyDetectionConfig()).start()
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    server.store.failing = True
    await server.call("read", "sys/mounts")
    await appears(server.core, "statistics", "client baselines")
    server.store.failing = False
    await clears(server.core, "statistics", "client baselines")
    await server.core.stop()

"""Secrets and issued certificates that are about to expire are problems of the server."""

from dataclasses import replace

import orjson
import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, StoreError
from caveau.engines.kv import reminders
from caveau.server.config.init_requests import InitRequest
from caveau.server.process.certificates import mount as listener_certificates
from caveau.server.process.certificates.authorities import report_expiring_objects
from caveau.server.version_history import VERSIONS_KEY
from caveau.tests.server.harness import Server

DAY = 86400


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=365 * DAY).start(("kv-v2",))
    yield server
    await server.core.stop()


async def listed(server, days: float = 0) -> list[str]:
    """Let time pass, run the background jobs, and return the subjects of all problems."""
    server.clock.advance(days * DAY)
    while await server.tenant.namespaces.reaper.reap():
        pass
    await report_expiring_objects(server.core)
    return sorted(problem["subject"] for problem in (await server.call("read", "sys/problems")).data["problems"])


async def restart(server) -> None:
    await server.seal()
    await server.unseal()


async def dismiss(server, token=None) -> None:
    (problem,) = (await server.call("read", "sys/problems")).data["problems"]
    await server.call("delete", problem["dismiss_path"], token=token)


async def put_secret(server, days: float, name="app", mount="kv-v2") -> None:
    await server.call("update", f"{mount}/data/{name}", {"data": {"key": "value"}})
    metadata = {"custom_metadata": {"expires": rfc3339(server.clock.time() + days * DAY)}}
    await server.call("update", f"{mount}/metadata/{name}", metadata)


async def create_ca(server, *, is_watched=True) -> None:
    await server.call("update", "sys/mounts/pki", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
    root = {"common_name": "Root", "key_type": "ec", "ttl": "87600h"}
    await server.call("update", "pki/root/generate/internal", root)
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec"})
    if is_watched:
        await server.call("update", "pki/config/expiry", {"enabled": True})


async def issue(server, days: float, name="nas.example", other_names="") -> str:
    """Issue a certificate, and return the subject that its problem would have."""
    server.clock.advance(1)
    request = {"common_name": name, "alt_names": other_names, "ttl": int(days * DAY)}
    return "pki/cert/" + (await server.call("update", "pki/issue/any", request)).data["serial_number"].replace(":", "-")


async def revoke(server, subject: str) -> None:
    await server.call("update", "pki/revoke", {"serial_number": subject.removeprefix("pki/cert/").replace("-", ":")})


async def test_a_secret_is_listed_from_a_week_before_its_date_until_it_gets_a_later_one(server, caplog):
    await put_secret(server, 40, name := "Team/100%2F é")
    assert (await listed(server, 32.9), await listed(server, 0.2)) == ([], [f"kv-v2/{name}"])
    assert await listed(server, 400) == [f"kv-v2/{name}"]
    (problem,) = server.core.problems.current()
    assert ("expired at" in problem.cause, problem.is_advance_notice, "Team" in caplog.text) == (True, True, False)
    await put_secret(server, 10, name)
    assert server.core.problems.current() == []
    assert (await listed(server), await listed(server, 4)) == ([], [f"kv-v2/{name}"])


@pytest.mark.parametrize(
    ("removal", "undo"),
    [
        (("delete", "kv-v2/data/app"), ("update", "kv-v2/undelete/app", {"versions": [1]})),
        (("update", "kv-v2/destroy/app", {"versions": [1]}), ("update", "kv-v2/data/app", {"data": {"a": "b"}})),
        (("delete", "kv-v2/metadata/app"), ("update", "kv-v2/restore/app")),
    ],
)
@pytest.mark.parametrize("days", [1, 20])
async def test_a_deleted_secret_is_listed_only_after_it_has_come_back(server, removal, undo, days):
    await put_secret(server, days)
    await listed(server)
    await server.call(*removal)
    assert await listed(server, 30) == []
    assert not [key for key in await server.keys_stored() if "expiry/due/" in key]
    await server.call(*undo)
    assert await listed(server) == ["kv-v2/app"]


async def test_the_problem_follows_a_move_and_a_remount_and_ends_with_the_mount(server):
    await put_secret(server, 1)
    await listed(server)
    await server.call("update", "sys/move", {"from": "kv-v2/app", "to": "kv-v2/team/web"})
    assert await listed(server) == ["kv-v2/team/web"]
    await server.call("update", "sys/remount", {"from": "kv-v2", "to": "moved"})
    assert await listed(server) == ["moved/team/web"]
    uuid = server.tenant.router.get("moved/").entry.uuid
    await server.call("delete", "sys/mounts/moved")
    assert await listed(server) == []
    await server.call("update", f"sys/deletions/{uuid}/restore")
    assert await listed(server) == ["moved/team/web"]


async def test_a_dismissal_lasts_until_the_date_changes(server):
    await put_secret(server, 5, "Team/My App")
    await listed(server)
    metadata = (await server.call("read", "kv-v2/metadata/Team/My App")).data
    await dismiss(server)
    assert server.core.problems.current() == []
    assert (await server.call("read", "kv-v2/metadata/Team/My App")).data == metadata
    await server.call("update", "sys/move", {"from": "kv-v2/Team/My App", "to": "kv-v2/app"})
    await restart(server)
    assert await listed(server, 10) == []
    await put_secret(server, 5)
    assert await listed(server) == ["kv-v2/app"]


@pytest.mark.parametrize("subject", ["kv-v2/app", "kv-v2/missing", "missing/app"])
async def test_only_a_current_problem_can_be_dismissed(server, subject):
    await put_secret(server, 10)
    await listed(server)
    with pytest.raises(NotFound, match="no problem"):
        await server.call("delete", f"sys/problems/expiry/{subject}")
    assert await listed(server, 5) == ["kv-v2/app"]


async def test_seeing_and_dismissing_need_sudo_in_the_root_namespace(server):
    await put_secret(server, 1)
    await listed(server)
    await server.policy("all", 'path "*" { capabilities = ["create", "read", "update", "delete", "list"] }')
    token = await server.token(["all"])
    await server.call("update", "sys/namespaces/team")
    for operation, path in ("read", "sys/problems"), ("delete", "sys/problems/expiry/kv-v2/app"):
        with pytest.raises(PermissionDenied):
            await server.call(operation, path, token=token)
        with pytest.raises(InvalidRequest, match="unavailable in namespaces"):
            await server.call(operation, f"team/{path}")
    assert await listed(server) == ["kv-v2/app"]


async def test_a_namespace_is_checked_although_nobody_has_used_it_since_the_restart(server):
    for name in "team", "quiet":
        await server.call("update", f"sys/namespaces/{name}")
        await server.call("update", f"{name}/sys/mounts/kv", {"type": "kv-v2"})
    await put_secret(server, -1, mount="team/kv")
    await put_secret(server, 100, mount="quiet/kv")
    await listed(server)
    await restart(server)
    assert await listed(server) == ["team/kv/app"]
    assert [tenant.namespace.path for tenant in server.tenant.namespaces.tenants()] == ["", "team/"]
    await dismiss(server)
    assert (await listed(server), await listed(server, 95)) == ([], ["quiet/kv/app"])


async def test_secrets_are_scanned_again_after_another_release_has_been_active(server, monkeypatch):
    await listed(server)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(reminders, "update_problem", lambda *_: None)
        earlier_release.setattr(reminders, "schedule", lambda *_: None)
        await put_secret(server, -1, "folder/expired")
        await put_secret(server, 20, "later")
    assert await listed(server) == []

    async def record_release(txn):
        txn.put(VERSIONS_KEY, orjson.dumps([{"version": "1.0.0+caveau.0.9.0", "installed": 1, "build_date": ""}]))

    await server.tenant.store.run(record_release)
    await restart(server)
    assert await listed(server) == ["kv-v2/folder/expired"]
    assert await listed(server, 14) == ["kv-v2/folder/expired", "kv-v2/later"]


async def test_a_failed_check_is_a_problem_and_resolves_nothing(server, monkeypatch):
    await put_secret(server, 1)
    await listed(server)

    async def fail(*_):
        raise StoreError("the disk is failing")

    with monkeypatch.context() as failing:
        failing.setattr(server.tenant.router.get("kv-v2/").engine, "load_secret", fail)
        assert await listed(server) == ["kv-v2/app", "kv-v2/expiry-check"]
    assert await listed(server) == ["kv-v2/app"]


@pytest.mark.parametrize(("lifetime", "notice"), [(7, 7 / 6), (30, 5), (365, 14)])
async def test_a_certificate_is_listed_in_its_last_sixth_and_for_a_month_afterwards(server, lifetime, notice):
    await create_ca(server)
    subject = await issue(server, lifetime)
    assert (await listed(server, lifetime - notice - 0.1), await listed(server, 0.2)) == ([], [subject])
    assert "nas.example expires at" in server.core.problems.current()[0].cause
    assert (await listed(server, notice + 29), await listed(server, 1)) == ([subject], [])


async def test_only_the_last_of_regular_renewals_is_listed(server):
    await create_ca(server)
    for other_names in "", "added.example", "":
        last = await issue(server, 30, other_names=other_names)
        assert await listed(server, 20) == []
    assert await listed(server, 6) == [last]
    await issue(server, 30, "NAS.example")
    assert await listed(server) == []


async def test_short_lived_certificates_are_never_listed_but_can_be_successors(server):
    await create_ca(server)
    await issue(server, 30)
    await issue(server, 6.9, "other.example")
    assert (await listed(server, 6.5), await listed(server, 18)) == ([], [])
    await issue(server, 2)
    assert await listed(server, 1) == []


async def test_an_older_certificate_that_lasts_longer_hides_no_failed_renewal(server):
    await create_ca(server)
    await issue(server, 365)
    newer = await issue(server, 30)
    assert await listed(server, 26) == [newer]


async def test_unusable_and_unrelated_certificates_are_no_successors(server):
    await create_ca(server)
    subject = await issue(server, 30, other_names="localhost")
    await issue(server, 1)
    await revoke(server, await issue(server, 90))
    await issue(server, 90, "other.example", "localhost")
    assert await listed(server, 26) == [subject]


async def test_a_test_certificate_hides_a_problem_only_until_it_expires(server):
    await create_ca(server)
    subject = await issue(server, 90)
    assert await listed(server, 77) == [subject]
    await issue(server, 1)
    assert (await listed(server, 0.5), await listed(server, 1)) == ([], [subject])


async def test_an_ip_address_identifies_only_a_certificate_without_other_names(server):
    await create_ca(server)
    subjects = []
    for name, ttl in ("10.0.0.5", "30d"), ("wiki.example", "30d"), ("git.example", "90d"):
        server.clock.advance(1)
        issued = await server.call("update", "pki/issue/any", {"common_name": name, "ip_sans": "10.0.0.5", "ttl": ttl})
        subjects.append("pki/cert/" + issued.data["serial_number"].replace(":", "-"))
    assert await listed(server, 26) == [subjects[1]]


async def test_a_listeners_certificate_succeeds_only_those_of_the_listener(server):
    await create_ca(server)
    await issue(server, 30, "pi.example", "caveau.example")  # as an earlier release has issued it to the listener
    subject = await issue(server, 30, "pi.example")
    assert await listed(server, 20) == []
    await listener_certificates.obtain(server.tenant, "pki", ["pi.example", "caveau.example"])
    assert await listed(server, 6) == [subject]


async def test_a_revoked_certificate_or_ca_raises_no_alarm(server):
    await create_ca(server)
    early, late, last = [await issue(server, 30, f"{name}.example") for name in ("early", "late", "last")]
    await revoke(server, early)
    assert await listed(server, 26) == sorted([late, last])
    await revoke(server, late)
    assert await listed(server) == [last]
    await server.call("update", "pki/issuer/default/revoke")
    assert await listed(server) == []


async def test_the_certificate_of_a_former_listener_raises_no_alarm(server):
    await create_ca(server)
    await listener_certificates.obtain(server.tenant, "pki", ["caveau.example"])
    subject = await issue(server, 30)
    assert await listed(server, 26) == [subject]


async def test_existing_certificates_are_scanned_and_a_dismissal_outlasts_a_scan(server):
    await create_ca(server, is_watched=False)
    await issue(server, 30)
    forgotten, later = await issue(server, 30), await issue(server, 90, "later.example")
    assert await listed(server, 26) == []
    for is_enabled, expected in (True, [forgotten]), (False, []), (True, [forgotten]):
        await server.call("update", "pki/config/expiry", {"enabled": is_enabled})
        assert await listed(server) == expected
    await dismiss(server)
    for is_enabled in False, True:
        await server.call("update", "pki/config/expiry", {"enabled": is_enabled})
    assert (await listed(server), await listed(server, 51)) == ([], [later])


@pytest.mark.parametrize("has_opted_out", [False, True])
async def test_the_mount_of_a_home_server_is_watched_by_default(server, has_opted_out):
    await create_ca(server, is_watched=False)
    subject = await issue(server, 30)
    if has_opted_out:
        await server.call("update", "pki/config/expiry", {"enabled": False})
    request = InitRequest(block="setup", name="authority", fields={"path": "pki/root/generate/internal"})
    server.core.config = replace(server.core.config, first_requests=(request,))
    assert await listed(server, 26) == ([] if has_opted_out else [subject])


async def test_a_tidy_leaves_nothing_of_a_certificate(server):
    await create_ca(server)
    dismissed, revoked = await issue(server, 30), await issue(server, 30, "revoked.example")
    await revoke(server, revoked)
    await listed(server, 26)
    await dismiss(server)
    remaining = await issue(server, 7, "remaining.example")
    assert await listed(server, 11) == [remaining]
    await server.call("update", "pki/tidy", {"tidy_cert_store": True, "tidy_revoked_certs": True})
    await server.tenant.router.get("pki/").engine._task
    assert await listed(server) == []
    serials = [subject.removeprefix("pki/cert/") for subject in (dismissed, revoked, remaining)]
    assert not [key for key in await server.keys_stored() if any(serial in key for serial in serials)]


@pytest.mark.parametrize("count", [20, pytest.param(10_000, marks=pytest.mark.long)])
async def test_healthy_objects_cause_no_problem_and_no_reads(server, monkeypatch, count):
    await create_ca(server)

    async def reads_of_a_check() -> list[str]:
        assert await listed(server, 0.9) == []
        store, keys = server.tenant.store, []
        with monkeypatch.context() as counting:
            for name in "get", "list":
                read = getattr(type(store), name)
                counting.setattr(type(store), name, lambda *args, read=read: keys.append(args[1]) or read(*args))
            await report_expiring_objects(server.core)
        return keys

    when_empty = await reads_of_a_check()
    for number in range(count):
        await issue(server, 1, f"pod-{number}.example")
        await put_secret(server, 100, f"app-{number}")
    assert when_empty
    assert [await reads_of_a_check() for _ in range(3)] == [when_empty] * 3

"""What hosts report about their files, and what the owner sees of it."""

import shlex

import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest, PermissionDenied, StorageDamaged
from caveau.server.process.machine_watcher import report_overdue
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.identity.machines.test_routes import NAS, ROLE, add, redeem, session, token_without
from caveau.version import RELEASE

REPORT, APP = "identity/machine-report", "kv/nas/app"


@pytest.fixture
async def server():
    server = await Server(api_addr="https://caveau.example:8200").start()
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "sys/mounts/kv", {"type": "kv-v2"})
    await server.call("update", "sys/mounts/v1", {"type": "kv"})
    await rotate(server)
    await rotate(server, "bank")
    yield server
    await server.core.stop()


@pytest.fixture
async def token(server):
    code = await add(server, grants={"kv/nas/": "reader", "v1/": "reader"})
    await server.call("update", ROLE, {"token_ttl": "24h"})
    return await session(server, await redeem(server, code))


async def rotate(server, name="nas/app"):
    server.clock.advance(5)
    await server.call("update", f"kv/data/{name}", {"data": {"password": "x"}})


async def report(server, token, secrets, host="root@nas", **fields):
    body = {"host": host, "projects": {"/srv/app": {"secrets": secrets, **fields}}}
    return (await server.call("update", REPORT, body, token)).data["revisions"]


async def show(server, token=None):
    return (await server.call("read", NAS, token=token)).data


async def problems(server, seconds=3600):
    server.clock.advance(seconds)
    await report_overdue(server.core)
    return server.core.problems.of_kind("machine_behind")


async def stored_reports(server):
    return [key for key in await server.keys_stored() if "machine-report" in key]


async def test_the_owner_sees_a_rotation_arrive(server, token):
    assert (await show(server))["status"] == ""
    await report(server, token, {APP: 1})
    seen = rfc3339(int(server.clock.time()))
    await rotate(server)
    secrets = {APP: {"latest_version": 2, "status": "behind", "version": 1}}
    project = {
        "edited": False,
        "files_only": False,
        "failure": "",
        "name": "/srv/app",
        "secrets": secrets,
        "status": "behind",
    }
    client = {"client_outdated": True, "client_version": ""}
    assert (await show(server))["hosts"] == [
        {"last_seen": seen, "name": "root@nas", "projects": [project], "status": "behind", **client}
    ]
    await report(server, token, {APP: 2}, failure="command")
    assert (await show(server))["status"] == "failing"
    await report(server, token, {APP: 2})
    assert (await show(server))["status"] == "current"
    await server.call("update", REPORT, {"host": "root@nas"}, token)
    assert (await show(server))["hosts"] == []


async def test_a_running_command_is_a_problem_only_after_an_hour(server, token):
    await report(server, token, {APP: 1}, failure="pending")
    assert (await show(server))["status"] == "pending"
    assert not await problems(server, 600)
    assert "has not finished" in str(await problems(server))


async def test_a_report_says_whether_a_service_still_needs_a_restart(server, token):
    await report(server, token, {APP: 1}, files_only=True, edited=True)
    (project,) = (await show(server))["hosts"][0]["projects"]
    assert (project["status"], project["edited"], project["files_only"]) == ("current", True, True)
    assert not await problems(server)
    await report(server, token, {APP: 1}, failure="restart")
    assert (await show(server))["status"] == "restart"
    assert "need a restart" in str(await problems(server))


async def diagnosis(server, token, directory="/srv/app", **fields):
    await server.call("update", REPORT, {"host": "root@nas", "projects": {directory: fields}}, token)
    (project,) = (await show(server))["hosts"][0]["projects"]
    return project


RESTART = {"failure": "restart", "cause": "image", "services": ["db"], "recreate": ["db", "web"]}


async def test_a_held_project_has_its_services_a_cause_and_a_command(server, token):
    project = await diagnosis(server, token, **RESTART)
    assert (project["services"], "newer image" in project["cause"]) == (["db"], True)
    assert project["command"] == "cd /srv/app && docker compose up -d --force-recreate --no-deps db web"
    assert not await problems(server, 3000)
    await diagnosis(server, token, **RESTART | {"cause": "edit"})  # which does not postpone the notification
    assert await problems(server, 600)
    assert "command" not in await diagnosis(server, token, **RESTART | {"failure": ""})


@pytest.mark.parametrize("directory", ["/srv/my app", "/srv/ann's $(app); `x` *"])
async def test_a_directory_is_one_word_of_the_command(server, token, directory):
    assert shlex.split((await diagnosis(server, token, directory, **RESTART))["command"])[:3] == ["cd", directory, "&&"]
    command = (await diagnosis(server, token, directory, failure="edited"))["command"]
    assert shlex.split(command) == ["caveau", "sync", "-force", directory]


@pytest.mark.parametrize("directory", ["app", "-watch", "/srv/back\\slash", "/srv/a?b", "/" + "x" * 255])
async def test_a_doubtful_directory_is_not_part_of_a_command(server, token, directory):
    for fields in (RESTART, {"failure": "edited"}):
        assert (await diagnosis(server, token, directory, **fields))["command"] == "caveau sync status"


@pytest.mark.parametrize("names", [None, "db", [1], ["db", "a b"], ["-V"], ["db\n"], ["x" * 64], ["db"] * 21])
async def test_only_valid_service_names_are_shown(server, token, names):
    project = await diagnosis(server, token, **RESTART | {"services": names, "recreate": names})
    assert (project["status"], project["services"], project["command"]) == ("restart", [], "caveau sync status")


@pytest.mark.parametrize("fields", [{}, RESTART | {"cause": "some text"}, RESTART | {"cause": ["image"]}])
async def test_an_older_or_newer_host_is_referred_to_its_own_status(server, token, fields):
    project = await diagnosis(server, token, **fields | {"failure": "restart"})
    assert (project["status"], project["cause"], project["command"]) == ("restart", "", "caveau sync status")


async def test_a_digest_stands_for_a_report_until_that_or_a_secret_changes(server, token):
    async def repeat():
        return (await server.call("update", REPORT, {"unchanged_host": "root@nas"}, token)).data

    with pytest.raises(InvalidRequest):
        await repeat()
    body = {"host": "root@nas", "projects": {"app": {"secrets": {APP: 1, "kv/bank": 1}, "failure": "denied"}}}
    first = {"digest": (await server.call("update", REPORT, body, token)).data["digest"]}
    await rotate(server, "bank")  # which the machine may not read
    assert await repeat() == first
    assert (await show(server))["hosts"][0]["last_seen"] == rfc3339(int(server.clock.time()))
    await rotate(server)
    second = await repeat()
    await report(server, token, {APP: 2, "kv/bank": 1})
    assert first != second != await repeat()


async def test_an_unchanged_report_writes_nothing(server, token, monkeypatch):
    revisions = await report(server, token, {APP: 1}, failure="edited")
    server.clock.advance(60)
    with monkeypatch.context() as patch:
        patch.setattr(type(server.store), "commit", lambda *_: pytest.fail("the report was written"))
        assert await report(server, token, {APP: 1}, failure="edited") == revisions
    assert (await show(server))["hosts"][0]["last_seen"] == rfc3339(int(server.clock.time()))


async def test_a_deleted_or_recreated_secret_is_a_change(server, token):
    first = await report(server, token, {APP: 1})
    await server.call("delete", "kv/data/nas/app")
    assert await report(server, token, {APP: 1}) == {APP: 0}
    await server.call("delete", "kv/metadata/nas/app")
    await rotate(server)
    assert (await show(server))["status"] == "behind"
    assert await report(server, token, {APP: 1}) not in (first, {APP: 0})


async def test_every_project_is_checked_and_learns_of_a_rotation(server, token):
    projects = {"a": {}, "b": {"secrets": {APP: 1, "kv/bank": 0}}, "c": {"failure": "write"}}
    await server.call("update", f"{NAS}/tune", {"notify": True})
    revisions = (await server.call("update", REPORT, {"host": "nas", "projects": projects}, token)).data["revisions"]
    await server.call("update", f"{NAS}/tune", {"notify": True})
    assert (await problems(server))[ROLE].cause == "c on nas: a file cannot be written"
    await rotate(server)
    assert (await report(server, token, {APP: 1}))[APP] != revisions[APP]


async def test_a_machine_learns_nothing_about_other_secrets(server, token):
    secrets = dict.fromkeys(["kv/bank", "kv/none", "kv/nas/../bank", "sys/mounts", "none/a"], 0)
    assert await report(server, token, secrets) == secrets
    assert not await problems(server)


async def test_a_secret_without_versions_is_never_shown_as_current(server, token):
    assert await report(server, token, {"v1/app": 0}) == {}
    assert (await show(server))["status"] == "unknown"
    await server.call("delete", "sys/mounts/v1")
    assert not await problems(server)


async def test_a_damaged_secret_does_not_fail_the_report(server, token, monkeypatch):
    async def fail(*_):
        raise StorageDamaged("damaged")

    monkeypatch.setattr(type(server.core.tenant.router["kv/"].engine), "load_secret", fail)
    assert await report(server, token, {APP: 1}) == {}


async def test_a_reader_of_the_role_sees_no_more_than_before(server, token):
    await report(server, token, {APP: 1})
    assert (await show(server, await token_without(server, "sys/grants/*")))["hosts"] == []
    assert (await show(server, await token_without(server, "kv/*")))["status"] == "unknown"


async def test_the_machines_that_use_a_secret_are_listed(server, token):
    async def names(secret, caller=None):
        response = await server.call("read", "identity/machine", {"secret": secret}, caller)
        return [machine["name"] for machine in response.data["machines"]]

    await add(server, name="pi")
    await report(server, token, {APP: 1})
    assert await names(APP) == ["nas"]
    assert await names("kv/bank") == await names(APP, await token_without(server, "sys/grants/*")) == []


@pytest.mark.parametrize(
    ("failure", "expected"), [("", []), ("pending", []), ("restart", ["nas"]), ("edited", ["nas"])]
)
async def test_the_machines_that_need_attention_are_listed(server, token, failure, expected):
    async def names(caller=None):
        response = await server.call("read", "identity/machine", {"needs_attention": True}, caller)
        return [machine["name"] for machine in response.data["machines"]]

    await add(server, name="pi")
    await report(server, token, {APP: 1}, failure=failure)
    assert await names() == expected
    assert await names(await token_without(server, "sys/grants/*")) == []


async def test_only_the_machines_own_login_reports(server, token):
    await server.policy("default", allow("auth/token/create"))
    child = await server.call("update", "auth/token/create", {"meta": {"role_name": "nas"}}, token)
    await add_user(server, "ann")
    for other in (None, child.auth["client_token"], await log_in(server, "ann")):
        with pytest.raises(PermissionDenied):
            await report(server, other, {APP: 1})
    await report(server, await session(server, await redeem(server, await add(server, name="pi"))), {APP: 1})
    assert (await show(server))["hosts"] == []


async def test_reports_are_bounded_and_carry_no_text(server, token):
    for projects in (
        {"a": "text"},
        {"a\x1b": {}},
        {"a": {"secrets": {APP: "hunter2"}}},
        {"a": {"secrets": {APP: 2**53}}},
        {"a": {"secrets": {"a" * 257: 1}}},
        {"a": {"secrets": {str(number): 1 for number in range(1001)}}},
        {"a": {"secrets": {f"{number:0256}": 1 for number in range(1000)}}},
        {str(number): {} for number in range(201)},
    ):
        with pytest.raises(InvalidRequest):
            await server.call("update", REPORT, {"host": "nas", "projects": projects}, token)
    with pytest.raises(InvalidRequest):
        await report(server, token, {}, "\x1b")
    for number in range(32):
        await report(server, token, {}, str(number), failure="hunter2")
    assert "hunter2" not in str(await show(server))
    assert (await problems(server))[ROLE].cause.endswith("; and 27 more")
    with pytest.raises(InvalidRequest, match="-clear-reports"):
        await report(server, token, {})
    await server.call("update", f"{NAS}/tune", {"clear_reports": True})
    await report(server, token, {})


async def test_a_change_is_overdue_after_an_hour_even_if_others_follow(server, token):
    await report(server, token, {APP: 1})
    assert not await problems(server)
    await rotate(server)
    assert not await problems(server, 3500)
    await rotate(server)
    problem = (await problems(server, 100))[ROLE]
    assert problem.cause == f"/srv/app on root@nas: a change of {APP} has not arrived"
    assert problem.is_advance_notice  # so the heartbeat continues
    await report(server, token, {APP: 3})
    assert not await problems(server)


async def test_only_the_owner_turns_notifications_off(server, token):
    await report(server, token, {APP: 1}, failure="command")
    await server.policy("viewer", allow("*") + f'path "{ROLE}" {{ capabilities = ["read"] }}')
    for other in (token, await server.token(["viewer"])):
        with pytest.raises(PermissionDenied):
            await server.call("update", f"{NAS}/tune", {"notify": False}, other)
    assert "its command has not succeeded" in (await problems(server))[ROLE].cause
    await server.call("update", f"{NAS}/tune", {"notify": False})
    await server.call("update", f"{NAS}/tune", {"clear_reports": True})
    await report(server, token, {APP: 1}, failure="write")
    assert not await problems(server)


async def test_a_role_without_a_login_cannot_be_tuned(server):
    await server.call("update", ROLE)
    with pytest.raises(InvalidRequest, match="never logged in"):
        await server.call("update", f"{NAS}/tune", {"notify": False})


@pytest.mark.parametrize(
    "removal",
    [
        ("update", f"{NAS}/remove"),
        ("delete", ROLE),
        ("delete", "sys/auth/approle"),
        ("update", f"{ROLE}/role-id", {"role_id": "other"}),
    ],
)
async def test_a_report_is_deleted_with_its_machine(server, token, removal):
    await report(server, token, {APP: 0})
    assert await problems(server)
    assert await stored_reports(server)
    await server.call(*removal)
    assert not await problems(server)
    assert not await stored_reports(server)


async def test_the_reports_of_a_stolen_host_do_not_block_its_successor(server, token):
    for number in range(32):
        await report(server, token, {}, str(number))
    await server.call("update", f"{NAS}/tune", {"notify": False})
    code = await server.call("update", f"{NAS}/join-code", {"revoke": True})
    await report(server, await session(server, await redeem(server, code)), {APP: 1})
    machine = await show(server)
    assert ([host["name"] for host in machine["hosts"]], machine["notify"]) == (["root@nas"], False)


async def test_a_machine_that_never_had_access_cannot_report(server):
    token = await session(server, await redeem(server, await add(server, grants={})))
    with pytest.raises(PermissionDenied):
        await report(server, token, {APP: 1}, failure="denied")
    await server.call("update", REPORT, {"host": "root@nas"}, token)  # Withdrawing a report needs no access.
    assert not await stored_reports(server)
    await server.call("update", f"{NAS}/tune", {"notify": True})
    with pytest.raises(PermissionDenied):
        await report(server, token, {APP: 1}, failure="denied")


@pytest.mark.parametrize(
    ("version", "is_outdated"), [("", True), ("0.9.0+g1a", True), (f"{RELEASE}+g0", False), ("0.100.0", False)]
)
async def test_a_client_is_outdated_if_it_is_from_an_earlier_release(server, token, version, is_outdated):
    body = {"host": "root@nas", "projects": {"/srv/app": {"secrets": {APP: 1}}}}
    earlier = await server.call("update", REPORT, body | {"client_version": "0.1.0"}, token)
    latest = await server.call("update", REPORT, body | {"client_version": version}, token)
    short = await server.call("update", REPORT, {"unchanged_host": "root@nas"}, token)
    # A process that still runs the other client then sends its full report again.
    assert earlier.data["digest"] != latest.data["digest"] == short.data["digest"]
    (host,) = (await show(server))["hosts"]
    assert (host["client_version"], host["client_outdated"]) == (version, is_outdated)


@pytest.mark.parametrize("version", ["1" * 65, "0.12.0\n", "<b>"])
async def test_a_client_version_must_look_like_one(server, token, version):
    with pytest.raises(InvalidRequest, match="client_version"):
        await server.call("update", REPORT, {"host": "root@nas", "client_version": version}, token)

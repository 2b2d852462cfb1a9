"""A lease ID names its namespace, and deleting a namespace lists the credentials that it could not revoke."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, Unavailable
from caveau.server.access.leases import abandoned, leases
from caveau.server.access.leases.lease import LeaseEntry
from caveau.tests.server.harness import Server
from caveau.tests.server.leasing import alive, issue_lease, lookup, mount
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.waiting import eventually

LIST = "sys/problems/abandoned-credentials"


@pytest.fixture
async def server():
    server = await Server().start()
    for name in ("team", "other"):
        await server.call("update", f"sys/namespaces/{name}")
    namespaces = server.core.namespaces
    server.team = namespaces.tree.by_path("team/")
    server.users = await mount(server, tenant=await namespaces.tenant(server.team))
    yield server
    await server.core.stop()


async def delete_team(server):
    await server.call("delete", "sys/namespaces/team")
    await eventually(lambda: server.core.namespaces.tree.by_path("team/") is None)


@pytest.mark.parametrize("path", ["sys/leases/revoke", "sys/revoke", "sys/leases/revoke/{}"])
async def test_the_id_alone_finds_a_lease_in_a_descendant(server, path):
    id_ = await issue_lease(server, "team/db/creds/web")
    assert id_.endswith(f".{server.team.id}")
    assert (await lookup(server, id_))["namespace_path"] == "team/"
    assert (await server.call("update", "sys/leases/renew", {"lease_id": id_, "increment": 60})).lease_duration == 60
    await server.call("update", path.format(id_), {} if "{" in path else {"lease_id": id_})
    assert not server.users.present


async def test_the_request_is_authorized_in_the_namespace_of_the_lease(server):
    id_ = await issue_lease(server, "team/db/creds/web")
    for name, prefix in (("here", ""), ("there", "team/")):
        await server.policy(name, f'path "{prefix}sys/leases/*" {{ capabilities = ["update"] }}')
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/leases/revoke", {"lease_id": id_}, await server.token(["here"]))
    await server.call("update", "sys/leases/revoke", {"lease_id": id_}, await server.token(["there"]))
    assert not server.users.present


async def test_the_id_reaches_no_sibling(server):
    id_ = await issue_lease(server, "team/db/creds/web")
    for action, error in (("lookup", "invalid lease"), ("renew", "not found"), ("revoke", "another namespace")):
        with pytest.raises(InvalidRequest, match=error):
            await server.call("update", f"other/sys/leases/{action}", {"lease_id": id_})
    assert await alive(server, id_)


async def test_the_id_does_not_reveal_the_path_of_a_locked_namespace(server):
    id_ = await issue_lease(server, "team/db/creds/web")
    await server.call("update", "sys/namespaces/api-lock/lock/team")
    for action in ("lookup", "renew", "revoke", f"revoke/{id_}"):
        with pytest.raises(Unavailable, match="locked") as error:
            await server.call("update", f"sys/leases/{action}", {"lease_id": id_}, token="")
        assert "team" not in str(error.value)


async def test_an_id_as_a_prefix_is_not_reported_as_revoked_in_another_namespace(server):
    id_ = await issue_lease(server, "team/db/creds/web")
    with pytest.raises(InvalidRequest, match="another namespace"):
        await server.call("update", f"sys/leases/revoke-prefix/{id_}")
    await server.call("update", f"team/sys/leases/revoke-prefix/{id_}")
    assert not server.users.present


@pytest.mark.parametrize("route", ["revoke-prefix", "revoke-force"])
@pytest.mark.parametrize("prefix", ["team", "team/db/creds"])
async def test_a_prefix_in_a_child_namespace_is_not_reported_as_revoked(server, route, prefix):
    await issue_lease(server, "team/db/creds/web")
    with pytest.raises(InvalidRequest, match="another namespace"):
        await server.call("update", f"sys/leases/{route}/{prefix}")
    await server.call("update", f"sys/leases/{route}/teams")
    await server.call("update", f"team/sys/leases/{route}/db/creds")
    assert not server.users.present


async def test_listing_a_prefix_in_a_child_namespace_finds_nothing(server):
    id_ = await issue_lease(server, "team/db/creds/web")
    for prefix in ("team/", "team/db/creds/", id_):
        with pytest.raises(NotFound):
            await server.call("list", f"sys/leases/lookup/{prefix}")


async def test_an_id_without_a_namespace_works_in_its_namespace(server, monkeypatch):
    monkeypatch.setattr(leases.Leases, "assign_id", lambda _, __, ___, lease: setattr(lease, "id", "db/creds/web/old"))
    id_ = await issue_lease(server, "team/db/creds/web")
    await server.call("update", "team/sys/leases/revoke", {"lease_id": id_})
    assert not server.users.present


async def test_a_deletion_that_revokes_everything_raises_no_problem(server):
    await issue_lease(server, "team/db/creds/web")
    await delete_team(server)
    assert not server.users.present
    assert not server.core.problems.current()


async def test_abandoned_credentials_are_listed_until_they_are_dismissed(server, monkeypatch):
    monkeypatch.setattr("caveau.server.access.leases.lease._NAME_FIELDS", ("user",))
    await server.call("update", "team/auth/token/create", {"policies": ["default"]})  # A token is no such credential.
    ids = [await issue_lease(server, "team/db/creds/web") for _ in range(12)]
    server.users.broken = "connection refused"
    await delete_team(server)
    await server.seal()
    await server.unseal()
    problem = await appears(server.core, "abandoned_credentials", "(12)")
    assert problem.cause.endswith("(its namespace was deleted), and others")
    assert server.core.problems.current() == [problem]
    listed, checksum = (await server.call("read", LIST)).data.values()
    assert {each["lease_id"] for each in listed} == {f"team/{id_}" for id_ in ids}
    assert {each["name"] for each in listed} == server.users.present
    with pytest.raises(PermissionDenied):
        await server.call("delete", LIST, {"checksum": checksum}, await server.token(["default"]))
    await server.call("delete", LIST, {"checksum": checksum})
    await clears(server.core, "abandoned_credentials")
    assert (await server.call("read", LIST)).data["credentials"] == []


async def test_a_dismissal_drops_no_credential_that_the_owner_has_not_seen(server):
    await issue_lease(server, "team/db/creds/web")
    server.users.broken = "connection refused"
    seen = (await server.call("read", LIST)).data
    await delete_team(server)
    await server.call("read", LIST)  # by somebody else
    for body in ({}, {"checksum": seen.get("checksum")}):
        with pytest.raises(InvalidRequest, match="read it again"):
            await server.call("delete", LIST, body)
    await appears(server.core, "abandoned_credentials", "(1)")


async def test_what_a_restore_could_not_store_is_listed_after_the_unseal(server):
    lease = LeaseEntry("ldap/creds/web/a", "creds", 0, 0, 0, internal={"fields": {"Username": "ann", "Password": "b"}})
    record = abandoned.abandoned_record(server.team, lease, "of a restore")
    await server.seal()
    server.core.unstored_abandoned[abandoned.abandoned_key(server.team, lease.id)] = record
    await server.unseal()
    problem = await appears(server.core, "abandoned_credentials")
    assert problem.cause == "credentials without a lease (1): ann of team/ldap/creds/web/a (of a restore)"
    assert not server.core.unstored_abandoned

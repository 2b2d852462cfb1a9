"""Tests for dynamic credentials, against a real database."""

import asyncio
import base64
import json

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.tests.engines.database.conformance import wait_for_retry
from caveau.tests.engines.database.conftest import CREATE
from caveau.tests.support.peers import REFUSING_ADDRESS


@pytest.fixture
async def issue(databases):
    """Return a function that reads credentials of the role ``web`` and returns the response."""
    await databases("update", "roles/web", db_name="pg", creation_statements=CREATE, default_ttl="1h", max_ttl="3h")

    async def read(**kwargs):
        return await databases.server.call("read", "database/creds/web", **kwargs)

    return read


async def test_user_is_dropped_when_its_lease_expires(databases, issue):
    response = await issue()
    user = response.data
    assert user["username"].startswith("v-root-web-")
    assert await databases.login(user["username"], user["password"])
    databases.server.clock.advance(3601)
    await databases.server.reap()
    assert not await databases.login(user["username"], user["password"])


async def test_statements_can_be_encoded(databases, issue):
    created = base64.encodebytes(json.dumps([CREATE, 'GRANT pg_monitor TO "{{name}}"']).encode()).decode()
    dropped = base64.b64encode(b'DROP ROLE "{{name}}";').decode()
    await databases.sql(f"GRANT pg_monitor TO {databases.root} WITH ADMIN OPTION")
    await databases("update", "roles/web", creation_statements=created, revocation_statements=dropped)
    response = await issue()
    assert await databases.login(response.data["username"], response.data["password"])
    await databases.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert response.data["username"] not in await databases.users()


async def test_renewal_reaches_the_database(databases, issue):
    response = await issue()
    until = f"SELECT extract(epoch FROM rolvaliduntil) FROM pg_roles WHERE rolname = '{response.data['username']}'"
    ((before,),) = await databases.sql(until)
    await databases.server.call("update", "sys/leases/renew", {"lease_id": response.lease_id, "increment": "2h"})
    ((after,),) = await databases.sql(until)
    assert (round(before - int(databases.server.clock.now)), after - before) == (3605, 3600)
    await databases.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert response.data["username"] not in await databases.users()


async def test_disallowed_role_cannot_renew(databases, issue):
    response = await issue()
    await databases("update", "config/pg", allowed_roles="other")
    with pytest.raises(InvalidRequest, match='"web" is not an allowed role'):
        await databases.server.call("update", "sys/leases/renew", {"lease_id": response.lease_id})
    await databases.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert response.data["username"] not in await databases.users()


@pytest.mark.parametrize(("path", "work"), [("renew", "extend"), ("revoke", "drop")])
async def test_role_can_change_during_renewal_or_revocation(databases, issue, monkeypatch, path, work):
    real = getattr(PostgreSql, work)

    async def meanwhile(*arguments):
        await databases("update", "roles/web", max_ttl="4h")
        await real(*arguments)

    response = await issue()
    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, work, meanwhile)
        await databases.server.call("update", f"sys/leases/{path}", {"lease_id": response.lease_id, "sync": True})
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})


async def test_display_name_cannot_inject_sql(databases, issue):
    await databases("update", "config/pg", username_template="{{.DisplayName}}{{random 20}}")
    token = await databases.server.token(["root"], display_name='x"; DROP ROLE caveau; --')
    response = await issue(token=token)
    assert await databases.login(response.data["username"], response.data["password"])
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    assert not await databases.login(response.data["username"], response.data["password"])


async def test_an_existing_user_is_neither_taken_nor_removed(databases, issue):
    await databases("update", "config/pg", username_template="caveau")
    with pytest.raises(InvalidRequest, match="already exists"):
        await issue()
    assert await databases.sql("SELECT 1 FROM pg_roles WHERE rolname = 'caveau'")


async def test_two_requests_for_the_same_name(databases, issue):
    """The request that fails must not remove the user that the other one created."""
    await databases("update", "config/pg", username_template=f"same_{databases.root}")
    responses = await asyncio.gather(issue(), issue(), return_exceptions=True)
    (created,) = (response for response in responses if not isinstance(response, Exception))
    await databases.settled()
    assert await databases.login(created.data["username"], created.data["password"])
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})


async def test_failing_statements_leave_no_user(databases, issue):
    before = await databases.users()
    await databases("update", "roles/web", creation_statements=[CREATE, "GRANT nothing TO {{name}}"])
    with pytest.raises(CaveauError, match="does not exist"):
        await issue()
    await databases.settled()
    assert await databases.users() == before


async def test_a_user_is_removed_if_its_lease_cannot_be_stored(databases, issue, monkeypatch):
    await databases("update", "roles/web", rollback_statements="DROP ROLE nobody_of_this_name")
    before = await databases.users()

    def fail(*_, **__):
        raise InvalidRequest("no lease")

    with monkeypatch.context() as patch:
        patch.setattr(databases.server.tenant.leases, "issue", fail)
        with pytest.raises(InvalidRequest, match="no lease"):
            await issue()
    await wait_for_retry(databases.server)
    await databases("update", "roles/web", rollback_statements="")  # wrong statements can be corrected
    databases.server.clock.advance(900)
    await databases.server.reap()
    await databases.settled()
    assert await databases.users() == before


async def test_corrected_revocation_statements_are_used(databases, issue):
    await databases("update", "roles/web", revocation_statements="DROP ROLE nobody_of_this_name")
    response = await issue()
    revoke = {"lease_id": response.lease_id, "sync": True}
    with pytest.raises(CaveauError, match="nobody_of_this_name"):
        await databases.server.call("update", "sys/leases/revoke", revoke)
    await databases("update", "roles/web", revocation_statements='DROP ROLE "{{name}}"')
    await databases.server.call("update", "sys/leases/revoke", revoke)
    assert response.data["username"] not in await databases.users()


async def test_statements_for_a_new_database_are_not_used_on_the_old_one(databases, issue):
    response = await issue()
    await databases.configure("new")
    await databases("update", "roles/web", db_name="new", revocation_statements="DROP ROLE nobody_of_this_name")
    await databases.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert response.data["username"] not in await databases.users()


async def test_unreachable_database_does_not_block_forced_unmount(databases, issue):
    response = await issue()
    await databases("update", "config/pg", connection_url=f"postgres://a@{REFUSING_ADDRESS}/x", verify_connection=False)
    with pytest.raises(CaveauError):
        await databases.server.call("delete", "sys/mounts/database")
    await databases.server.call("update", "sys/leases/revoke-force/database")
    await databases.server.call("delete", "sys/mounts/database")
    await databases.sql(f'DROP ROLE "{response.data["username"]}"')


async def test_only_allowed_roles(databases, issue):
    await databases("update", "config/pg", allowed_roles="other,w*")
    await issue()
    await databases("update", "config/pg", allowed_roles="other")
    with pytest.raises(InvalidRequest, match='"web" is not an allowed role'):
        await issue()


async def test_concurrent_requests_share_connections(databases, issue):
    responses = await asyncio.gather(*(issue() for _ in range(20)))
    ((used,),) = await databases.sql(f"SELECT count(*) FROM pg_stat_activity WHERE usename = '{databases.root}'")
    assert used <= 4
    assert len({response.data["username"] for response in responses}) == 20
    await databases.server.call("update", "sys/leases/revoke-prefix/database", {"sync": True})
    assert not {response.data["username"] for response in responses} & set(await databases.users())


async def test_passwords_follow_the_policy(databases, issue):
    policy = 'length = 12\nrule "charset" { charset = "\'\\"$;-" }'
    await databases.server.call("update", "sys/policies/password/odd", {"policy": policy})
    await databases("update", "config/pg", password_policy="odd")
    user = (await issue()).data
    assert set(user["password"]) <= set("'\"$;-")
    assert await databases.login(user["username"], user["password"])


async def test_a_name_that_is_too_long_for_the_database_is_shortened(databases, issue):
    await databases("update", "config/pg", username_template="{{.RoleName}}-é" + "x" * 80 + "{{random 8}}")
    first, second = await issue(), await issue()
    assert "shortened to 63 bytes" in first.warnings[0]
    for response in (first, second):
        assert await databases.login(response.data["username"], response.data["password"])
        await databases.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
        assert not await databases.sql(f"SELECT 1 FROM pg_roles WHERE rolname = '{response.data['username']}'")

"""A holder keeps neither a session nor a login in a database, and connection pools survive the end of a lease."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import asyncpg
import pymysql
import pytest
import redis
from caveau.tests.engines.database.servers.test_postgresql_revocation import CLOSED
from caveau.tests.support.database_engine import configure, revoke
from caveau.tests.support.databases import redis_server
from caveau.tests.support.mariadb import mariadb
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.peer
CREATE = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'"


@pytest.fixture(scope="module")
def mysql():
    with mariadb("--performance-schema=ON") as server:
        with connect(server, server.settings) as admin:
            admin.query("CREATE USER limited IDENTIFIED BY 'first'")
            admin.query("GRANT CREATE USER ON *.* TO limited")
            admin.query("SET GLOBAL max_connections = 12")
        yield server


def connect(mysql, user):
    return pymysql.connect(host="127.0.0.1", port=mysql.port, user=user["username"], password=user["password"])


def is_open(session):
    with contextlib.suppress(pymysql.Error):
        session.query("DO 1")
        return True
    return False


def test_offboarding_closes_a_mysql_session(api, mysql):
    ann = configure(api, "mysql", mysql.settings, creation_statements=CREATE)
    users = [api.require("GET", "database/creds/app", token=token) for token in (ann["client_token"],) * 2 + (None,)]
    with contextlib.ExitStack() as stack:
        _, *others = (stack.enter_context(connect(mysql, user.data)) for user in users)
        assert revoke(api, users[0]).ok
        assert "leftovers" not in api.write(f"identity/entity/id/{ann['entity_id']}/offboard").data
        api.write("database/roles/app", {"close_sessions": True})
        assert revoke(api, users[2]).ok
        for session in others:
            assert not is_open(session)


def test_a_mysql_session_cannot_hide_in_a_routine_of_another_user(api, mysql):
    grant = "GRANT EXECUTE ON shop.* TO '{{name}}'@'%'"
    ann = configure(api, "mysql", mysql.settings, creation_statements=f"{CREATE}; {grant}")
    with connect(mysql, api.read("database/creds/app", ann["client_token"])) as session:
        with ThreadPoolExecutor() as pool, mysql.connect() as admin:
            admin.query("CREATE DATABASE IF NOT EXISTS shop")
            admin.query("CREATE PROCEDURE IF NOT EXISTS shop.slow() DO GET_LOCK('slow', 600)")
            admin.query("CALL shop.slow()")
            pool.submit(session.query, "CALL shop.slow()")
            until(lambda: admin.query("SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'"))
            api.write(f"identity/entity/id/{ann['entity_id']}/offboard")
        assert not is_open(session)


def test_offboarding_or_a_lifted_row_policy_closes_a_postgresql_session(api, postgresql):
    group = database = postgresql.create_database()
    postgresql.psql(
        f"""CREATE ROLE {group}; CREATE TABLE pay AS VALUES (1), (2); GRANT SELECT ON pay TO {group};
        ALTER TABLE pay ENABLE ROW LEVEL SECURITY; CREATE POLICY everyone ON pay USING (true);
        CREATE POLICY hidden ON pay AS RESTRICTIVE TO {group} USING (column1 = 1)""",
        database,
    )
    create = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' IN ROLE """ + group
    ann = configure(api, "postgresql", {"connection_url": postgresql.url(database)}, creation_statements=create)

    async def rows_after(action, user, role):
        session = await asyncpg.connect(postgresql.url(database, user.data["username"], user.data["password"]))
        try:
            await session.execute(f"SET ROLE {role}")
            assert (await asyncio.to_thread(action)).ok
            return len(await session.fetch("TABLE pay"))
        except CLOSED:
            return 0
        finally:
            session.terminate()

    held, restricted = (api.require("GET", "database/creds/app", token=token) for token in (ann["client_token"], None))
    rows = asyncio.run(rows_after(lambda: api.write(f"identity/entity/id/{ann['entity_id']}/offboard"), held, group))
    assert rows == 0
    postgresql.psql("GRANT SELECT ON pay TO PUBLIC", database)
    rows = asyncio.run(rows_after(lambda: revoke(api, restricted), restricted, "NONE"))
    assert rows < 2


def test_a_limited_mysql_root_user_revokes_on_a_full_server_and_reports_the_sessions(api, mysql):
    root = mysql.settings | {"username": "limited", "password": "first"}
    ann = configure(api, "mysql", root, creation_statements=CREATE)
    hostile, _ = (api.require("GET", "database/creds/app", token=ann["client_token"]) for _ in range(2))
    with contextlib.ExitStack() as stack:
        for _ in range(20):
            with contextlib.suppress(pymysql.OperationalError):
                stack.enter_context(connect(mysql, hostile.data))
        report = api.write(f"identity/entity/id/{ann['entity_id']}/offboard").data
    assert (report["revoked_leases"], report["not_revoked"]) == (2, [])
    assert "open sessions" in report["leftovers"][0]
    assert hostile.data["username"] in str(api.read("sys/problems"))


def test_a_mysql_root_user_with_one_connection_keeps_none(api, mysql):
    name = "single_connection"
    with connect(mysql, mysql.settings) as admin:
        admin.query(f"CREATE USER {name} IDENTIFIED BY 'first' WITH MAX_USER_CONNECTIONS 1")
        admin.query(f"GRANT CREATE USER ON *.* TO {name}")
    configure(api, "mysql", mysql.settings | {"username": name, "password": "first"}, creation_statements=CREATE)
    # The database counts a closed connection for a moment longer.
    until(lambda: api.call("GET", "database/creds/app").ok)
    until(lambda: api.call("POST", "database/config/a", {"allowed_roles": "app"}).ok)


def test_a_full_redis_revokes_and_an_unsaved_rotation_is_reported(api):
    with redis_server() as server, contextlib.ExitStack() as stack:

        def log_in(user):
            login = {name: user[name] for name in ("username", "password")}
            return stack.enter_context(redis.Redis("127.0.0.1", server.settings["port"], retry=None, **login))

        configure(api, "redis", server.settings)
        admin, user = log_in(server.settings), api.require("GET", "database/creds/app")
        admin.execute_command("ACL", "SETUSER", "web", "on", ">leaked")
        api.write("database/static-roles/web", {"db_name": "a", "username": "web", "rotation_period": "1h"})
        assert not api.read("sys/problems")["problems"]
        admin.execute_command("ACL", "SETUSER", server.settings["username"], "-acl|save")
        api.write("database/rotate-role/web")
        problems = str(api.read("sys/problems"))
        admin.config_set("maxclients", 1)
        is_revoked = revoke(api, user).ok and user.data["username"] not in admin.acl_users()
    assert "+acl|save" in problems
    assert is_revoked

"""What the end of a lease does in a real PostgreSQL, with a superuser and with the guide's root user."""

import asyncio
import re
import time
from pathlib import Path

import asyncpg
import caveau
import pytest
from caveau.common.errors import CaveauError
from caveau.engines.database.servers import postgresql_revocation
from caveau.tests.engines.database.conftest import CREATE, start_harness
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.waiting import eventually

GUIDE, UPGRADING = ((Path(caveau.__file__).parent / page).read_text() for page in ("docs/databases.md", "CHANGELOG.md"))
FILES = dict(re.findall(r"<!-- file: (\S+) -->\n```sql\n(.*?)```", GUIDE, re.DOTALL))
CLOSED = (asyncpg.InterfaceError, asyncpg.PostgresConnectionError, asyncpg.AdminShutdownError, ConnectionError)
RUNS_AS = "CREATE FUNCTION runs_as() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user::text'"


@pytest.fixture(scope="module")
def postgresql():
    """A server of its own, because these tests leave roles behind."""
    with cluster() as server:
        yield server


class User:
    """The holder of a lease."""

    def __init__(self, shop, response):
        self.shop, self.lease_id = shop, response.lease_id
        self.name, self.password = response.data["username"], response.data["password"]

    async def connect(self, database="postgres"):
        session = await asyncpg.connect(self.shop.cluster.url(database, self.name, self.password))
        self.shop.sessions.append(session)
        return session

    async def run(self, sql, database="postgres"):
        """Run ``sql`` in a new session, and return that session."""
        session = await self.connect(database)
        await session.execute(sql)
        return session

    async def revoke(self):
        await self.shop.server.call("update", "sys/leases/revoke", {"lease_id": self.lease_id, "sync": True})

    async def can_log_in(self):
        return await self.shop.login(self.name, self.password)

    async def exists(self):
        return self.name in await self.shop.users()


@pytest.fixture(params=["SUPERUSER", "NOSUPERUSER", "NOINHERIT"])
async def shop(postgresql, request):
    prefix = f"shop{time.monotonic_ns()}_"
    shop = await start_harness(postgresql, f"{prefix}root")
    shop.files, shop.sessions = {name: sql.replace("shop_", prefix) for name, sql in FILES.items()}, []
    await shop.sql(f"""
        DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO PUBLIC;
        {shop.files["prepare.sql"]}; ALTER ROLE {shop.root} {request.param}""")
    await shop.configure()
    yield shop
    for session in shop.sessions:
        session.terminate()
    await shop.server.seal()


@pytest.fixture
def short_lock_wait(monkeypatch):
    monkeypatch.setattr(postgresql_revocation, "_LIMIT_LOCK_WAIT", "SET LOCAL lock_timeout = '400ms'")
    monkeypatch.setattr(postgresql_revocation, "_LIMIT_DURATION", "SET LOCAL statement_timeout = '400ms'")


async def issue(shop, *statements, **role):
    creation = list(statements or [shop.files["create.sql"]])
    await shop("update", "roles/app", db_name="pg", default_ttl="1h", creation_statements=creation, **role)
    return User(shop, await shop.server.call("read", "database/creds/app"))


async def assert_locked_out(user, session):
    assert not await user.can_log_in()
    with pytest.raises(CLOSED):
        await session.execute("SELECT 1")


async def test_objects_keep_their_owner_and_gain_no_privileges(shop):
    await shop.sql(f"CREATE TABLE salaries (); GRANT SELECT ON salaries TO {shop.root}")
    user, other = await issue(shop), await (await issue(shop)).connect()
    session = await user.run(f"""
        CREATE VIEW report AS TABLE salaries; CREATE VIEW backdoor AS TABLE orders; CREATE TABLE kept AS SELECT 1;
        GRANT SELECT ON report, backdoor, kept TO PUBLIC; {RUNS_AS}""")
    root_state = (
        f"SELECT rolinherit, pg_has_role(oid, '{user.name}', 'USAGE') FROM pg_roles WHERE rolname = '{shop.root}'"
    )
    before = await shop.sql(root_state)
    await user.revoke()
    await assert_locked_out(user, session)
    assert (await other.fetchval("SELECT runs_as()"), await other.fetchval("TABLE kept")) == (user.name, 1)
    for view in ("report", "backdoor"):
        with pytest.raises(asyncpg.InsufficientPrivilegeError):
            await other.execute(f"TABLE {view}")
    assert await shop.sql(root_state) == before


@pytest.mark.parametrize("is_owner", [True, False])
async def test_every_kind_of_grant_is_revoked(shop, is_owner):
    schema = f'"{shop.root} {{{{name}}}}\'""\n;"'
    await shop.sql(f"""
        GRANT CREATE ON DATABASE postgres TO {shop.root} WITH GRANT OPTION; SET ROLE {shop.root};
        CREATE SCHEMA {schema}; CREATE TABLE {schema}.t (a int); CREATE TABLE c (a int); CREATE SEQUENCE s;
        CREATE DOMAIN d AS int; CREATE PROCEDURE p(d) LANGUAGE sql AS ''""")
    user = await issue(shop)
    targets = (f"SCHEMA {schema}", f"{schema}.t", "SEQUENCE s", "DOMAIN d", "PROCEDURE p")
    grants = [f"GRANT ALL ON {target}" for target in targets] + [
        "GRANT SELECT (a) ON c", "GRANT CREATE ON DATABASE postgres", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES",
        f"ALTER DEFAULT PRIVILEGES IN SCHEMA {schema} GRANT ALL ON SEQUENCES",
    ]  # fmt: skip
    await shop.sql(f"SET ROLE {shop.root};" + "".join(f'{sql} TO "{user.name}" WITH GRANT OPTION;' for sql in grants))
    await user.run(f"GRANT SELECT ON {schema}.t TO PUBLIC; {RUNS_AS if is_owner else ''}")
    await user.revoke()
    dependencies = (
        f"SELECT deptype::text FROM pg_shdepend JOIN pg_roles ON oid = refobjid WHERE rolname = '{user.name}'"
    )
    assert (await user.exists(), await shop.sql(dependencies)) == (is_owner, [("o",)] if is_owner else [])


async def test_an_owner_loses_its_attributes_despite_a_grant_that_cannot_be_revoked(shop, caplog):
    user = await issue(shop, f"{CREATE} CREATEROLE", 'CREATE TABLE b (); GRANT ALL ON b TO "{{name}}"')
    await shop.sql(f'CREATE TABLE a (); GRANT ALL ON a TO "{user.name}"')
    await user.run(RUNS_AS)
    await user.revoke()
    reads = "has_table_privilege(oid, 'a', 'SELECT'), has_table_privilege(oid, 'b', 'SELECT')"
    ((reads_a, *others),) = await shop.sql(f"SELECT {reads}, rolcreaterole FROM pg_roles WHERE rolname = '{user.name}'")
    assert others == [False, False]
    assert reads_a == ("cannot revoke" in caplog.text)


async def test_an_object_in_another_database_does_not_keep_the_lease(shop):
    user = await issue(shop)
    session = await user.run("SELECT lo_create(0)", "template1")
    await user.revoke()
    await assert_locked_out(user, session)


async def test_a_privilege_in_another_database_does_not_keep_the_login(shop):
    user = await issue(shop)
    session = await user.connect()
    await asyncio.to_thread(shop.cluster.psql, f'GRANT USAGE ON SCHEMA public TO "{user.name}"', "template1")
    with pytest.raises(CaveauError, match="cannot be dropped"):
        await user.revoke()
    await assert_locked_out(user, session)
    await asyncio.to_thread(shop.cluster.psql, f'DROP OWNED BY "{user.name}"', "template1")
    await user.revoke()
    assert not await user.exists()


@pytest.mark.usefixtures("short_lock_wait")
@pytest.mark.parametrize(("obstacle", "statements"), [
    ("BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'mine'", ""),
    ("BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'mine'", 'DROP ROLE "{{name}}"'),
    ("BEGIN; CREATE TABLE unfinished ()", ""),
    ("CREATE TEMP TABLE scratch (); ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC", ""),
])  # fmt: skip
async def test_a_session_cannot_block_the_revocation(shop, obstacle, statements):
    user = await issue(shop, revocation_statements=statements)
    session = await user.run(obstacle)
    await user.revoke()
    await assert_locked_out(user, session)
    assert not await user.exists()


@pytest.mark.usefixtures("short_lock_wait")
@pytest.mark.parametrize("shop", ["NOSUPERUSER"], indirect=True)
@pytest.mark.parametrize("statements", ["", 'DROP ROLE "{{name}}"'])
async def test_blocked_renewals_cannot_prevent_a_revocation(shop, statements):
    bystander, *users = [await issue(shop, revocation_statements=statements) for _ in range(5)]
    for user in users:
        await user.run("BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'mine'")
    renewals = asyncio.gather(
        *[shop.server.call("update", "sys/leases/renew", {"lease_id": user.lease_id}) for user in users],
        return_exceptions=True,
    )
    await eventually(lambda: shop.sql("SELECT 1 FROM pg_locks WHERE NOT granted HAVING count(*) >= 3"))
    await bystander.revoke()
    await asyncio.gather(*[user.revoke() for user in users], renewals)
    assert not any([await user.exists() for user in (bystander, *users)])


@pytest.mark.parametrize("shop", ["NOSUPERUSER"], indirect=True)
@pytest.mark.parametrize(
    "statement",
    [
        'DO $$ BEGIN DROP ROLE "{{name}}"; EXCEPTION WHEN OTHERS THEN NULL; END $$',
        'SET LOCAL statement_timeout = 0; DROP ROLE "{{name}}"',
    ],
)
async def test_the_statements_do_not_hide_a_blocked_revocation(shop, statement):
    user = await issue(shop, revocation_statements=[statement])
    await user.run("BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'mine'")
    await user.revoke()
    assert not await user.exists()


async def test_a_user_who_makes_the_statements_fail_is_locked_out(shop):
    user = await issue(shop, revocation_statements='DROP ROLE "{{name}}"')
    session = await user.run("SELECT lo_create(0)")
    with pytest.raises(CaveauError, match="cannot be dropped"):
        await user.revoke()
    await assert_locked_out(user, session)


async def test_the_revocation_calls_no_function_of_the_user(shop):
    user = await issue(shop)
    trap = "RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'called'; END $$;"
    await user.run(f"""
        CREATE FUNCTION json_build_object(text, text[], text, bool, text, int) {trap}
        CREATE FUNCTION format(text, regrole, name, text) {trap} CREATE FUNCTION format(text, name, text) {trap}""")
    await user.revoke()
    assert not await user.can_log_in()


@pytest.mark.parametrize("shop", ["NOSUPERUSER"], indirect=True)
async def test_a_role_that_stays_is_a_problem_until_it_is_dismissed(shop):
    user, problems = await issue(shop), shop.server.core.problems
    await user.run("CREATE TABLE kept ()")
    await user.revoke()
    for is_dismissed in (False, True):
        await shop.server.seal()
        await shop.server.unseal()
        causes = {subject: problem.cause for subject, problem in problems.of_kind("database_leftover").items()}
        assert not causes if is_dismissed else re.search(f"REASSIGN.*{user.name}", causes["database/leftovers/pg"])
        await shop("delete", "leftovers/pg")


@pytest.mark.parametrize("shop", ["NOSUPERUSER"], indirect=True)
@pytest.mark.parametrize("sees_sessions", [True, False])
async def test_an_open_session_does_not_escape_a_restrictive_policy(shop, sees_sessions):
    await shop.sql(f"""
        CREATE TABLE salaries AS SELECT 1; GRANT SELECT ON salaries TO PUBLIC;
        ALTER TABLE salaries ENABLE ROW LEVEL SECURITY; CREATE POLICY everyone ON salaries USING (true);
        CREATE POLICY hidden ON salaries AS RESTRICTIVE TO {shop.root.replace("root", "app")} USING (false)""")
    user = await issue(shop)
    session = await user.run("SELECT 1" if sees_sessions else RUNS_AS)
    if not sees_sessions:
        await shop.sql("REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
        with pytest.raises(CaveauError, match="pg_stat_activity"):
            await user.revoke()
        await shop.sql("GRANT SELECT ON pg_stat_activity TO PUBLIC")
        assert not await session.fetch("TABLE salaries")
    await user.revoke()
    await assert_locked_out(user, session)


async def test_migrations_create_objects_for_a_permanent_role(shop):
    await shop.sql(shop.files["owner.sql"])
    user = await issue(shop, shop.files["migrate.sql"], close_sessions=True)
    session = await user.run("CREATE TABLE invoices ()")
    await user.revoke()
    await assert_locked_out(user, session)
    assert not await user.exists()
    await (await issue(shop, shop.files["migrate.sql"])).run("ALTER TABLE invoices ADD id int")
    await (await issue(shop)).run("TABLE invoices")


@pytest.mark.parametrize("shop", ["SUPERUSER", "NOSUPERUSER"], indirect=True)
async def test_objects_can_be_reassigned_and_found_as_in_the_upgrade_guide(shop):
    blocks = re.findall(r"```sql\n(.*?)```", UPGRADING, re.DOTALL)
    search, reassign = (next(sql for sql in blocks if word in sql) for word in ("prosecdef", "REASSIGN"))
    user = await issue(shop, revocation_statements=reassign)
    await user.run(f"CREATE VIEW report AS TABLE orders; {RUNS_AS}")
    await user.revoke()
    assert not await user.exists()
    rows = await shop.sql(search.replace("shop_root", shop.root).replace(";", ""))
    assert {name for _, name in rows} == {"report", "runs_as()"}


async def test_only_an_expiry_lets_statements_keep_the_login(shop):
    revoked, expired = [await issue(shop, revocation_statements="SELECT 'kept'") for _ in range(2)]
    session = await revoked.connect()
    await revoked.revoke()
    await assert_locked_out(revoked, session)
    shop.server.clock.advance(3601)
    assert await shop.server.reap()
    assert await expired.can_log_in()

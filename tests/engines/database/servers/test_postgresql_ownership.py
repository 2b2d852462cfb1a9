"""A revoked PostgreSQL user neither gains nor keeps access, and its data survives."""

import pytest
from caveau.tests.engines.database.conftest import CREATE
from caveau.tests.support.database_engine import save_connection
from caveau.tests.support.postgresql import cluster


@pytest.fixture(scope="module")
def postgresql():
    with cluster() as server:
        yield server


@pytest.fixture
def revoke_after(api, postgresql):
    """A function that runs SQL as a new user and revokes its lease. It returns ``rolcanlogin``, if any."""
    assert save_connection(api, "postgresql", postgresql.url("postgres"), allowed_roles="*").ok
    postgresql.psql("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO PUBLIC")

    def run(sql, database="postgres", statements=""):
        role = {"db_name": "a", "creation_statements": CREATE, "revocation_statements": statements}
        api.write("database/roles/app", role)
        user = api.require("GET", "database/creds/app")
        postgresql.run("psql", "-Xc", sql, postgresql.url(database, user.data["username"], user.data["password"]))
        api.call("POST", "sys/leases/revoke", {"lease_id": user.body["lease_id"], "sync": True})
        return postgresql.psql(f"SELECT rolcanlogin FROM pg_roles WHERE rolname = '{user.data['username']}'")

    return run


def test_a_postgresql_user_neither_gains_nor_keeps_access(postgresql, revoke_after):
    revoke_after("CREATE FUNCTION runs_as() RETURNS name SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user'")
    assert postgresql.psql("SELECT runs_as()") != "caveau"
    assert revoke_after("SELECT lo_create(0)", "template1") == "f"
    revoke_after("""
        CREATE TABLE callers (name name);
        CREATE FUNCTION json_build_object(text, text[], text, bool, text, int) RETURNS json LANGUAGE sql
        AS 'INSERT INTO callers VALUES (current_user) RETURNING NULL::json'""")
    assert not postgresql.psql("TABLE callers")


def test_postgresql_users_are_dropped_and_their_data_survives(postgresql, revoke_after):
    assert revoke_after("SELECT 1") == ""
    revoke_after("CREATE TABLE kept AS SELECT 1")
    assert postgresql.psql("TABLE kept") == "1"
    reassign = 'REASSIGN OWNED BY "{{name}}" TO CURRENT_USER; DROP ROLE "{{name}}"'
    assert revoke_after("CREATE TABLE moved ()", statements=reassign) == ""

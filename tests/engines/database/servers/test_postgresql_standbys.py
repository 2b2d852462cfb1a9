"""Caveau cannot close the sessions on a PostgreSQL standby."""

import pytest
from caveau.tests.support.database_engine import configure, revoke
from caveau.tests.support.peers import free_port
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def primary():
    with cluster() as server:
        server.run("pg_basebackup", "-d", server.url("postgres"), "-D", "standby", "-R", "-N", "-c", "fast")
        server.run("pg_ctl", "-D", "standby", "-w", "-l", "standby.log", "start", "-o", f"-p {free_port()}")
        try:
            until(lambda: server.psql("SELECT pid FROM pg_stat_replication"))
            server.psql("CREATE ROLE keeper LOGIN CREATEROLE PASSWORD 'first'")
            yield server
        finally:
            server.run("pg_ctl", "-D", "standby", "-w", "-m", "immediate", "stop")


def test_offboarding_reports_the_standby_but_an_ordinary_revocation_does_not(api, primary):
    create = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"""
    settings = {"connection_url": primary.url("postgres", "keeper", "first")}
    ann = configure(api, "postgresql", settings, creation_statements=create, close_sessions=True)
    assert revoke(api, api.require("GET", "database/creds/app")).ok
    assert not api.read("sys/problems")["total"]
    api.read("database/creds/app", ann["client_token"])
    report = api.write(f"identity/entity/id/{ann['entity_id']}/offboard").data
    assert "leftovers" in report

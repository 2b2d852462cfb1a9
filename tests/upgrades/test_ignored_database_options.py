"""A stored TLS option that the database driver ignores is listed as a problem, and its connection keeps working."""

import pytest
from caveau.tests.support import released
from caveau.tests.support.database_engine import revoke
from caveau.tests.support.databases import mongodb
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.released import V0_4

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def database():
    with mongodb() as server:
        yield server


def test_only_an_ignored_option_is_a_problem_and_both_connections_work(database, tmp_path):
    def problems_after_using(name):
        assert revoke(api, api.require("GET", f"database/creds/{name}")).ok
        return api.read("sys/problems")["problems"]

    # This is the last release that saves such a URL.
    old = Installation(tmp_path, RAFT, program=released.command(V0_4))
    with old.running() as api:
        api.write("sys/mounts/database", {"type": "database"})
        for name, option in (("plain", "?tls=false"), ("ignored", "?tls=1")):
            settings = database.settings | {"connection_url": database.settings["connection_url"] + option}
            api.write(
                f"database/config/{name}", {"plugin_name": "mongodb-database-plugin", "allowed_roles": "*", **settings}
            )
            api.write(f"database/roles/{name}", {"db_name": name, "creation_statements": '{"roles": ["read"]}'})
    with Installation(tmp_path, RAFT, old.token).running() as api:
        assert "database/config/" not in str(problems_after_using("plain"))
        problems = problems_after_using("ignored")
    assert "database/config/ignored" in str(problems)

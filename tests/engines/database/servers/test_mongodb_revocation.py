"""A root user of MongoDB that cannot search all databases still drops each revoked user."""

import pymongo
import pytest
from caveau.tests.support.database_engine import configure, revoke
from caveau.tests.support.databases import mongodb

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def database():
    with mongodb() as server:
        url, login = server.settings["connection_url"], {key: server.settings[key] for key in ("username", "password")}
        with pymongo.MongoClient(url.replace("{{username}}:{{password}}@", ""), **login) as admin:
            roles = ["userAdmin", {"role": "userAdmin", "db": "wiki"}]
            admin.shop.command("createUser", "warden", pwd="first", roles=roles)
            yield admin, {"connection_url": url + "shop", "username": "warden", "password": "first"}


def test_a_user_is_dropped_inside_and_outside_the_database_of_the_url(api, database):
    def survives_in(name):
        api.write("database/roles/app", {"creation_statements": f'{{"db": "{name}", "roles": ["read"]}}'})
        user = api.require("GET", "database/creds/app")
        assert revoke(api, user).ok
        return admin[name].command("usersInfo", user.data["username"])["users"]

    admin, settings = database
    configure(api, "mongodb", settings, creation_statements='{"roles": ["read"]}')
    assert not survives_in("shop")
    assert not survives_in("wiki")

"""A revocation or a rotation succeeds only if it has taken effect in the real service."""

import pytest
from caveau.tests.credential_model.services import BROKEN_ROLE, ldap_service, redis_service
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.waiting import until
from redis import Redis

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def ldap(tmp_path_factory):
    with ldap_service(tmp_path_factory.mktemp("ldap")) as service:
        yield service


@pytest.fixture(scope="module")
def redis():
    with redis_service() as service:
        yield service


@pytest.fixture(scope="module")
def postgresql():
    with cluster() as server:
        server.psql("CREATE ROLE web LOGIN; CREATE ROLE admin LOGIN SUPERUSER PASSWORD 'first'")
        yield server


def issue(api, service, role="app", namespace=""):
    """Mount a service, and return a lease ID and a function that tries its credential."""
    api.write(f"{namespace}sys/mounts/m", {"type": service.engine})
    for path, settings in {**service.settings, f"{service.role_path}/{role}": service.roles[role]}.items():
        api.write(f"{namespace}m/{path}", settings)
    reply = api.require("GET", f"{namespace}m/creds/{role}")
    return {"lease_id": reply.body["lease_id"]}, lambda: service.accepts(reply.data["username"], reply.data["password"])


def with_mistyped_group(ldap, modification):
    ldif = ldap.roles["app"]["deletion_ldif"].replace("staff", "x")
    return ldif.replace("changetype: delete", f"changetype: modify\n{modification}\n-")


def test_a_request_without_its_effect_fails(api, ldap, redis, postgresql):
    # The account keeps its group and its password, in the second case because the template deletes another password.
    for index, change in enumerate(("replace: sn\nsn: expired", "delete: userPassword\nuserPassword: other")):
        api.write(f"sys/namespaces/typo{index}")
        ldap.roles["typo"] = ldap.roles["app"] | {"deletion_ldif": with_mistyped_group(ldap, change)}
        lease, works = issue(api, ldap, "typo", f"typo{index}/")
        reply = api.call("POST", f"typo{index}/sys/leases/revoke", lease)
        assert works()
        assert not reply.ok

    lease, _ = issue(api, ldap, BROKEN_ROLE)
    reply = api.call("POST", "sys/leases/revoke", lease)
    assert reply.status == 400

    for name in ("team", "other"):
        api.write(f"sys/namespaces/{name}")
    lease, _ = issue(api, redis, namespace="team/")
    reply = api.call("POST", "other/sys/leases/revoke", lease)
    assert reply.status == 400
    reply = api.call("POST", f"sys/leases/revoke-prefix/{lease['lease_id']}")
    assert reply.status == 400

    redis.gate.set_up(False)
    revocation = api.call("POST", "team/sys/leases/revoke", lease)
    redis.gate.set_up(True)
    assert not revocation.ok
    reply = api.call("POST", "team/sys/leases/renew", lease)
    assert not reply.ok

    postgresql.psql("ALTER ROLE admin PASSWORD 'first'")
    reply = create_static_role(api, postgresql, "admin")
    assert reply.status == 400


def test_a_request_with_its_effect_succeeds(api, ldap, redis, postgresql):
    # A template removes a membership that never existed, from a group that does not exist, and deletes the account.
    ldap.roles["stale"] = ldap.roles["app"] | {
        "deletion_ldif": ldap.roles["app"]["deletion_ldif"].replace("staff", "x")
    }
    lease, works = issue(api, ldap, "stale")
    api.write("sys/leases/revoke", lease)
    assert not works()

    # It locks the account instead of deleting it.
    for lock in (
        "delete: userPassword",
        "delete: userPassword\nuserPassword: {{.Password}}",
        "replace: userPassword\nuserPassword: {{random 20}}",
    ):
        api.require("DELETE", "sys/mounts/m")
        ldap.roles["stale"]["deletion_ldif"] = with_mistyped_group(ldap, lock)
        lease, works = issue(api, ldap, "stale")
        api.write("sys/leases/revoke", lease)
        assert not works()

    api.write("sys/namespaces/team")
    lease, works = issue(api, redis, namespace="team/")
    api.write("team/sys/leases/renew", lease)
    redis.gate.set_up(False)
    api.call("POST", "team/sys/leases/revoke", lease)
    redis.gate.set_up(True)
    for path in ("team/sys/leases/revoke", "team/sys/leases/revoke", "sys/leases/revoke"):
        api.write(path, lease)
    assert not works()

    postgresql.psql("ALTER ROLE admin PASSWORD 'first'")
    assert create_static_role(api, postgresql, "web").ok


def test_a_static_role_for_a_root_user_that_logs_in_without_a_password(api, postgresql):
    rules = postgresql.directory / "data" / "pg_hba.conf"
    rules.write_text("host all trusted 127.0.0.1/32 trust\n" + rules.read_text())
    postgresql.psql("DROP ROLE IF EXISTS trusted; CREATE ROLE trusted LOGIN SUPERUSER; SELECT pg_reload_conf()")
    url = f"postgres://trusted@127.0.0.1:{postgresql.port}/postgres"
    assert create_static_role(api, postgresql, "trusted", url).ok
    api.write("database/reset/a")
    api.write("database/rotate-role/a")


def test_a_static_role_for_a_disabled_redis_user(api, redis):
    settings = next(iter(redis.settings.values()))
    login = {name: settings[name] for name in ("host", "port", "username", "password")}
    with Redis(**login) as client:
        client.execute_command("ACL SETUSER limited on >secret +@all -acl|getuser")
        client.execute_command("ACL SETUSER paused off")
    api.write("sys/mounts/m", {"type": "database"})
    api.write("m/config/a", settings | {"username": "limited", "password": "secret", "allowed_roles": "*"})
    role = {"db_name": "a", "username": "paused", "rotation_period": "1h"}
    assert api.write("m/static-roles/a", role).status == 204


def create_static_role(api, postgresql, username, url=""):
    api.write("sys/mounts/database", {"type": "database"})
    url = url or postgresql.url("postgres", "admin", "first")
    api.write(
        "database/config/a", {"plugin_name": "postgresql-database-plugin", "connection_url": url, "allowed_roles": "*"}
    )
    return api.call("POST", "database/static-roles/a", {"db_name": "a", "username": username, "rotation_period": "1h"})


def test_a_repeated_deletion_of_the_password_locks_an_account(api, ldap):
    """The template repeats its changes, as a revocation does after a crash."""
    api.write("sys/namespaces/repeated")
    once = with_mistyped_group(ldap, "delete: userPassword\nuserPassword: {{.Password}}")
    ldap.roles["repeated"] = ldap.roles["app"] | {"deletion_ldif": f"{once.rstrip()}\n\n{once}"}
    lease, works = issue(api, ldap, "repeated", "repeated/")
    assert api.call("POST", "repeated/sys/leases/revoke", lease).ok
    assert not works()


def membership_role(ldap, name, *operations):
    """Return a role that changes the membership of an existing user."""
    leave = ldap.roles["app"]["deletion_ldif"].partition("\n\n")[0] + "\n\n"
    creation = "".join(leave.replace("delete: member", f"{operation}: member") for operation in operations)
    return {"creation_ldif": creation, "deletion_ldif": leave, "username_template": name}


def test_a_failed_request_keeps_a_membership_and_a_foreign_lease_is_not_forced(api, ldap, redis):
    ldap.roles["member"] = membership_role(ldap, "ann-member", "add")
    issue(api, ldap, "member")
    assert api.call("GET", "m/creds/member").status == 500
    until(lambda: not api.call("GET", "sys/intents?list=true").body.get("data", {}).get("keys"))
    is_member = not api.call("GET", "m/creds/member").ok
    assert is_member

    api.write("sys/namespaces/team")
    lease, _ = issue(api, redis, namespace="team/")
    for prefix in (lease["lease_id"], "team/m/creds"):
        assert api.call("POST", f"sys/leases/revoke-force/{prefix}").status == 400


def test_a_membership_can_be_renewed_and_a_lease_forced_in_its_namespace(api, ldap, redis):
    ldap.roles["member"] = membership_role(ldap, name := "bob-member", "add")
    issue(api, ldap, "member")
    api.write("m/role/again", membership_role(ldap, name, "delete", "add"))
    assert api.call("GET", "m/creds/again").ok

    api.write("sys/namespaces/team")
    lease, works = issue(api, redis, namespace="team/")
    api.write("sys/leases/revoke-force/m/team")  # has no leases
    assert api.call("LIST", "sys/leases/lookup/team/m/").status == 404
    api.write(f"team/sys/leases/revoke-force/{lease['lease_id']}")
    assert not works()

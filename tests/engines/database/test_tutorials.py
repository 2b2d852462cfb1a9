"""Runs Vault's database tutorials in a shell, with the Caveau binary installed as ``vault``."""

import json
import re
import subprocess

import pytest
from caveau.tests.support import forked_commands
from caveau.tests.support.peers import caveau_server, clean_environment
from caveau.tests.support.tools import require_for_script

CONNECT = """
vault secrets enable database
vault write database/config/postgresql \
     plugin_name=postgresql-database-plugin \
     connection_url="postgresql://{{username}}:{{password}}@$POSTGRES_URL/postgres?sslmode=disable" \
     allowed_roles='*' \
     username="teacher" \
     password="rootpassword"
"""


@pytest.fixture
def shell(postgresql, tmp_path):
    """Return a function that runs a script against a new server and returns its output.

    Scripts can call ``login USER PASSWORD`` to log in to the database.
    """
    postgresql.psql("DROP ROLE IF EXISTS teacher")
    postgresql.psql("CREATE ROLE teacher SUPERUSER LOGIN PASSWORD 'rootpassword'")
    (tmp_path / "vault").symlink_to(forked_commands.directory() / "caveau")
    with caveau_server() as server:
        environment = clean_environment(tmp_path) | {
            "VAULT_ADDR": server.address, "VAULT_TOKEN": server.token, "POSTGRES_URL": f"127.0.0.1:{postgresql.port}",
        }  # fmt: skip
        environment["PATH"] = f"{tmp_path}:{environment['PATH']}"
        address = f"-h 127.0.0.1 -p {postgresql.port} -d postgres -XAt"

        def run(script: str) -> str:
            require_for_script(script)
            text = f"set -e\nlogin() {{ PGPASSWORD=$2 psql {address} -U \"$1\" -c 'SELECT 1'; }}\n{script}"
            result = subprocess.run(["bash", "-c", text], cwd=tmp_path, env=environment, text=True, capture_output=True)
            assert not result.returncode, result.stdout + result.stderr
            return result.stdout

        yield run


def read(shell, path: str) -> dict:
    return json.loads(shell(f"vault read -format=json {path}"))["data"]


@pytest.mark.slow
def test_credentials_on_demand_with_a_policy_and_a_template(shell, postgresql):
    postgresql.psql('CREATE ROLE "ro" NOINHERIT; GRANT SELECT ON ALL TABLES IN SCHEMA public TO "ro"')
    shell(CONNECT)
    shell("""
        cat >readonly.sql <<EOF
CREATE ROLE "{{name}}" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}' INHERIT;
GRANT ro TO "{{name}}";
EOF
        vault write database/roles/readonly db_name=postgresql creation_statements=@readonly.sql \
            default_ttl=1h max_ttl=24h
        vault read database/creds/readonly
        LEASE_ID=$(vault list -format=json sys/leases/lookup/database/creds/readonly | jq -r ".[0]")
        vault lease renew database/creds/readonly/$LEASE_ID
        vault lease revoke database/creds/readonly/$LEASE_ID
        vault read database/creds/readonly
        vault lease revoke -prefix database/creds/readonly
        cat >example_policy.hcl <<EOF
length=20

rule "charset" {
  charset = "abcdefghijklmnopqrstuvwxyz"
  min-chars = 1
}

rule "charset" {
  charset = "!@#$%^&*"
  min-chars = 3
}
EOF
        vault write sys/policies/password/example policy=@example_policy.hcl
        vault read sys/policies/password/example/generate
        vault write database/config/postgresql password_policy="example"
        vault write database/config/postgresql username_template="myorg-{{.RoleName}}-{{unix_time}}-{{random 8}}"
    """)
    user = read(shell, "database/creds/readonly")
    assert user["username"].startswith("myorg-readonly-")
    assert len(user["password"]) == 20
    assert set("!@#$%^&*") & set(user["password"])
    assert shell(f"login '{user['username']}' '{user['password']}'") == "1\n"
    shell("vault lease revoke -prefix -sync database/creds/readonly")
    assert "myorg" not in postgresql.psql("SELECT string_agg(rolname, ' ') FROM pg_roles")
    postgresql.psql('DROP OWNED BY "ro"; DROP ROLE "ro"')


def test_the_root_password(shell):
    shell(CONNECT)
    shell("login teacher rootpassword; vault write -force database/rotate-root/postgresql")
    assert "refused" in shell("login teacher rootpassword || echo refused")
    shell("vault write -force database/rotate-root/postgresql")


@pytest.mark.slow
def test_a_static_role(shell, postgresql):
    postgresql.psql("""CREATE ROLE "vault-edu" WITH LOGIN PASSWORD 'mypassword'""")
    shell(CONNECT)
    output = shell("""
        cat >rotation.sql <<EOF
ALTER USER "{{name}}" WITH PASSWORD '{{password}}';
EOF
        vault write database/static-roles/education db_name=postgresql rotation_statements=@rotation.sql \
            username="vault-edu" rotation_period=86400
        vault read database/static-roles/education
    """)
    assert re.search(r"rotation_period +24h", output)
    first = read(shell, "database/static-creds/education")
    assert read(shell, "database/static-creds/education")["password"] == first["password"]
    shell("vault write -f database/rotate-role/education")
    second = read(shell, "database/static-creds/education")
    assert second["password"] != first["password"]
    assert shell(f"login vault-edu '{second['password']}'") == "1\n"
    postgresql.psql('DROP ROLE "vault-edu"')


@pytest.mark.slow
def test_a_static_role_without_a_root_user(shell, postgresql):
    postgresql.psql("CREATE ROLE staticuser WITH LOGIN PASSWORD 'staticpass'")
    shell("""
        vault secrets enable database
        vault write database/config/my-postgres-db plugin_name=postgresql-database-plugin allowed_roles=my-static-role \
            connection_url="postgresql://{{username}}:{{password}}@$POSTGRES_URL/postgres?sslmode=disable" \
            verify_connection=false self_managed=true
        vault write database/static-roles/my-static-role db_name=my-postgres-db username=staticuser \
            self_managed_password=staticpass rotation_period=1h
    """)
    first = read(shell, "database/static-creds/my-static-role")
    assert first["password"] != "staticpass"
    shell("vault write -f database/rotate-role/my-static-role")
    second = read(shell, "database/static-creds/my-static-role")
    assert second["password"] != first["password"]
    assert shell(f"login staticuser '{second['password']}'") == "1\n"
    assert "only static roles" in shell("""
        vault write database/roles/my-static-role2 db_name=my-postgres-db creation_statements=x
        vault read database/creds/my-static-role2 2>&1 || true
    """)
    postgresql.psql("DROP ROLE staticuser")

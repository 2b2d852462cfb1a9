"""hvac against the database secrets engine."""

import hvac
from caveau.tests.support.postgresql import Cluster

CREATE = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"


def test_a_user_and_a_static_role(root: hvac.Client, name: str, postgresql: Cluster) -> None:
    postgresql.psql(
        f'CREATE ROLE "{name}" LOGIN CREATEROLE SUPERUSER PASSWORD \'first\'; CREATE ROLE "app-{name}" LOGIN'
    )
    root.sys.enable_secrets_engine("database", path=name)
    database = root.secrets.database
    database.configure(
        "pg", "postgresql-database-plugin", allowed_roles=["*"], mount_point=name, username=name, password="first",
        connection_url=postgresql.url("postgres", "{{username}}", "{{password}}"),
    )  # fmt: skip
    database.rotate_root_credentials("pg", mount_point=name)
    assert database.list_connections(mount_point=name)["data"]["keys"] == ["pg"]
    assert database.read_connection("pg", mount_point=name)["data"]["allowed_roles"] == ["*"]
    database.create_role("web", "pg", [CREATE], default_ttl="1h", max_ttl="2h", mount_point=name)
    assert database.read_role("web", mount_point=name)["data"]["default_ttl"] == 3600
    credentials = database.generate_credentials("web", mount_point=name)
    user = credentials["data"]["username"]
    assert postgresql.psql(f"SELECT rolcanlogin FROM pg_roles WHERE rolname = '{user}'") == "t"
    root.sys.revoke_lease(credentials["lease_id"])
    database.create_static_role("app", "pg", f"app-{name}", [], rotation_period="1h", mount_point=name)
    before = database.get_static_credentials("app", mount_point=name)["data"]
    database.rotate_static_role_credentials("app", mount_point=name)
    assert database.get_static_credentials("app", mount_point=name)["data"]["password"] != before["password"]
    database.reset_connection("pg", mount_point=name)
    database.delete_static_role("app", mount_point=name)
    database.delete_role("web", mount_point=name)
    root.sys.disable_secrets_engine(name)

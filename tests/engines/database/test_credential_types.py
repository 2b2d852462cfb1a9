"""Tests for credential types other than passwords.

Client certificates use a real PostgreSQL. RSA keys use a small fake, because no built-in database supports them.
"""

import asyncio
import shutil

import asyncpg
import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database import connection_routes
from caveau.engines.database.credential_types import issue_client_certificate
from caveau.engines.database.servers import DatabaseServer
from caveau.framework import Params
from caveau.tests.engines.database.certificates import client_context, credential_config
from caveau.tests.server.conftest import CertificateAuthority
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_pem_public_key

RULE = "hostssl all +certified 127.0.0.1/32 cert\n"


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return CertificateAuthority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def certified(postgresql, authority):
    """PostgreSQL with TLS, where members of the group ``certified`` log in with certificates."""
    data, server_pair = postgresql.directory / "data", authority.issue("server")
    for source, name in ((server_pair.cert, "server.crt"), (server_pair.key, "server.key"), (authority.pem, "ca.pem")):
        shutil.copyfile(source, data / name)
        (data / name).chmod(0o600)
        shutil.chown(data / name, data.owner())
    rules = (data / "pg_hba.conf").read_text()
    (data / "pg_hba.conf").write_text(RULE + rules)
    postgresql.psql("CREATE ROLE certified")
    for setting in ("ssl_ca_file = 'ca.pem'", "ssl = on"):
        postgresql.psql(f"ALTER SYSTEM SET {setting}")
    postgresql.psql("SELECT pg_reload_conf()")
    yield postgresql
    (data / "pg_hba.conf").write_text(rules)
    postgresql.psql("ALTER SYSTEM RESET ALL")
    postgresql.psql("SELECT pg_reload_conf()")


@pytest.fixture
def config(authority):
    return credential_config(authority)


async def test_a_user_logs_in_with_a_certificate(databases, certified, authority, config, tmp_path):
    await databases.sql(f"GRANT certified TO {databases.root} WITH ADMIN OPTION")
    create = 'CREATE ROLE "{{name}}" LOGIN IN ROLE certified'
    role = {"db_name": "pg", "credential_type": "client_certificate", "credential_config": config}
    await databases("update", "roles/web", role, creation_statements=create, default_ttl="1h")
    stored_config = (await databases("read", "roles/web"))["credential_config"]
    assert (stored_config["key_bits"], stored_config["signature_bits"]) == (256, 256)
    assert "ca_private_key" not in stored_config
    response = await databases.server.call("read", "database/creds/web")
    user = response.data
    assert user["private_key_type"] == "ec"
    certificate = x509.load_pem_x509_certificate(user["client_certificate"].encode())
    assert abs(certificate.not_valid_after_utc.timestamp() - databases.server.clock.now - 3600) < 10
    context = await asyncio.to_thread(client_context, authority, user, tmp_path / "user.pem")

    async def login(name):
        session = await asyncpg.connect(
            host="127.0.0.1", port=certified.port, user=name, database="postgres", ssl=context
        )
        await session.close()

    await login(user["username"])
    with pytest.raises(asyncpg.InvalidAuthorizationSpecificationError):
        await login("caveau")
    with pytest.raises(InvalidRequest, match="not renewable"):  # the certificate could not be extended
        await databases.server.call("update", "sys/leases/renew", {"lease_id": response.lease_id})
    await databases.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    with pytest.raises(asyncpg.InvalidAuthorizationSpecificationError):
        await login(user["username"])


async def test_the_root_user_logs_in_with_a_certificate(databases, certified, authority):
    await databases.sql(f"GRANT certified TO {databases.root}")
    pair = await asyncio.to_thread(authority.issue, databases.root)
    settings = {
        "connection_url": f"postgres://{{{{username}}}}@localhost:{certified.port}/postgres?sslmode=verify-full",
        "tls_ca": await asyncio.to_thread(authority.pem.read_text),
        "tls_certificate": await asyncio.to_thread(pair.cert.read_text),
        "private_key": await asyncio.to_thread(pair.key.read_text),
        "password": "",
    }
    await databases("update", "config/pg", settings)
    details = (await databases("read", "config/pg"))["connection_details"]
    assert details["tls_certificate"] == settings["tls_certificate"]
    assert "private_key" not in details
    other = await asyncio.to_thread(authority.issue, "someone")
    settings["tls_certificate"] = await asyncio.to_thread(other.cert.read_text)
    with pytest.raises(InvalidRequest, match="the client's certificate and its key"):
        await databases("update", "config/pg", settings)


INVALID_CONFIGS = [
    ({"ca_cert": ""}, "needs ca_cert"),
    ({"ca_cert": "x"}, "provided certificate data"),
    ({"ca_private_key": "x"}, "provided private key"),
    ({"key_type": "dsa"}, "key_type must be"),
    ({"key_bits": "100"}, "unsupported bit length"),
    ({"key_bits": "²"}, "must be a number"),
    ({"signature_bits": "1"}, "unsupported hash"),
    ({"common_name_template": "{{.Nobody}}"}, "unknown field .Nobody"),
    ({"common_name_template": "{{random 020}}"}, "common_name_template: Vault reads this template differently"),
]


async def test_invalid_certificate_settings_are_rejected(databases, config):
    role = {"db_name": "pg", "credential_type": "client_certificate", "creation_statements": "x"}
    for change, message in INVALID_CONFIGS:
        with pytest.raises(InvalidRequest, match=message):
            await databases("update", "roles/web", role, credential_config={**config, **change})
    with pytest.raises(InvalidRequest, match="at most 64 characters"):
        await issue_client_certificate({**config, "key_bits": 256, "signature_bits": 256}, "x" * 65, 0.0, 60.0)
    with pytest.raises(InvalidRequest, match="ca_cert of the role expired"):
        await issue_client_certificate({**config, "key_bits": 256, "signature_bits": 256}, "x", 4e9, 4e9 + 60)


class RsaKeyDatabase(DatabaseServer):
    """A database whose users log in with RSA keys."""

    settings = Params
    credential_types = frozenset({"rsa_private_key"})
    username_template = "{{.RoleName}}"
    users: dict[str, str] = {}

    def __init__(self, details):
        pass

    async def verify(self):
        pass

    async def exists(self, username):
        return username in self.users

    async def can_log_in(self, username, secret):
        signature = load_pem_private_key(secret.encode(), None).sign(b"login", padding.PKCS1v15(), SHA256())
        try:
            load_pem_public_key(self.users[username].encode()).verify(signature, b"login", padding.PKCS1v15(), SHA256())
        except Exception:
            return False
        return True

    async def create(self, statements, username, credential, expiration):
        self.users[username] = credential.public_key

    async def extend(self, statements, username, expiration):
        pass

    async def drop(self, statements, username):
        self.users.pop(username, None)

    async def set_credential(self, statements, username, credential):
        self.users[username] = credential.public_key

    async def close(self):
        pass


async def test_users_with_rsa_keys(databases, monkeypatch):
    real = connection_routes.open_server
    monkeypatch.setattr(
        connection_routes,
        "open_server",
        lambda plugin, *rest: RsaKeyDatabase({}) if plugin == "keys" else real(plugin, *rest),
    )
    await databases("update", "config/keys", plugin_name="keys", allowed_roles="*")
    role = {"db_name": "keys", "credential_type": "rsa_private_key"}
    await databases("update", "roles/web", role, creation_statements="x")
    assert (await databases("read", "roles/web"))["credential_config"] == {"format": "pkcs8", "key_bits": 2048}
    user = await databases("read", "creds/web")
    server = RsaKeyDatabase({})
    assert await server.can_log_in(user["username"], user["rsa_private_key"])
    await databases("update", "static-roles/app", role, username=user["username"], rotation_period="1h")
    first = await databases("read", "static-creds/app")
    await databases("update", "rotate-role/app")
    second = await databases("read", "static-creds/app")
    assert not await server.can_log_in(user["username"], first["rsa_private_key"])
    assert await server.can_log_in(user["username"], second["rsa_private_key"])
    for config in ({"key_bits": "1024"}, {"format": "pkcs1"}):
        with pytest.raises(InvalidRequest, match="credential_config"):
            await databases("update", "roles/web", credential_config=config)


async def test_database_without_rsa_support_rejects_keys(databases):
    role = {"db_name": "pg", "credential_type": "rsa_private_key"}
    await databases("update", "roles/web", role, creation_statements="x")
    with pytest.raises(InvalidRequest, match="unsupported credential_type"):
        await databases("read", "creds/web")
    await databases.sql("CREATE ROLE keyless LOGIN")
    with pytest.raises(InvalidRequest, match="unsupported credential_type"):
        await databases("update", "static-roles/app", role, username="keyless", rotation_period="1h")


async def test_settings_without_effect_get_a_warning(databases):
    await databases.sql("CREATE ROLE quiet LOGIN")
    await databases.sql(f"GRANT quiet TO {databases.root} WITH ADMIN OPTION")
    for path, extra in (("roles/web", {}), ("static-roles/app", {"username": "quiet", "rotation_period": "1h"})):
        role = {"db_name": "pg", "credential_config": {"password_polcy": "x"}, **extra}
        response = await databases.server.call("update", f"database/{path}", role)
        assert "[password_polcy]; password supports password_policy" in response.warnings[0]
        assert "credential_config" not in await databases("read", path)

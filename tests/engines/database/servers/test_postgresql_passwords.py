"""PostgreSQL gets only a hash of a new password, wherever that has the same effect."""

import asyncio

import pytest
from caveau.common.errors import CaveauError
from caveau.engines.database.servers.postgresql_passwords import accepts_hash, scram_hash
from caveau.tests.engines.database.conftest import CREATE


async def create(databases, *statements):
    await databases("update", "roles/app", db_name="pg", creation_statements=list(statements))
    return await databases("read", "creds/app")


@pytest.mark.parametrize(
    ("encryption", "setting", "is_hashed"),
    [
        ("scram-sha-256", "", True),
        ("scram-sha-256", "password", False),
        ("md5", "", False),
        ("md5", "scram-sha-256", True),
    ],
)
async def test_the_log_has_no_password_if_the_database_uses_scram(databases, encryption, setting, is_hashed):
    await databases.sql(f"ALTER ROLE {databases.root} SET password_encryption = '{encryption}'")
    written = {"password_authentication": setting} if setting else {}
    await databases.configure(**written)
    details = (await databases("read", "config/pg"))["connection_details"]
    assert details.get("password_authentication") == written.get("password_authentication")
    with pytest.raises(CaveauError, match="does not exist"):
        await create(databases, f"{CREATE} IN ROLE missing_{databases.root}")
    log = await asyncio.to_thread((databases.cluster.directory / "log").read_text)
    statement = next(line for line in log.splitlines() if f"IN ROLE missing_{databases.root}" in line)
    assert ("PASSWORD 'SCRAM-SHA-256$" in statement) == is_hashed


async def test_a_hash_works_in_a_block_and_a_function_gets_the_password(databases):
    function = f"public.create_{databases.root}"
    await databases.sql(f"""
        CREATE FUNCTION {function}(name text, secret text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
            ASSERT secret NOT LIKE 'SCRAM%'; EXECUTE format('CREATE ROLE %I LOGIN PASSWORD %L', name, secret);
        END $$""")
    for statement in (f"DO $$ BEGIN {CREATE}; END $$", f"SELECT {function}" + "('{{name}}', '{{password}}')"):
        user = await create(databases, statement)
        assert await databases.login(user["username"], user["password"])


async def test_a_database_that_rejects_hashes_gets_a_hint(databases):
    reject = "DO $$ BEGIN RAISE 'only plaintext passwords are supported' USING ERRCODE = 'XX000'; END $$"
    with pytest.raises(CaveauError, match=r"are supported.*set password_authentication=password"):
        await create(databases, CREATE, reject)


@pytest.mark.parametrize(
    "password", ["a b", "caf\u00e9\ufb01", "soft\u00adhyphen\u00a0", "\ufb01\U0001f511", "\u05d0\ufb01"]
)
async def test_a_hash_matches_the_password_after_normalization(databases, password):
    await databases.sql(f"ALTER ROLE {databases.root} PASSWORD '{scram_hash(password)}'")
    assert await databases.login(databases.root, password)


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        (CREATE, True),
        ("alter user {{name}} with encrypted password {{ password }}", True),
        ("DO $$ BEGIN EXECUTE 'ALTER ROLE \"{{name}}\" PASSWORD ''{{password}}'''; END $$", True),
        ("SET LOCAL password_encryption = 'md5'; " + CREATE, False),
        ("SET password_encryption TO 'scram-sha-256'; " + CREATE, True),
        ("CREATE USER MAPPING FOR {{name}} SERVER s OPTIONS (password '{{password}}')", False),
        (CREATE + "; INSERT INTO pool_users VALUES ('{{name}}', '{{password}}')", False),
    ],
)
def test_only_the_password_of_a_role_can_be_a_hash(statement, expected):
    assert accepts_hash([statement]) == expected

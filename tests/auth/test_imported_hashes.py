"""A userpass user can keep an Argon2id hash from another system until their first login."""

import pytest
from caveau.common.errors import InvalidCredentials, InvalidRequest
from caveau.tests.server.harness import Server
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

USER = "auth/userpass/users/ann"


def argon2id(password):
    return Argon2id(salt=b"s" * 16, length=32, iterations=1, lanes=4, memory_cost=64).derive_phc_encoded(
        password.encode()
    )


@pytest.fixture
async def server():
    server = await Server().start()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    yield server
    await server.core.stop()


@pytest.mark.parametrize(("password", "scheme"), [("p\u00e4ssword", b"$2b$"), ("p" * 73, b"$argon2id$")])
async def test_the_first_login_replaces_the_hash_unless_bcrypt_would_cut_the_password(server, password, scheme):
    for _ in range(2):  # as a configuration tool would, which must not undo that
        await server.call("update", USER, {"password_hash": argon2id(password)})
        with pytest.raises(InvalidCredentials):
            await server.call("update", "auth/userpass/login/ann", {"password": password[:-1] + "x"}, "")
        assert (await server.call("update", "auth/userpass/login/ann", {"password": password}, "")).auth
    await server.call("update", USER, {"password_hash": argon2id(password)})
    assert scheme in await server.tenant.store.get(server.tenant.router["auth/userpass/"].prefix + "user/ann")
    await server.call("update", USER, {"password": "another"})
    await server.call("update", USER, {"password_hash": argon2id(password)})
    assert (await server.call("update", "auth/userpass/login/ann", {"password": password}, "")).auth


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("m=64", "m=131073", "128 MiB"),
        ("t=1", "t=11", "10 iterations"),
        ("m=64", "m=31", "not a valid"),
        ("argon2id", "argon2i", "not a valid"),
        ("v=19", "v=16", "not a valid"),
        ("$c3Nz", "$c3N", "not a valid"),
    ],
)
async def test_a_hash_that_is_too_costly_or_invalid_is_rejected(server, old, new, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", USER, {"password_hash": argon2id("a").replace(old, new)})

"""Userpass: users, their passwords, and logins with them."""

import bcrypt
import pytest
from caveau.common.errors import InvalidCredentials, InvalidRequest, NotFound, PermissionDenied
from caveau.tests.server.harness import Server
from caveau.tests.support import quick_passwords

LOGIN = "auth/userpass/login/"
USERS = "auth/userpass/users/"


@pytest.fixture
async def server():
    server = await Server().start()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", USERS + "ann", {"password": "open sesame", "token_policies": "p"})
    return server


async def login(server, name="ann", password="open sesame", **request_fields):
    return (await server.call("update", LOGIN + name, {"password": password}, token="", **request_fields)).auth


async def test_login_with_the_correct_password(server):
    auth = await login(server)
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {"username": "ann"}
    assert (await server.lookup(auth["client_token"]))["display_name"] == "userpass-ann"


async def test_policies_can_use_the_alias_metadata_of_a_user(server):
    """As in Vault, an alias receives the metadata at the first login, and later logins do not change it."""
    accessor = (await server.call("read", "sys/auth/userpass")).data["accessor"]
    await server.call("update", "sys/mounts/kv-v1", {"type": "kv"})
    team = f"identity.entity.aliases.{accessor}.custom_metadata.team"
    await server.policy("p", f'path "kv-v1/{{{{{team}}}}}" {{ policy = "write" }}')
    for metadata in ({"team": "blue"}, "team=red"):
        await server.call("update", USERS + "ann", {"alias_metadata": metadata})
        token = (await login(server))["client_token"]
        await server.call("update", "kv-v1/blue", {"a": "b"}, token)
        with pytest.raises(PermissionDenied):
            await server.call("update", "kv-v1/red", {"a": "b"}, token)
    assert (await server.call("read", USERS + "ann")).data["alias_metadata"] == {"team": "red"}
    with pytest.raises(InvalidRequest, match="more than"):
        await server.call("update", USERS + "ann", {"alias_metadata": {"a": "b" * 70_000}})


async def test_a_login_reports_must_change_password(server):
    async def login_data():
        response = await server.call("update", LOGIN + "ann", {"password": "first"}, token="")
        user = (await server.call("read", USERS + "ann")).data
        assert user.get("must_change_password") == (response.data or {}).get("must_change_password")
        return response.data

    temporary = {"password": "first", "must_change_password": True}
    for path in (USERS + "ann", USERS + "ann/password"):
        await server.call("update", path, temporary)
        assert await login_data() == {"must_change_password": True}
        await server.call("update", USERS + "ann", {"token_policies": "q"})
        assert await login_data()
        with pytest.raises(InvalidRequest, match="choose another"):
            await server.call("update", USERS + "ann/change-password", {"password": "first", "new_password": "first"})
        await server.call("update", USERS + "ann/change-password", {"password": "first", "new_password": "own"})
        await server.call("update", USERS + "ann/change-password", {"password": "own", "new_password": "first"})
        assert await login_data() is None
    await server.call("update", USERS + "ann", {"must_change_password": True})
    assert await login_data()


@pytest.mark.advisory("HCSEC-2025-15", "CVE-2025-6011", "CVE-2025-54999")
@pytest.mark.parametrize("name", ["ann", "nobody"])
async def test_a_wrong_password_and_an_unknown_user_look_alike(server, name):
    with pytest.raises(InvalidCredentials, match=r"^invalid username or password$"):
        await login(server, name, "guess")


def test_a_guess_costs_as_much_as_with_vault():
    assert quick_passwords.REAL == (10, "$2b$10$")


@pytest.mark.advisory("HCSEC-2025-15", "CVE-2025-6011", "CVE-2025-54999")
async def test_unknown_users_take_as_long(server, monkeypatch):
    checked = []
    real = bcrypt.checkpw
    monkeypatch.setattr(
        bcrypt, "checkpw", lambda password, hashed: checked.append(hashed[:7]) or real(password, hashed)
    )
    for name in ("ann", "nobody"):
        with pytest.raises(InvalidCredentials):
            await login(server, name, "guess")
    assert checked == [b"$2b$05$", b"$2b$05$"]


async def test_case_of_a_name_does_not_matter(server):
    await server.call("update", USERS + "Bob", {"password": "x"})
    assert (await login(server, "BOB", "x"))["metadata"] == {"username": "bob"}
    assert (await server.call("list", "auth/userpass/users")).data == {"keys": ["ann", "bob"]}


async def test_a_login_outside_the_bound_cidrs(server, caplog):
    await server.call("update", USERS + "ann", {"token_bound_cidrs": "10.0.0.0/8"})
    errors = set()
    for password in ("open sesame", "guess"):  # the error must not reveal whether the password is right
        with pytest.raises(InvalidCredentials) as caught:
            await login(server, password=password)
        errors.add((caught.value.status, str(caught.value)))
    assert len(errors) == 1
    assert "the user may not log in from 127.0.0.1" in caplog.text
    assert await login(server, remote_address="10.1.2.3")


async def test_a_token_bound_to_the_address_of_its_login(server):
    await server.call("update", USERS + "ann", {"token_strictly_bind_ip": True})
    token = (await login(server, remote_address="10.1.2.3"))["client_token"]
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)
    assert await server.call("read", "auth/token/lookup-self", token=token, remote_address="10.1.2.3")


async def test_nothing_shows_the_password(server):
    data = (await server.call("read", USERS + "ann")).data
    assert "sesame" not in str(data)
    assert not [key for key in data if "pass" in key]
    stored = await server.tenant.store.get(server.tenant.router.get("auth/userpass/").prefix + "user/ann")
    assert b"sesame" not in stored


async def test_an_imported_password_hash(server):
    hashed = bcrypt.hashpw(b"from another system", bcrypt.gensalt(4)).decode()
    await server.call("update", USERS + "old", {"password_hash": hashed.replace("$2b$", "$2y$")})
    assert await login(server, "old", "from another system")
    await server.call("update", USERS + "old/password", {"password_hash": f"{hashed}\n"})
    assert await login(server, "old", "from another system")
    long = bcrypt.hashpw(b"x" * 72, bcrypt.gensalt(4)).decode()  # older bcrypt libraries truncate passwords to 72 bytes
    await server.call("update", USERS + "old/password", {"password_hash": long})
    assert await login(server, "old", "x" * 80)


@pytest.mark.parametrize(
    ("params", "message"),
    [
        ({}, "must provide either"),
        ({"password": "a", "password_hash": "b"}, "only one of"),
        ({"password_hash": "$2b$12$abc"}, "not a valid bcrypt hash"),
        ({"password_hash": "$2b$31$" + "a" * 53}, "cost over 16"),
        ({"password_hash": "$2b$03$" + "a" * 53}, "not a valid bcrypt hash"),
        ({"password": "x" * 73}, "more than 72 bytes"),
        ({"password": "é" * 37}, "more than 72 bytes"),
    ],
)
async def test_invalid_passwords_are_rejected(server, params, message):
    for path in (USERS + "new", USERS + "ann/password"):
        with pytest.raises(InvalidRequest, match=message):
            await server.call("update", path, params)
    with pytest.raises(NotFound):
        await server.call("read", USERS + "new")
    assert await login(server)


async def test_odd_passwords(server):
    for password in ("nul\0inside", "\ud800 lone", "x" * 72):
        await server.call("update", USERS + "ann/password", {"password": password})
        assert await login(server, password=password)
        with pytest.raises(InvalidCredentials):
            await login(server, password="nul" if "nul" in password else "x")


async def test_a_name_that_is_too_long(server):
    with pytest.raises(InvalidRequest, match="255"):
        await server.call("update", USERS + "a" * 256, {"password": "x"})


async def test_an_update_keeps_omitted_fields(server):
    await server.call("update", USERS + "ann", {"token_ttl": "1h", "password": ""})
    assert (await login(server))["lease_duration"] == 3600
    await server.call("update", USERS + "ann/policies", {"policies": "Q,r"})
    assert (await login(server))["policies"] == ("default", "q", "r")
    await server.call("update", USERS + "ann/password", {"password": "new"})
    with pytest.raises(InvalidCredentials):
        await login(server)
    assert (await login(server, password="new"))["policies"] == ("default", "q", "r")


@pytest.mark.parametrize("path", ["password", "policies"])
async def test_updating_an_unknown_user_returns_404(server, path):
    with pytest.raises(NotFound, match="username does not exist"):
        await server.call("update", f"{USERS}nobody/{path}", {"password": "x"})


async def test_renewal_fails_after_a_policy_change_or_deleting_oneself(server):
    token = (await login(server))["client_token"]
    await server.call("update", USERS + "ann", {"token_ttl": "2h"})
    assert (await server.call("update", "auth/token/renew-self", token=token)).auth["lease_duration"] == 7200
    await server.call("update", USERS + "ann", {"token_policies": "P,default"})  # the same ones
    assert await server.call("update", "auth/token/renew-self", token=token)
    await server.call("update", USERS + "ann", {"token_policies": "p,more"})
    with pytest.raises(InvalidRequest, match="policies have changed"):
        await server.call("update", "auth/token/renew-self", token=token)
    await server.policy("p", f'path "{USERS}ann" {{ capabilities = ["delete"] }}')
    await server.call("delete", USERS + "ann", token=token)
    with pytest.raises(InvalidRequest, match="deleted"):
        await server.call("update", "auth/token/renew-self", token=token)
    assert await server.alive(token)


async def test_pages_of_users(server):
    for name in ("bob", "cid"):
        await server.call("update", USERS + name, {"password_hash": "$2b$04$" + "a" * 53})
    assert (await server.call("list", USERS, {"after": "ann", "limit": 1})).data == {"keys": ["bob"]}


@pytest.mark.parametrize("end", ["\n", "\r\n"])
async def test_the_line_end_of_a_file_is_no_part_of_a_password(server, end):
    await server.call("update", USERS + "bob", {"password": f"from a file{end}"})
    for password in ("from a file", f"from a file{end}"):
        assert (await login(server, "bob", password))["client_token"]
    with pytest.raises(InvalidRequest, match="must provide either"):
        await server.call("update", USERS + "bob", {"password": end})


async def test_a_hash_may_include_a_line_end(server):
    """Earlier versions stored such passwords, and their clients still send them."""
    hashed = bcrypt.hashpw(b"from a file\n", bcrypt.gensalt(4)).decode()
    await server.call("update", USERS + "bob", {"password_hash": hashed})
    assert (await login(server, "bob", "from a file\n"))["client_token"]


async def test_users_manage_their_own_password_and_sessions(server):
    """The policy is the one that the UI writes. It lets users change their password and revoke their other sessions."""
    accessor = (await server.call("read", "sys/auth/userpass")).data["accessor"]
    name = f"{{{{identity.entity.aliases.{accessor}.name}}}}"
    await server.policy(
        "p",
        f"""
        path "{USERS}{name}/change-password" {{ capabilities = ["update"] }}
        path "sys/leases/lookup/{LOGIN}{name}/" {{ capabilities = ["list", "sudo"] }}
        path "sys/leases/revoke/{LOGIN}{name}/*" {{ capabilities = ["update"] }}
        """,
    )
    await server.call("update", USERS + "bob", {"password": "x"})
    bob, laptop = (await login(server, "bob", "x"))["client_token"], (await login(server))["client_token"]

    await server.call("update", USERS + "ann/change-password", {"password": "open sesame", "new_password": "n"}, laptop)
    with pytest.raises(InvalidCredentials):
        await login(server)
    with pytest.raises(PermissionDenied):
        await server.call("update", USERS + "bob/change-password", {"password": "x", "new_password": "y"}, laptop)

    (laptop_lease,) = (await server.call("list", f"sys/leases/lookup/{LOGIN}ann", token=laptop)).data["keys"]
    phone = (await login(server, password="n"))["client_token"]
    with pytest.raises(PermissionDenied):
        await server.call("list", f"sys/leases/lookup/{LOGIN}bob", token=phone)
    await server.call("update", f"sys/leases/revoke/{LOGIN}ann/{laptop_lease}", {"sync": True}, phone)
    assert [await server.alive(token) for token in (laptop, phone, bob)] == [False, True, True]


async def test_the_old_password_cannot_be_guessed_to_change_it(server):
    token = await server.token(["root"])
    guess = {"password": "guess", "new_password": "n"}
    for _ in range(5):
        with pytest.raises(InvalidCredentials):
            await server.call("update", USERS + "ann/change-password", guess, token)
    with pytest.raises(PermissionDenied):  # locked out, although the password is correct
        await server.call("update", USERS + "ann/change-password", guess | {"password": "open sesame"}, token)
    await server.call("update", USERS + "ann/password", {"password": "by an administrator"})

"""``caveau mfa``, and logins with the authenticators that it enrolls, against a real server."""

import json
import re
import time
from functools import partial

import hvac
import pytest
from caveau.cli import mfa_prompt, terminal
from caveau.framework.totp import Totp
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.peers import CAVEAU_CONFIG, caveau_server_sealed

pytestmark = pytest.mark.slow

RECOVERY_CODE = r"(?m)^  (\w{4}-\w{4}-\w{4}-\w{4})$"


@pytest.fixture(scope="module")
def initialized():
    """A server with userpass: a client with its root token, and its unseal key."""
    with caveau_server_sealed(CAVEAU_CONFIG + 'enable_unauthenticated_access = ["generate-root"]') as running:
        root = hvac.Client(url=running.address)
        keys = root.sys.initialize(1, 1)
        root.sys.submit_unseal_key(keys["keys"][0])
        root.token = keys["root_token"]
        root.sys.enable_auth_method("userpass")
        yield root, keys["keys"][0]


@pytest.fixture
def root(initialized, monkeypatch):
    monkeypatch.setenv("VAULT_ADDR", initialized[0].url)
    return initialized[0]


@pytest.fixture
def phone(monkeypatch):
    """A fake authenticator app that responds to prompts with a code for the most recently shown key.

    Prompts for a recovery code are served from the returned list instead.
    """
    apps, typed, show_key = [], [], mfa_prompt.print_totp_key

    def scan(key):
        apps.append(Totp(key["key"]))
        show_key(key)

    def respond(prompt):
        return typed.pop(0) if "recovery code" in prompt else apps[-1].code(apps[-1].counter(time.time()))

    monkeypatch.setattr(mfa_prompt, "print_totp_key", scan)
    monkeypatch.setattr(terminal, "prompt_hidden", respond)
    return typed


def enroll_user(caveau, root, name):
    """Create a user, log in and enable 2FA. Return the login arguments and the recovery codes."""
    root.auth.userpass.create_or_update_user(name, password="p")
    login = "-method=userpass", f"username={name}", "password=p"
    assert caveau("login", *login).code == 0
    assert "is off. Enable it with" in caveau("mfa", "status").out
    result = caveau("mfa", "enable", typed="")
    assert f"Add the account {name} to" in result.err
    return login, re.findall(RECOVERY_CODE, result.out)


def test_enable_replace_renew_and_disable(caveau, root, phone, monkeypatch):
    login, codes = enroll_user(caveau, root, "ann")
    assert "is on. Unused recovery codes: 10" in caveau("mfa", "status").out
    with monkeypatch.context() as as_root:
        as_root.setenv("VAULT_TOKEN", root.token)
        assert re.search(r" on +no +10 ", caveau("mfa", "list").out)
    phone.append(codes[0])
    codes = re.findall(RECOVERY_CODE, caveau("mfa", "enable", typed="").out)
    codes = json.loads(caveau("mfa", "recovery-codes", "-format=json", stdin=f"{codes[0]}\n").out)["recovery_codes"]
    assert caveau("mfa", "disable").code == 1
    assert caveau("mfa", "disable", stdin="wrong\n").code == 2
    assert caveau("mfa", "disable", stdin=f"{codes[0]}\n").code == 0
    assert caveau("login", "-token-only", *login).out.startswith("hvs.")


@pytest.mark.peer
def test_an_unmodified_client_logs_in_with_a_recovery_code(caveau, bao, root, phone):
    login, codes = enroll_user(caveau, root, "bob")
    arguments = "login", "-token-only", f"-mfa=authenticator:{codes[0]}", *login
    assert bao(*arguments).out.startswith("hvs.")
    assert "permission denied" in bao(*arguments).err


def test_a_login_sets_up_a_required_authenticator(caveau, root, phone, monkeypatch):
    root.sys.enable_auth_method("userpass", path="staff")
    root.auth.userpass.create_or_update_user("cem", password="p", mount_point="staff")
    monkeypatch.setenv("VAULT_TOKEN", root.token)
    assert caveau("mfa", "require", "staff").code == 0
    login = "-token-only", "-method=userpass", "-path=staff", "username=cem", "password=p"
    result = caveau("login", *login, typed="")
    assert result.out.startswith("hvs.")
    recovery_code = re.findall(RECOVERY_CODE, result.err)[0]
    assert caveau("login", f"-mfa=authenticator:{recovery_code}", *login).out.startswith("hvs.")
    assert caveau("mfa", "require", "-off", "staff").code == 0
    assert root.read("identity/mfa/login-enforcement/two-factor-required") is None


def test_an_administrator_without_password_and_phone_recovers_with_a_key_share(
    caveau, root, initialized, phone, monkeypatch
):
    """The steps of docs/users.md, "The only administrator is locked out"."""
    enroll_user(caveau, root, "admin")
    attempt = json.loads(caveau("operator", "generate-root", "-init", "-format=json").out)
    result = caveau(
        "operator", "generate-root", f"-nonce={attempt['nonce']}", "-format=json", "-", stdin=initialized[1]
    )
    encoded = json.loads(result.out)["encoded_token"]
    token = caveau("operator", "generate-root", f"-decode={encoded}", f"-otp={attempt['otp']}").out.strip()
    with monkeypatch.context() as as_root:
        as_root.setenv("VAULT_TOKEN", token)
        assert caveau("write", "auth/userpass/users/admin/password", "password=-", stdin="new").code == 0
        accessor = caveau("read", "-field=accessor", "sys/auth/userpass").out
        alias = "alias_name=admin", f"alias_mount_accessor={accessor}"
        entity = caveau("write", "-field=id", "identity/lookup/entity", *alias).out
        assert caveau("write", "-f", f"identity/entity/id/{entity}/lost-phone").code == 0
        assert caveau("token", "revoke", "-self").code == 0
    assert caveau("token", "lookup").code == 2, "the old session is revoked"
    assert caveau("login", "-method=userpass", "username=admin", "password=new").code == 0
    assert "is off" in caveau("mfa", "status").out


def test_a_user_whose_second_factor_is_a_passkey_learns_how_to_log_in(caveau, root, phone):
    root.write("identity/passkey/config", origins=[ORIGIN])
    root.auth.userpass.create_or_update_user("dan", password="p")
    dan, device, own = hvac.Client(url=root.url), Authenticator(), "identity/mfa/self/passkeys"
    entity_id = dan.auth.userpass.login("dan", "p")["auth"]["entity_id"]
    dan.write(f"{own}/add", credential=device.create(dan.write(f"{own}/options", password="p")["data"]))
    proof = device.sign(dan.write(f"{own}/challenge")["data"])
    phone.append(dan.write(f"{own}/require", current_passkey=proof)["data"]["recovery_codes"][0])
    login = "login", "-method=userpass", "username=dan", "password=p"
    result = caveau(*login, typed="")
    assert "This login requires a passkey" in result.err
    assert "hvs." in result.out

    root.write("identity/mfa/login-enforcement/dan", mfa_method_ids=["passkey"], identity_entity_ids=[entity_id])
    result = caveau(*login, typed="")
    assert "This login requires a passkey" in result.err
    assert "hvs." not in result.out


@pytest.mark.parametrize("command", ["mfa", "user"])
def test_enabling_2fa_and_resetting_a_password_offer_to_remove_passkeys(caveau, root, phone, monkeypatch, command):
    root.write("identity/passkey/config", origins=[ORIGIN])
    monkeypatch.setattr(terminal, "prompt_hidden", partial(_password_or, terminal.prompt_hidden))
    cases = [("n", (), 1), ("y", (), 0), ("", ("-remove-passkeys",), 0), *[(None, (), 1)] * (command == "user")]
    for number, (answer, flags, remaining) in enumerate(cases):
        name, user, own = f"{command}{number}", hvac.Client(url=root.url), "identity/mfa/self/passkeys"
        entity_id = root.write_data("identity/user", data={"name": name, "password": "p", "mount": "userpass"})["data"][
            "entity_id"
        ]
        user.auth.userpass.login(name, "p")
        device = Authenticator()
        credential = device.create(user.write(f"{own}/options", password="p")["data"])
        user.write(f"{own}/add", name="Old laptop", credential=credential)
        if command == "user":  # Without 2FA, a reset removes the passkeys anyway.
            user.write(f"{own}/require", current_passkey=device.sign(user.write_data(f"{own}/challenge")["data"]))
        monkeypatch.setenv("VAULT_TOKEN", user.token if command == "mfa" else root.token)
        arguments = ("enable", *flags) if command == "mfa" else ("reset-password", *flags, name)
        result = caveau(command, *arguments, typed=answer)
        assert result.code == 0
        assert result.err.count("Old laptop") == (0 if flags else 1)
        assert root.read(f"identity/mfa/status/{entity_id}")["data"].get("passkeys", 0) == remaining


@pytest.mark.parametrize("keeps", [False, True])
def test_changing_a_password_says_that_it_removes_passkeys(caveau, root, phone, monkeypatch, keeps):
    root.write("identity/passkey/config", origins=[ORIGIN])
    name, user, own = f"eve{keeps:d}", hvac.Client(url=root.url), "identity/mfa/self/passkeys"
    root.write_data("identity/user", data={"name": name, "password": "p", "mount": "userpass"})
    user.auth.userpass.login(name, "p")
    user.write(f"{own}/add", credential=Authenticator().create(user.write(f"{own}/options", password="p")["data"]))
    monkeypatch.setenv("VAULT_TOKEN", user.token)
    result = caveau("user", "change-password", *["-keep-sessions"] * keeps, stdin="p\nnew\n")
    assert result.code == 0
    assert ("removes your passkeys" in result.err) != keeps
    assert len(user.read(own)["data"]["passkeys"]) == keeps


def _password_or(respond, prompt):
    return "p" if "password" in prompt else respond(prompt)

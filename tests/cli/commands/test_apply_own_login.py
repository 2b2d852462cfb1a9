"""``caveau apply`` does not delete what its caller logs in with, unless it is told to."""

import pytest
from caveau.tests.support.peers import caveau_server

ADMIN = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
FILES = """
owns: [auth/userpass]
auth/userpass/users/KEPT:
  token_policies: admin
"""


@pytest.fixture
def apply(caveau, tmp_path, monkeypatch):
    """Ann applies files that keep only the named user. The function returns the result and the remaining users."""
    with caveau_server() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        monkeypatch.setenv("VAULT_TOKEN", server.token)
        caveau("policy", "write", "admin", "-", stdin=ADMIN)
        caveau("auth", "enable", "userpass")
        for name in ("ann", "bob"):
            caveau("write", f"auth/userpass/users/{name}", "password=correct-horse", "token_policies=admin")
        token = caveau("write", "-field=token", "auth/userpass/login/ann", "password=correct-horse").out.strip()

        def run(kept, *flags, **input_):
            (folder := tmp_path / "files").mkdir(exist_ok=True)
            (folder / "users.yaml").write_text(FILES.replace("KEPT", kept))
            monkeypatch.setenv("VAULT_TOKEN", token)
            result = caveau("apply", *flags, str(folder), **input_)
            monkeypatch.setenv("VAULT_TOKEN", server.token)
            return result, caveau("list", "auth/userpass/users").out.split()[2:]

        yield run


def test_deleting_the_own_user_needs_a_confirmation(apply):
    for input_ in ({}, {"typed": "no\n"}):
        result, users = apply("bob", **input_)
        assert (result.code, users) == (1, ["ann", "bob"])
        assert "Your own login depends on auth/userpass/users/ann" in result.err
    assert apply("bob", "-yes")[1] == ["bob"]


def test_another_user_is_deleted_without_one(apply):
    result, users = apply("ann")
    assert (result.code, users) == (0, ["ann"])

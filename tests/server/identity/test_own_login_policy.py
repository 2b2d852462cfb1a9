"""The policy with which users manage their own account follows their auth mount."""

import pytest
from caveau.common.errors import PermissionDenied
from caveau.tests.server.harness import Server


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=3600).start()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "identity/user", {"name": "ann", "password": "secret"})
    yield server
    await server.seal()


async def change_password(server, mount, target=""):
    """Log in through ``mount``, and change the password of the account with the same name on ``target``."""
    token = (await server.call("update", f"auth/{mount}/login/ann", {"password": "secret"}, "")).auth["client_token"]
    change = {"password": "secret", "new_password": "another"}
    await server.call("update", f"auth/{target or mount}/users/ann/change-password", change, token)


@pytest.mark.parametrize("path", ["auth/people", "auth/+"])
async def test_it_follows_a_move_and_never_gets_a_wildcard(server, path):
    await server.policy("unrelated-own-login", 'path "secret/*" { capabilities = ["read"] }')
    await server.call("update", "sys/remount", {"from": "auth/userpass", "to": path})
    assert "auth/+" not in (await server.call("read", "sys/policies/acl/userpass-own-login")).data["policy"]
    await server.call("update", "sys/remount", {"from": path, "to": "auth/staff"})
    await change_password(server, "staff")


async def test_it_does_not_apply_to_a_new_mount_at_the_path_of_a_disabled_one(server):
    await server.call("delete", "sys/auth/userpass")
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "secret"})
    assert "auth/userpass" not in (await server.call("read", "sys/policies/acl/userpass-own-login")).data["policy"]
    (deletion,) = (await server.call("list", "sys/deletions/")).data["keys"]
    await server.call("update", f"sys/deletions/{deletion}/restore", {"path": "restored"})
    with pytest.raises(PermissionDenied):
        await change_password(server, "restored", "userpass")
    await change_password(server, "restored")

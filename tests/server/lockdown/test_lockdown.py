"""After a lockdown, the old keys and an old copy of the storage give no token."""

import asyncio
import json
from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, Sealed, StoreError
from caveau.server.access.tokens import tokens
from caveau.server.cluster.certificates import CA_KEY, ClusterCa
from caveau.server.core import Core
from caveau.server.identity.credentials import credentials
from caveau.server.seal.init import initialize
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server.damage import test_damaged_entries as repairs
from caveau.tests.server.damage.test_links import consent
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.oidc.test_revoke_all import revoke_all
from caveau.tests.server.seal.old_keys import readable_entries
from caveau.tests.server.seal.test_migration import static_seal
from caveau.tests.server.seal.test_old_keys import LoggingStore
from caveau.tests.support.waiting import eventually

BATCH = {"policies": ["default"], "type": "batch", "at": "auth/token/create-orphan"}


@pytest.fixture
async def server():
    server = await Server(LoggingStore()).start()
    yield server
    await server.seal()


async def restart(server, seal, *, migrate=False):
    await server.seal()
    server.core = Core(server.core.config, server.store, SealGroup({"static": seal}), clock=server.clock)
    await server.core.seal.unseal(server.keys[0], migrate=migrate)
    await server.core.seal.maintain()


async def start(server, token=None, **changes):
    body = {"keys": server.keys, "secret_shares": 1, "secret_threshold": 1} | changes
    return (await server.call("update", "sys/lockdown", body, token)).data


async def verify(server, started):
    for key in started["keys"]:
        await server.call("update", started["verification_path"], {"key": key, "nonce": started["verification_nonce"]})


def adopt(server, started):
    server.keys, server.root = started["keys"], started["root_token"]
    server.clock.advance(1)


async def lock_down(server, **changes):
    await verify(server, started := await start(server, **changes))
    adopt(server, started)


async def accepts(server, token):
    try:
        await server.call("read", "auth/token/lookup-self", token=token)
    except PermissionDenied:
        return False
    return True


async def test_an_old_copy_forges_no_token_and_cannot_read_the_new_generation(server):
    await lock_down(server)
    copy = Server()
    await copy.store.commit({key: await server.store.get(key) for key in await server.keys_stored()})
    copy.keys, copy.root = server.keys, server.root
    await copy.unseal()
    forged = await copy.token(**BATCH)
    await copy.seal()
    assert await accepts(server, forged)
    await lock_down(server, secret_shares=2, secret_threshold=2)
    assert [await accepts(server, token) for token in (forged, copy.root, server.root)] == [False, False, True]
    readable = dict(await readable_entries(ShamirSeal(bytes.fromhex(copy.keys[0])), server.store.log))
    assert readable[tokens.BATCH_GENERATION_KEY] != await server.tenant.store.get(tokens.BATCH_GENERATION_KEY)


async def test_nothing_changes_until_the_new_shares_are_verified(server):
    started = await start(server)
    with pytest.raises(InvalidRequest, match="incorrect key shares"):
        await verify(server, started | {"keys": server.keys})
    assert [await accepts(server, token) for token in (server.root, started["root_token"])] == [True, False]
    await lock_down(server)
    assert not await accepts(server, started["root_token"])


@pytest.mark.parametrize("keys", [[], ["ab" * 32]])
async def test_a_token_without_the_shares_starts_nothing(server, keys):
    with pytest.raises(InvalidRequest, match="key shares"):
        await start(server, keys=keys)
    assert not (await server.core.rekey.status())["started"]


async def test_a_policy_that_denies_generating_a_root_token_denies_a_lockdown(server):
    rules = 'path "sys/*" { capabilities = ["update", "sudo"] }\n'
    await server.policy("operator", rules)
    await start(server, token := await server.token(["operator"]))
    await server.policy("operator", rules + 'path "sys/generate-root/*" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied, match="generate-root"):
        await start(server, token)


@pytest.mark.parametrize(("path", "body"), [
    ("audit/raw", {"type": "file", "options": {"file_path": "discard", "log_raw": "true"}}),
    ("mounts/sys/tune", {"audit_non_hmac_response_keys": ["keys"]}),
    ("mounts/sys/tune", {"audit_non_hmac_request_keys": ["key"]}),
    ("auth/token/tune", {"audit_non_hmac_response_keys": ["id"]}),
    ("auth/token/tune", {"audit_non_hmac_request_keys": ["token"]}),
])  # fmt: skip
async def test_no_audit_device_learns_the_new_keys(server, tmp_path, path, body):
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    await lock_down(server)
    await server.call("update", f"sys/{path}", body)
    with pytest.raises(InvalidRequest, match="in plaintext"):
        await start(server)
    for tune_path in (await server.call("read", "sys/lockdown")).data["exposing_settings"]:
        await server.call("update", tune_path, {"audit_non_hmac_request_keys": [], "audit_non_hmac_response_keys": []})
    exposing = (await server.call("read", "sys/lockdown")).data["exposing_audit_devices"]
    assert exposing == ["raw/"] * path.startswith("audit/")


async def test_a_setting_in_a_locked_namespace_cannot_block_a_lockdown(server):
    await server.call("update", "sys/audit/added", {"type": "file", "options": {"file_path": "discard"}})
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/token/tune", {"audit_non_hmac_response_keys": ["id"]})
    await server.call("update", "sys/namespaces/api-lock/lock/team")
    status = (await server.call("read", "sys/lockdown")).data
    assert (status["exposing_settings"], status["exposing_audit_devices"]) == ([], ["added/"])
    await server.call("delete", "sys/audit/added")
    await lock_down(server)
    tasks = (await server.call("read", "sys/lockdown")).data["tasks"]
    assert [task["paths"] for task in tasks if "audit_non_hmac" in task["task"]] == [
        ["team/sys/mounts/auth/token/tune"]
    ]


async def test_auto_unseal_gets_a_recovery_key_that_the_old_seal_key_does_not_decrypt(server, caplog):
    caplog.set_level("INFO")
    await restart(server, static_seal("a"), migrate=True)
    caplog.clear()
    await restart(server, static_seal("b", previous_key_id="a", previous_key="61" * 32))
    assert "operator lockdown" in caplog.text
    old_keys, saved = server.keys, asyncio.Queue()
    await lock_down(server)
    await restart(server, static_seal("b"))
    with pytest.raises(InvalidRequest, match="recovery key does not match"):
        await start(server, keys=old_keys)
    server.core.seal.root_key.on_unseal_key = saved.put
    await lock_down(server)
    assert [saved.get_nowait().hex()] == server.keys


async def test_a_server_without_recovery_keys_says_how_to_create_them():
    server = Server()
    server.core = Core(server.core.config, server.store, SealGroup({"static": static_seal("a")}), clock=server.clock)
    server.root = (await initialize(server.core.seal, recovery_shares=0, recovery_threshold=0))["root_token"]
    with pytest.raises(InvalidRequest, match="sys/rotate/recovery/init"):
        await start(server)
    await server.seal()


async def test_an_interrupted_revocation_is_finished_once_before_any_request_is_served(server, monkeypatch):
    async def fail(*_):
        raise StoreError("the disk is full")

    started, old_root = await start(server), server.root
    with monkeypatch.context() as patch:
        patch.setattr(credentials, "revoke_after_repair", fail)
        with pytest.raises((StoreError, Sealed)):
            await verify(server, started)
    assert server.core.seal.sealed
    adopt(server, started)
    results = await server.unseal_during(lambda: accepts(server, old_root))
    assert True not in [*results, await accepts(server, old_root)]
    later = await server.token()
    await server.seal()
    await server.unseal()
    assert await accepts(server, later)


def pause(monkeypatch, module, name):
    """Make a function wait. Returns the event that it sets, and the one that lets it continue."""
    function, reached, released = getattr(module, name), asyncio.Event(), asyncio.Event()

    async def paused(*arguments):
        reached.set()
        await released.wait()
        return await function(*arguments)

    monkeypatch.setattr(module, name, paused)
    return reached, released


async def test_no_token_is_created_during_a_lockdown_which_outlasts_its_request(server, monkeypatch):
    reached, released = pause(monkeypatch, credentials, "revoke_after_repair")
    request = asyncio.create_task(verify(server, started := await start(server)))
    await reached.wait()
    request.cancel()
    with pytest.raises(Sealed):
        await server.token()
    released.set()
    await asyncio.wait([request])
    await eventually(lambda: not server.core.seal.lock.locked())
    assert [await accepts(server, token) for token in (server.root, started["root_token"])] == [False, True]


async def test_a_request_from_before_the_lockdown_gets_no_batch_token_afterwards(server, monkeypatch):
    reached, released = pause(monkeypatch, tokens, "_batch_associated_data")
    request = asyncio.create_task(server.token(**BATCH))
    await reached.wait()
    await lock_down(server)
    released.set()
    with pytest.raises(Sealed):
        await request


async def test_a_lockdown_covers_all_namespaces_and_lists_their_mounts(server):
    await server.call("update", "sys/namespaces/team")
    for path, type_ in (("auth/ci", "approle"), ("auth/dir", "ldap"), ("mounts/ca", "pki"), ("mounts/dir", "ldap")):
        await server.call("update", f"team/sys/{path}", {"type": type_})
    token = await server.token(["default"], at="team/auth/token/create-orphan")
    assert await accepts(server, token)
    await lock_down(server)
    assert not await accepts(server, token)
    assert [" ".join(task["paths"]) for task in (await server.call("read", "sys/lockdown")).data["tasks"]] == [
        "team/auth/ci/", "team/auth/dir/", "identity/ team/identity/", "sys/ team/sys/", "team/ca/", "team/dir/",
    ]  # fmt: skip


async def test_the_password_resets_come_after_the_task_that_would_revoke_their_invitations(server):
    await server.call("update", "sys/auth/staff", {"type": "userpass"})
    await lock_down(server)
    tasks = " ".join(task["task"] for task in (await server.call("read", "sys/lockdown")).data["tasks"])
    assert tasks.index("user lost-phone") < tasks.index("user reset-password")


@pytest.mark.parametrize("command", ["lockdown", "repair"])
async def test_a_lease_without_a_stored_token_is_revoked_in_a_child_namespace(server, tmp_path, command):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/ssh", {"type": "ssh"})
    await server.call("update", "team/ssh/roles/a", {"key_type": "otp", "default_user": "a", "cidr_list": "10.0.0.0/8"})
    await server.policy("ssh", 'path "team/ssh/*" { capabilities = ["update"] }')
    token = await server.token(**BATCH | {"policies": ["ssh"]})
    first, second = [(await server.call("update", "team/ssh/creds/a", {"ip": "10.0.0.1"}, token)).data for _ in "12"]
    await server.call("update", "team/ssh/verify", {"otp": first["key"]})
    await (lock_down(server) if command == "lockdown" else revoke_all(server, tmp_path))
    server.clock.advance(1)
    later = (await server.call("update", "team/ssh/creds/a", {"ip": "10.0.0.1"})).data
    (team,) = (namespaces := server.core.namespaces).tree.live.values()
    await (await namespaces.tenant(team)).expiry.reap(server.clock.time())
    with pytest.raises(InvalidRequest, match="OTP not found"):
        await server.call("update", "team/ssh/verify", {"otp": second["key"]})
    await server.call("update", "team/ssh/verify", {"otp": later["key"]})


@pytest.mark.parametrize("target", ["rekey", "rekey-recovery-key"])
async def test_a_pending_lockdown_cannot_be_disturbed_without_permission(server, target):
    if target != "rekey":
        await restart(server, static_seal("a"), migrate=True)
    server.core.config = replace(server.core.config, enable_unauthenticated_access=("rekey",))
    started = await start(server)
    wrong_share = {"key": "ab" * 32, "nonce": started["verification_nonce"]}
    for token in ("", await server.token(["default"])):
        for op, step, body in (("delete", "init", {}), ("delete", "verify", {})):
            with pytest.raises(PermissionDenied) as denial:
                await server.call(op, f"sys/{target}/{step}", body, token)
            assert token or "lockdown always requires a token" in denial.value.messages[-1]
        with pytest.raises(InvalidRequest, match="incorrect key shares"):
            await server.call("update", f"sys/{target}/verify", wrong_share, token)
    await verify(server, started)
    assert await accepts(server, started["root_token"])


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_no_oidc_key_pair_survives(server, namespace):
    async def key_ids():
        response = await server.call("read", f"{namespace}identity/oidc/.well-known/keys")
        return {key["kid"] for key in (json.loads(response.body) if response.body else response.data)["keys"]}

    await server.call("update", "sys/namespaces/team")
    await server.call("update", "identity/oidc/key/damaged", {"algorithm": "ES256"})
    await server.call("update", f"{namespace}identity/oidc/key/app", {"algorithm": "ES256"})
    await server.call("update", f"{namespace}identity/oidc/role/app", {"key": "app"})
    await server.call("update", f"{namespace}identity/oidc/key/app/rotate")
    leaked = await key_ids()
    if namespace:
        await damage(server, "namespaces/root/identity/oidc/key/damaged")
    await lock_down(server)
    assert len(leaked) == 3
    assert len(await key_ids()) == 2
    assert not leaked & await key_ids()


async def test_the_tasks_name_the_mounts_that_can_be_restored():
    server = await Server(keep_deleted_for=3600).start()
    await server.call("update", "sys/auth/old", {"type": "userpass"})
    await server.call("delete", "sys/auth/old")
    for is_restorable in (True, False):
        tasks = (await server.call("read", "sys/lockdown")).data["tasks"]
        assert any(task["paths"] == ["auth/old/"] for task in tasks) == is_restorable
        server.clock.advance(3601)
    await server.seal()


@pytest.mark.parametrize("case", ["exact copy", "older copy", "flipped name", "copy from after it", "no lockdown"])
async def test_a_repair_brings_back_no_oidc_key_pair_from_before_a_lockdown(server, case):
    async def key_ids():
        response = await server.call("read", "identity/oidc/.well-known/keys")
        return {key["kid"] for key in (json.loads(response.body) if response.body else response.data)["keys"]}

    await server.call("update", "identity/oidc/key/app", {"algorithm": "ES256"})
    await server.call("update", "identity/oidc/role/app", {"key": "app"})
    if case == "copy from after it":
        await lock_down(server)
    copied, older, key = await key_ids(), server.store.copy(), "namespaces/root/identity/oidc/key/app"
    if case == "older copy":
        await lock_down(server)
    if case == "flipped name":
        await server.store.commit({key: None, key[:-1] + "q": older[key]})
        server.tenant.store.invalidate([key])
    else:
        await damage(server, key)
    if case in ("exact copy", "flipped name"):
        await lock_down(server)
    await repairs.verify(server)
    has_leaked = case not in ("copy from after it", "no lockdown")
    assert ("rebuilt" in (await repairs.repair(server, **consent(older, key))).values()) == has_leaked
    assert len(await key_ids()) == 2
    assert copied & await key_ids() == (set() if has_leaked else copied)
    assert (await server.call("read", "identity/oidc/key/app")).data["algorithm"] == "ES256"


@pytest.mark.parametrize("has_leaked", [True, False])
async def test_a_repair_brings_back_no_cluster_ca_from_before_a_lockdown(server, has_leaked):
    await lock_down(server)
    await server.tenant.store.change({CA_KEY: (ca := ClusterCa.generate(server.clock.time()).dump())})
    older = server.store.copy()
    if has_leaked:
        await lock_down(server)
    await server.tenant.store.change({CA_KEY: ClusterCa.generate(server.clock.time()).dump()})
    await damage(server, CA_KEY)
    await repairs.verify(server)
    await repairs.repair(server, **consent(older, CA_KEY))
    assert await server.tenant.store.get(CA_KEY) == (None if has_leaked else ca)

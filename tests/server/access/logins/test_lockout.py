"""User lockout: repeated login failures lock a user out temporarily, without revealing whether the user exists."""

import asyncio

import pytest
from caveau.common.errors import InvalidCredentials, InvalidRequest, PermissionDenied, StoreError
from caveau.server.access.logins import lockout
from caveau.server.config.model import UserLockoutConfig
from caveau.tests.server.harness import Server

MINUTE = 60


async def server_with_ann(**config):
    server = await Server(**config).start()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "right"})
    return server


@pytest.fixture
async def server():
    return await server_with_ann()


async def login(server, name="ann", password="right"):
    return await server.call("update", f"auth/userpass/login/{name}", {"password": password}, token="")


async def fail(server, times=1, name="ann"):
    for _ in range(times):
        with pytest.raises(InvalidCredentials):
            await login(server, name, "wrong")


async def locked(server, **params):
    return (await server.call("read", "sys/locked-users", params)).data


async def accessor(server):
    return (await server.call("read", "sys/auth/userpass")).data["accessor"]


async def tune(server, **settings):
    await server.call("update", "sys/auth/userpass/tune", {"user_lockout_config": settings})


async def test_five_failures_lock_a_user_out_for_15_minutes(server):
    await fail(server, 4)
    await login(server)  # A successful login resets the failure count.
    await fail(server, 5)
    with pytest.raises(PermissionDenied):
        await login(server, "ANN")
    server.clock.advance(15 * MINUTE - 1)
    with pytest.raises(PermissionDenied):
        await login(server)
    server.clock.advance(1)
    await login(server)


@pytest.mark.advisory("HCSEC-2025-16", "CVE-2025-6004", "CVE-2025-54998")
async def test_failures_are_counted_across_spellings_of_a_name(server):
    for name in ("ann", "ANN", "Ann", "aNn", "anN"):
        await fail(server, name=name)
    with pytest.raises(PermissionDenied):
        await login(server)


@pytest.mark.parametrize("name", ["ann", "nobody"])
async def test_a_lockout_does_not_reveal_whether_the_user_exists(server, name):
    await fail(server, 5, name)
    with pytest.raises(PermissionDenied):
        await login(server, name, "wrong")


async def test_the_failure_count_resets_over_time(server):
    for _ in range(10):
        await fail(server)
        server.clock.advance(15 * MINUTE)
    await login(server)


async def test_the_failure_count_resets_after_a_lockout(server):
    await fail(server, 5)
    server.clock.advance(15 * MINUTE)
    await fail(server, 4)
    await login(server)


async def test_simultaneous_guesses_do_not_evade_the_lockout(server):
    guesses = [login(server, password="right" if number == 40 else "wrong") for number in range(41)]
    results = await asyncio.gather(*guesses, return_exceptions=True)
    assert sum(isinstance(result, InvalidCredentials) for result in results) == 5
    assert sum(isinstance(result, PermissionDenied) for result in results) == 36


async def test_a_lockout_does_not_affect_other_users_and_mounts(server):
    await server.call("update", "auth/userpass/users/bob", {"password": "right"})
    await server.call("update", "sys/auth/other", {"type": "userpass"})
    await server.call("update", "auth/other/users/ann", {"password": "right"})
    await fail(server, 5)
    await login(server, "bob")
    await server.call("update", "auth/other/login/ann", {"password": "right"}, token="")


async def test_locked_users_can_be_listed_and_unlocked(server):
    empty = await locked(server)
    assert empty == {
        "by_namespace": [{"namespace_id": "root", "namespace_path": "", "counts": 0, "mount_accessors": []}],
        "total": 0,
    }
    await fail(server, 5)
    await fail(server, 5, "nobody")  # No such user exists.
    mount_accessor = await accessor(server)
    report = await locked(server)
    assert report["total"] == 1
    assert report["by_namespace"][0]["mount_accessors"] == [
        {"mount_accessor": mount_accessor, "counts": 1, "alias_identifiers": ["ann"]}
    ]
    assert await locked(server, mount_accessor=mount_accessor) == report
    assert (await locked(server, mount_accessor="other"))["total"] == 0
    await server.call("update", f"sys/locked-users/{mount_accessor}/unlock/ann")
    # Unlocking a user who is not locked does nothing.
    await server.call("update", f"sys/locked-users/{mount_accessor}/unlock/ann")
    assert await locked(server) == empty
    await login(server)


async def test_creating_a_user_clears_earlier_failures_for_that_name(server):
    await fail(server, 5, "bob")
    with pytest.raises(PermissionDenied):
        await login(server, "bob")
    await server.call("update", "auth/userpass/users/bob", {"password": "right"})
    assert not await server.keys_stored("namespaces/root/sys/lockout/")
    await login(server, "bob")


async def test_recreating_a_user_does_not_clear_the_lockout(server):
    await fail(server, 5)
    await server.call("delete", "auth/userpass/users/ann")
    await server.call("update", "auth/userpass/users/ann", {"password": "right"})
    with pytest.raises(PermissionDenied):
        await login(server)


async def test_a_namespace_sees_only_lockouts_in_its_subtree(server):
    mount, tracker = server.tenant.router.get("auth/userpass/"), server.core.current.lockout
    for path in ("n1", "n2"):
        await server.call("update", f"sys/namespaces/{path}")
    namespaces = server.core.namespaces
    root, child, sibling = [await namespaces.tenant(namespaces.tree.by_path(path)) for path in ("", "n1/", "n2/")]
    for name, tenant in (("ann", root), ("zoe", child), ("bob", sibling)):
        for _ in range(5):
            await tracker.record_failure(tenant, mount, name, known=True)
    mount_accessor = mount.entry.accessor

    def seen(tenant):
        return [(namespace.path, names) for namespace, names in tracker.list_locked(tenant.namespace)]

    assert seen(root) == [
        ("", {mount_accessor: ["ann"]}),
        ("n1/", {mount_accessor: ["zoe"]}),
        ("n2/", {mount_accessor: ["bob"]}),
    ]
    assert seen(child) == [("n1/", {mount_accessor: ["zoe"]})]
    await tracker.unlock(child, mount_accessor, "ann")  # Ann belongs to another namespace.
    await tracker.unlock(child, mount_accessor, "zoe")
    assert seen(root) == [("", {mount_accessor: ["ann"]}), ("n2/", {mount_accessor: ["bob"]})]


async def test_a_mount_has_its_own_rules(server):
    await tune(server, lockout_threshold=2, lockout_duration="1m")
    await tune(server, lockout_counter_reset_duration=30)  # Omitted settings keep their values.
    data = (await server.call("read", "sys/auth/userpass/tune")).data
    assert (data["user_lockout_threshold"], data["user_lockout_duration"]) == (2, 60)
    await fail(server)
    server.clock.advance(30)
    await fail(server)
    await login(server)
    await fail(server, 2)
    with pytest.raises(PermissionDenied):
        await login(server)
    assert (await locked(server))["total"] == 1
    await tune(server, lockout_threshold=3)
    assert (await locked(server))["total"] == server.core.current.lockout.count == 0
    await tune(server, lockout_threshold=2)
    server.clock.advance(60)
    await login(server)
    await tune(server, lockout_disable=True)
    await fail(server, 10)
    await login(server)


@pytest.mark.parametrize("settings", [{"lockout_threshold": -1}, {"lockout_duration": "x"}, {"lockout_treshold": 3}])
async def test_invalid_settings_are_rejected(server, settings):
    with pytest.raises(InvalidRequest, match="user_lockout_config"):
        await tune(server, **settings)


@pytest.mark.parametrize("disabled", [True, False])
async def test_disable_user_lockout_overrides_mount_settings(disabled):
    server = await server_with_ann(disable_user_lockout=disabled)
    await tune(server, lockout_disable=not disabled, lockout_threshold=2)
    await fail(server, 2)
    if disabled:
        await login(server)
    else:
        with pytest.raises(PermissionDenied):
            await login(server)


async def test_the_configuration_has_rules_for_a_method_and_for_all():
    rules = {"all": UserLockoutConfig(lockout_threshold=1), "userpass": UserLockoutConfig(lockout_threshold=2)}
    server = await server_with_ann(user_lockouts=rules)
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/r", {"role_id": "r"})
    await fail(server, 2)
    with pytest.raises(PermissionDenied):
        await login(server)
    for error in (InvalidCredentials, PermissionDenied):
        with pytest.raises(error):
            await server.call("update", "auth/approle/login", {"role_id": "r", "secret_id": "x"}, token="")


async def test_memory_is_bounded_and_a_flood_of_names_unlocks_no_user(server, monkeypatch):
    monkeypatch.setattr(lockout, "MAX_UNKNOWN_NAMES", 3)
    await fail(server, 5)
    for number in range(10):
        await fail(server, 1, f"nobody-{number}")
    assert len(server.core.current.lockout._unknown) == 3
    with pytest.raises(PermissionDenied):
        await login(server)


async def test_lockouts_in_a_namespace(server):
    await server.call("update", "sys/namespaces/n1")
    await server.call("update", "n1/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "n1/auth/userpass/users/zoe", {"password": "right"})
    for error in (*[InvalidCredentials] * 5, PermissionDenied):
        with pytest.raises(error):
            await server.call("update", "n1/auth/userpass/login/zoe", {"password": "wrong"}, token="")
    for path in ("sys/locked-users", "n1/sys/locked-users"):
        (report,) = (await server.call("read", path)).data["by_namespace"]
        assert (report["namespace_path"], report["counts"]) == ("n1/", 1)
    mount_accessor = (await server.call("read", "n1/sys/auth/userpass")).data["accessor"]
    await server.call("update", f"n1/sys/locked-users/{mount_accessor}/unlock/zoe")
    await server.call("update", "n1/auth/userpass/login/zoe", {"password": "right"}, token="")


async def lock_out_zoe_in_child_namespace(server):
    await server.call("update", "sys/namespaces/n1")
    await server.call("update", "n1/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "n1/auth/userpass/users/zoe", {"password": "right"})
    for _ in range(5):
        with pytest.raises(InvalidCredentials):
            await server.call("update", "n1/auth/userpass/login/zoe", {"password": "wrong"}, token="")


async def test_unlocking_a_user_of_a_child_namespace_requires_permission_there(server):
    await lock_out_zoe_in_child_namespace(server)
    mount_accessor = (await server.call("read", "n1/sys/auth/userpass")).data["accessor"]
    await server.policy("here", 'path "sys/locked-users/*" { capabilities = ["update"] }')
    await server.policy("below", 'path "n1/sys/locked-users/*" { capabilities = ["update"] }')
    with pytest.raises(PermissionDenied):
        await server.call("update", f"sys/locked-users/{mount_accessor}/unlock/zoe", token=await server.token(["here"]))
    assert (await locked(server))["total"] == 1
    await server.call(
        "update", f"sys/locked-users/{mount_accessor}/unlock/zoe", token=await server.token(["here", "below"])
    )
    assert (await locked(server))["total"] == 0


async def test_listing_locked_users_of_a_child_namespace_requires_permission_there(server):
    await lock_out_zoe_in_child_namespace(server)
    await server.policy("here", 'path "sys/locked-users" { capabilities = ["read"] }')
    await server.policy("below", 'path "n1/sys/locked-users" { capabilities = ["read"] }')
    data = (await server.call("read", "sys/locked-users", token=await server.token(["here"]))).data
    assert (data["total"], [entry["namespace_path"] for entry in data["by_namespace"]]) == (0, [""])
    data = (await server.call("read", "sys/locked-users", token=await server.token(["here", "below"]))).data
    assert data["by_namespace"][0]["mount_accessors"][0]["alias_identifiers"] == ["zoe"]


async def test_lockouts_are_deleted_with_their_namespace(server):
    for _ in range(2):
        await server.call("update", "sys/namespaces/n1")
        await server.call("update", "n1/sys/auth/userpass", {"type": "userpass"})
        await server.call("update", "n1/auth/userpass/users/zoe", {"password": "right"})
        await server.call("update", "n1/auth/userpass/login/zoe", {"password": "right"}, token="")
        for _ in range(5):
            with pytest.raises(InvalidCredentials):
                await server.call("update", "n1/auth/userpass/login/zoe", {"password": "wrong"}, token="")
        assert (await locked(server))["total"] == 1
        await server.call("delete", "sys/namespaces/n1")
        await locked(server)  # while the namespace is being deleted
        await asyncio.gather(*server.core.namespaces._deletions)
        assert (await locked(server))["total"] == server.core.current.lockout.count == 0


async def test_a_mount_that_is_disabled_after_an_unseal_has_no_lockouts(server):
    await fail(server, 5)
    await server.seal()
    await server.unseal()
    assert (await locked(server))["total"] == 1
    await server.call("delete", "sys/auth/userpass")
    assert (await locked(server))["total"] == 0


async def restarted(server):
    """Stop the server, and return a new unsealed server on the same store."""
    await server.core.stop()
    fresh = Server(server.store)
    fresh.keys, fresh.root, fresh.clock = server.keys, server.root, server.clock
    fresh.core.clock = fresh.core.current.lockout._clock = server.clock
    await fresh.unseal()
    return fresh


async def records(server):
    return [key for key in await server.plain() if "sys/lockout/" in key]


async def test_a_lockout_survives_a_restart(server):
    await fail(server, 4)
    assert not await records(server)  # Failures below the threshold are not stored.
    await fail(server)
    await fail(server, 5, "nobody")
    assert len(await records(server)) == 2
    server = await restarted(server)
    for name in ("ann", "nobody"):
        with pytest.raises(PermissionDenied):
            await login(server, name, "wrong")
    assert (await locked(server))["total"] == 1
    server.clock.advance(15 * MINUTE - 1)
    with pytest.raises(PermissionDenied):
        await login(server)
    server.clock.advance(1)
    await login(server)
    assert len(await records(server)) == 1
    server = await restarted(server)
    assert not await records(server)  # The lockout has expired.
    await fail(server, 4)
    await login(server)


async def test_an_unlocked_user_stays_unlocked_after_a_restart(server):
    await fail(server, 5)
    await server.call("update", f"sys/locked-users/{await accessor(server)}/unlock/ann")
    assert not await records(server)
    server = await restarted(server)
    await login(server)


async def test_lockouts_of_a_mount_that_is_gone_are_deleted(server):
    await fail(server, 5)
    await server.call("delete", "sys/auth/userpass")
    server = await restarted(server)
    assert not await records(server)


async def test_lockouts_in_a_namespace_that_nobody_has_used_since_the_start(server):
    await lock_out_zoe_in_child_namespace(server)
    server = await restarted(server)
    assert (await locked(server))["total"] == 1
    server = await restarted(server)
    with pytest.raises(PermissionDenied):
        await server.call("update", "n1/auth/userpass/login/zoe", {"password": "right"}, token="")


async def test_a_storage_failure_does_not_prevent_a_lockout(server, monkeypatch, caplog):
    await fail(server, 4)

    async def change(entries):
        raise StoreError("full")

    monkeypatch.setattr(server.tenant.store, "change", change)
    await fail(server)
    assert "lockouts could not be stored" in caplog.text
    with pytest.raises(PermissionDenied):
        await login(server)


@pytest.mark.parametrize("name", ["x" * 300, "a\ud800b", "a\x00b"])
async def test_long_names_of_unknown_users_are_shortened(server, name):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    for error in (*[InvalidCredentials] * 5, PermissionDenied):
        with pytest.raises(error):
            await server.call("update", "auth/approle/login", {"role_id": name, "secret_id": "x"}, token="")
    ((_, stored_name),) = server.core.current.lockout._unknown
    assert len(stored_name) == 64
    with pytest.raises(PermissionDenied):
        await (await restarted(server)).call(
            "update", "auth/approle/login", {"role_id": name, "secret_id": "x"}, token=""
        )


async def test_a_long_name_does_not_stop_the_server(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    marks = "\u0300" * 200_000 + "\u0316" * 200_000  # would take half an hour to normalize
    with pytest.raises(InvalidCredentials):
        await server.call("update", "auth/approle/login", {"role_id": marks, "secret_id": "x"}, token="")


async def test_spaces_and_accents_do_not_give_more_guesses():
    names = "Zoe", "zoé", "  zoe\u0301 ", "Zoe\u3000" + " " * 300, "ZOË"
    assert {lockout.lockout_name(name) for name in names} == {"zoe"}


async def test_a_flood_of_names_does_not_fill_the_store(server, monkeypatch):
    monkeypatch.setattr(lockout, "MAX_UNKNOWN_NAMES", 2)
    for number in range(5):
        await fail(server, 5, f"nobody-{number}")
    assert len(await records(server)) == 2


async def test_an_imported_lockout_applies_until_everyone_is_unlocked(server):
    mount, _ = server.tenant.router.match("auth/userpass/")
    await server.core.current.lockout.import_lockout(server.tenant.lockout_site, mount, "Ann", server.clock.time())
    await server.seal()
    await server.unseal()
    with pytest.raises(PermissionDenied):
        await login(server)
    await server.core.current.lockout.unlock_all()
    assert (await login(server)).auth["client_token"]


async def test_a_valid_secret_id_from_the_wrong_address_does_not_lock_the_role(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/web", {"token_policies": "p"})
    role = (await server.call("read", "auth/approle/role/web/role-id")).data
    secret = (await server.call("update", "auth/approle/role/web/secret-id", {"cidr_list": "127.0.0.1/32"})).data
    credentials = role | {"secret_id": secret["secret_id"]}
    for _ in range(6):
        with pytest.raises(InvalidCredentials):
            await server.call("update", "auth/approle/login", credentials, "", remote_address="127.0.0.2")
    assert (await server.call("update", "auth/approle/login", credentials, "")).auth

"""What a whole server does while its clock is wrong, and afterwards."""

import orjson
import pytest
from caveau.common.clock import FakeClock, parse_rfc3339
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.framework.totp import decode_key, hotp
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.clock.server_clock import SETTLE_SECONDS, ServerClock
from caveau.server.clock.timekeeper import CLOCK_KEY, Timekeeper
from caveau.server.core import Core
from caveau.server.mounts.layout import ROOT
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server.harness import Server
from caveau.tests.server.leasing import mount
from cryptography import x509

HOUR, DAY = 3600.0, 86400.0
YEAR = 365 * DAY
OIDC = "identity/oidc"


class Machine(Server):
    """A server whose system clock is ``clock``. Its background work runs only in ``run_for``."""

    async def boot(self):
        self.core = Core(self.core.config, self.store, ShamirSeal(), clock=ServerClock(self.clock))
        await (self.unseal() if self.keys else self.start())
        self.tenant.namespaces.reaper.task.cancel()
        self.core.timekeeper._task.cancel()

    async def reboot(self, step=0.0):
        await self.core.stop()
        self.clock.step(step)
        await self.boot()

    async def run_for(self, seconds=1.0):
        self.clock.advance(seconds)
        reaper = self.tenant.namespaces.reaper
        await self.core.timekeeper.tick()
        while await reaper.reap():
            pass

    async def jump(self, seconds, *, settle=False):
        self.clock.step(seconds)
        await self.run_for()
        if settle:
            await self.run_for(SETTLE_SECONDS)

    async def is_in_doubt(self):
        return (await self.call("read", "sys/seal-status")).data.get("time_in_doubt", False)

    async def stored_tokens(self):
        return sum("/token/id/" in key for key in await self.keys_stored())


@pytest.fixture
async def machine():
    machine = Machine(keep_deleted_for=30 * DAY)
    machine.clock.now = 1_800_000_000.0
    await machine.boot()
    yield machine
    await machine.core.stop()


async def test_a_token_is_rejected_after_a_jump_ahead_but_not_deleted(machine):
    token = await machine.token(["default"], period="768h")
    await machine.jump(YEAR)
    assert await machine.is_in_doubt()
    assert not await machine.alive(token)
    await machine.jump(-YEAR)
    assert not await machine.is_in_doubt()
    assert await machine.alive(token)


async def test_a_token_that_is_revoked_meanwhile_stays_revoked(machine):
    auth = (await machine.call("update", "auth/token/create", {"policies": ["default"], "ttl": "1h"})).auth
    await machine.jump(YEAR)
    await machine.call("update", "auth/token/revoke-accessor", {"accessor": auth["accessor"]})
    await machine.jump(-YEAR)
    assert not await machine.alive(auth["client_token"])


@pytest.mark.parametrize("reboot", [False, True])
async def test_a_disabled_mount_is_purged_only_once_the_time_is_trusted(machine, reboot):
    await machine.call("update", "sys/mounts/old", {"type": "kv"})
    await machine.call("update", "old/a", {"v": "1"})
    await machine.call("delete", "sys/mounts/old")
    await (machine.reboot(YEAR) if reboot else machine.jump(YEAR))
    await machine.run_for(SETTLE_SECONDS - 60)
    assert (await machine.call("list", "sys/deletions")).data["keys"]
    await machine.run_for(60)
    assert not await machine.is_in_doubt()
    assert not await machine.tenant.namespaces.deletions.all(machine.tenant.store)


async def test_an_operator_confirms_the_time(machine):
    before = await machine.stored_tokens()
    user = await machine.token(["default"], ttl="1h")
    await machine.jump(600)
    with pytest.raises(PermissionDenied):
        await machine.call("update", "sys/clock/confirm", token=user)
    await machine.jump(YEAR)
    await machine.call("update", "sys/clock/confirm")
    assert not await machine.is_in_doubt()
    await machine.run_for()
    assert await machine.stored_tokens() == before
    await machine.reboot()
    assert not await machine.is_in_doubt()


async def test_a_token_that_was_issued_in_doubt_lasts_its_ttl_if_the_time_was_right(machine):
    await machine.jump(YEAR)
    token = await machine.token(["default"], ttl="3h")
    await machine.run_for(SETTLE_SECONDS)
    await machine.run_for(HOUR)
    assert await machine.alive(token)
    await machine.run_for(HOUR)
    assert not await machine.alive(token)


async def test_a_start_without_a_time_does_not_trust_the_one_that_was_in_doubt(machine):
    token, right = await machine.token(["default"], period="768h"), machine.clock.now
    await machine.jump(YEAR)
    await machine.reboot(100 - machine.clock.now)
    await machine.run_for()
    assert not await machine.alive(token)
    await machine.jump(right - machine.clock.now)
    assert not await machine.is_in_doubt()
    assert await machine.alive(token)


@pytest.mark.parametrize("kind", ["service", "batch"])
async def test_the_descendants_of_a_token_expire_with_it_while_the_time_is_in_doubt(machine, kind):
    await machine.policy("parent", 'path "auth/token/create" { capabilities = ["update"] }')
    parent = await machine.token(["parent"], ttl="1h")
    child = await machine.token(by=parent, ttl="700h")
    grandchild, unrelated = await machine.token(by=child, ttl="700h", type=kind), await machine.token(["default"])
    await machine.reboot(2 * DAY)
    assert [await machine.alive(token) for token in (child, grandchild, unrelated)] == [False, False, True]
    await machine.jump(-2 * DAY)
    assert await machine.alive(grandchild)


async def mount_pki(machine):
    await machine.call("update", "sys/mounts/pki", {"type": "pki"})
    await machine.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    await machine.call("update", "pki/roles/web", {"allow_any_name": True, "key_type": "ec"})


async def test_a_revocation_after_a_downtime_is_in_the_delta_crl(machine):
    await mount_pki(machine)
    await machine.call("update", "pki/config/crl", {"auto_rebuild": True, "enable_delta": True})
    issued = await machine.call("update", "pki/issue/web", {"common_name": "nas.lan", "ttl": "240h"})
    await machine.reboot(4 * DAY)
    await machine.call("read", "pki/crl")
    await machine.call("update", "pki/revoke", {"serial_number": issued.data["serial_number"]})
    await machine.call("read", "pki/crl/rotate-delta")
    assert len(x509.load_der_x509_crl((await machine.call("read", "pki/crl/delta")).body)) == 1


async def test_a_withdrawn_signing_key_stays_withdrawn(machine):
    async def published():
        return {key["kid"] for key in (await machine.call("read", f"{OIDC}/.well-known/keys")).data["keys"]}

    await machine.call("update", f"{OIDC}/key/a", {"algorithm": "ES256", "allowed_client_ids": ["*"]})
    await machine.call("update", f"{OIDC}/role/a", {"key": "a"})
    before = await published()
    await machine.jump(YEAR)
    await machine.call("update", f"{OIDC}/key/a/rotate", {"verification_ttl": 0})
    await machine.jump(-YEAR)
    assert len(before - await published()) == 1


async def test_a_standby_that_starts_with_a_wrong_time_follows_the_correction(machine):
    await machine.run_for(HOUR)
    system = FakeClock(machine.clock.now + YEAR)
    standby = Timekeeper(clock := ServerClock(system))
    await standby.open(machine.tenant.store, active=False)
    assert clock.is_in_doubt
    system.step(-YEAR)
    assert clock.time() == system.now
    await machine.token(["default"])
    await standby.follow(machine.tenant.store)
    assert not clock.is_in_doubt


async def test_a_lease_is_revoked_on_time_while_the_time_is_in_doubt(machine):
    users = await mount(machine)
    await machine.call("read", "db/creds/app", {"ttl": 600})
    await machine.jump(YEAR)
    await machine.call("read", "db/creds/app", {"ttl": 600})
    await machine.run_for(590)
    assert len(users.present) == 2
    await machine.run_for(11)
    assert users.present == set()


async def test_the_leases_of_a_revoked_token_do_not_wait_for_the_doubt_to_end(machine):
    users = await mount(machine)
    token = await machine.token(["root"])
    await machine.call("read", "db/creds/app", {"ttl": 600}, token)
    await machine.jump(YEAR)
    await machine.call("update", "auth/token/revoke", {"token": token})
    await machine.run_for()
    assert users.present == set()


async def test_a_deadline_that_a_wrong_time_reaches_is_postponed_too(machine):
    token = await machine.token(["default"], ttl="24h")
    await machine.jump(DAY - 10)
    await machine.run_for(20)
    await machine.jump(10 - DAY)
    assert await machine.alive(token)


async def test_a_key_is_not_rotated_by_a_wrong_time(machine):
    await machine.call("update", "sys/mounts/transit", {"type": "transit"})
    await machine.call("update", "transit/keys/a", {"auto_rotate_period": "24h"})
    await machine.jump(YEAR)
    await machine.jump(-YEAR)
    for version in (1, 2):
        assert (await machine.call("read", "transit/keys/a")).data["latest_version"] == version
        await machine.run_for(DAY + 1)


async def test_codes_and_certificates_follow_a_correction_immediately(machine):
    key = "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"
    await machine.call("update", "sys/mounts/totp", {"type": "totp"})
    await machine.call("update", "totp/keys/phone", {"key": key})
    await mount_pki(machine)
    await machine.reboot(2 * HOUR)
    await machine.jump(-2 * HOUR)
    code = hotp(decode_key(key), int(machine.clock.now) // 30)
    assert (await machine.call("update", "totp/code/phone", {"code": code})).data["valid"]
    pem = (await machine.call("update", "pki/issue/web", {"common_name": "nas.lan", "ttl": "1h"})).data["certificate"]
    assert x509.load_pem_x509_certificate(pem.encode()).not_valid_before_utc.timestamp() <= machine.clock.now


async def test_revocations_and_deletions_after_a_downtime_have_the_system_time(machine):
    await mount_pki(machine)
    await machine.call("update", "sys/mounts/kv", {"type": "kv-v2"})
    await machine.call("update", "kv/data/a", {"data": {"v": "1"}})
    await machine.reboot(21 * DAY)
    issued = await machine.call("update", "pki/issue/web", {"common_name": "nas.lan", "ttl": "1h"})
    revoked = await machine.call("update", "pki/revoke", {"serial_number": issued.data["serial_number"]})
    await machine.call("delete", "kv/data/a")
    deleted = (await machine.call("read", "kv/metadata/a")).data["versions"]["1"]["deletion_time"]
    assert revoked.data["revocation_time"] == parse_rfc3339(deleted) == machine.clock.now


async def test_tokens_that_expired_during_a_downtime_do_not_fill_a_quota(machine):
    await machine.call("update", "sys/quotas/lease-count/all", {"path": "auth/token/create", "max_leases": 1})
    await machine.token(["default"], ttl="1h")
    await machine.reboot(21 * DAY)
    await machine.token(["default"], ttl="2h")
    for seconds in (1, SETTLE_SECONDS):
        await machine.run_for(seconds)
        with pytest.raises(RateLimited):
            await machine.token(["default"], ttl="2h")


@pytest.mark.parametrize("path", ["db/", "db/creds/app"])
async def test_only_its_own_expired_leases_make_room_in_a_quota(machine, path):
    await mount(machine)
    await machine.tenant.leases.index.count_all()
    await machine.call("update", "sys/quotas/lease-count/db", {"path": path, "max_leases": 1})
    await machine.call("update", "sys/namespaces/team")
    await machine.call("update", "team/auth/token/create", {"policies": ["default"], "ttl": "1m"})
    await machine.token(["default"], ttl="1m")
    await machine.call("read", "db/creds/app", {"ttl": 60})
    await machine.jump(600)
    await machine.call("read", "db/creds/app", {"ttl": 60})
    with pytest.raises(RateLimited):
        await machine.call("read", "db/creds/app", {"ttl": 60})


async def test_an_expired_token_of_a_child_namespace_makes_room_in_a_global_quota(machine):
    await machine.call("update", "sys/namespaces/team")
    await machine.call("read", "team/sys/mounts")
    for index in machine.tenant.namespaces.leases.values():
        await index.count_all()
    await machine.call("update", "sys/quotas/lease-count/all", {"max_leases": 1})
    await machine.call("update", "team/auth/token/create", {"policies": ["default"], "ttl": "1m"})
    await machine.jump(600)
    await machine.token(["default"], ttl="1m")
    with pytest.raises(RateLimited):
        await machine.token(["default"], ttl="1m")


@pytest.mark.parametrize("reboot", [False, True])
async def test_a_second_jump_ahead_purges_nothing(machine, reboot):
    token = await machine.token(["default"], period="768h")
    await (machine.reboot(2 * DAY) if reboot else machine.jump(360))
    await machine.jump(YEAR)
    await machine.jump(-YEAR)
    assert await machine.alive(token)


async def test_a_valid_certificate_is_revoked_while_the_clock_is_ahead(machine):
    await mount_pki(machine)
    issued = await machine.call("update", "pki/issue/web", {"common_name": "nas.lan", "ttl": "24h"})
    await machine.jump(2 * DAY)
    revoked = await machine.call("update", "pki/revoke", {"serial_number": issued.data["serial_number"]})
    assert revoked.data["revocation_time"]


async def test_a_token_that_is_rejected_after_a_setback_can_be_revoked(machine):
    auth = (await machine.call("update", "auth/token/create", {"policies": ["default"], "ttl": "100h"})).auth
    await machine.jump(YEAR)
    await machine.reboot(-2 * YEAR)
    await machine.call("update", "auth/token/revoke-accessor", {"accessor": auth["accessor"]})
    await machine.jump(YEAR)
    assert not await machine.alive(auth["client_token"])


async def test_a_secret_id_from_a_clock_that_was_ahead_is_rejected(machine):
    await machine.call("update", "sys/auth/approle", {"type": "approle"})
    await machine.call("update", "auth/approle/role/a", {"secret_id_ttl": "10m", "role_id": "a"})
    await machine.jump(YEAR)
    login = {
        "role_id": "a",
        "secret_id": (await machine.call("update", "auth/approle/role/a/secret-id")).data["secret_id"],
    }
    await machine.call("update", "auth/approle/login", login, "")
    await machine.jump(-YEAR)
    with pytest.raises(InvalidRequest):
        await machine.call("update", "auth/approle/login", login, "")


@pytest.mark.parametrize("settle", [False, True])
async def test_an_internal_token_works_after_a_correction(machine, settle):
    """A webhook makes its subscription requests with such a token."""
    await machine.jump(YEAR, settle=True)
    await machine.jump(-YEAR, settle=settle)
    now = machine.clock.now
    entry = TokenEntry(policies=("default",), type="batch", creation_time=now, expire_time=now + 60)
    assert await machine.alive(await machine.tenant.encode_batch_token(entry))


async def test_restored_tokens_work_after_a_correction(machine):
    token = await machine.token(["default"], period="768h")
    keys = [key for key in await machine.keys_stored() if key == CLOCK_KEY or "/token/" in key]
    snapshot = {key: await machine.tenant.store.get(key) for key in keys}
    await machine.jump(YEAR, settle=True)
    await machine.jump(-YEAR)
    assert not await machine.alive(token)

    async def restore(txn):
        for key, value in snapshot.items():
            txn.put(key, value)

    await machine.tenant.store.run(restore)
    await machine.core.timekeeper.open(machine.tenant.store, active=True)
    await machine.run_for()
    assert await machine.alive(token)


@pytest.mark.parametrize("start", ["right", "unset", "build date", "last shutdown"])
async def test_a_machine_that_is_never_on_for_long_cleans_up(machine, start):
    before = await machine.stored_tokens()
    await machine.token(["default"], ttl="1h")
    for expected in (1, 0):
        right = machine.clock.now + 3 * DAY
        at_start = {"right": right, "unset": 100, "build date": 100, "last shutdown": machine.clock.now}[start]
        await machine.reboot(at_start - machine.clock.now)
        await machine.jump(1_760_000_000 if start == "build date" else 0)
        await machine.jump(right - machine.clock.now)
        assert (await machine.stored_tokens() - before, await machine.is_in_doubt()) == (expected, bool(expected))


@pytest.mark.parametrize("kind", ["service", "batch"])
@pytest.mark.parametrize("then", ["nothing", "an hour", "confirmation", "restart"])
async def test_a_setback_revives_no_token_and_blocks_no_new_one(machine, kind, then):
    expired = await machine.token(["default"], type=kind, ttl="2h")
    machine.clock.advance(3 * HOUR)  # without deleting it
    await machine.jump(-3 * HOUR, settle=then == "an hour")
    if then == "confirmation":
        await machine.call("update", "sys/clock/confirm")
    if then in ("confirmation", "restart"):
        await machine.reboot()
    new = await machine.token(["default"], type=kind, ttl="1m")
    is_repeated = kind == "batch" and then in (
        "an hour",
        "confirmation",
    )  # a trusted clock shows the lifetime of the token again
    assert (await machine.alive(expired), await machine.alive(new)) == (is_repeated, True)
    await machine.run_for(60)
    assert not await machine.alive(new)


async def test_a_batch_token_stays_expired_while_a_time_in_doubt_repeats_its_lifetime(machine):
    expired = await machine.token(["default"], type="batch", ttl="5m")
    await machine.run_for(600)
    await machine.jump(-660)
    await machine.run_for(120)
    new = await machine.token(["default"], type="batch", ttl="1m")
    assert [await machine.alive(token) for token in (expired, new)] == [False, True]


async def test_a_token_that_is_valid_at_a_setback_is_not_rejected_for_a_while(machine):
    token = await machine.token(["default"], ttl="30m")
    await machine.jump(-DAY)
    for seconds in (2100, 2400):  # during the doubt, and after it
        await machine.run_for(seconds)
        assert await machine.alive(token)


@pytest.mark.parametrize("step", [360, -360, -90, -20])
async def test_a_second_correction_keeps_the_tokens_from_after_the_first(machine, step):
    renewed = await machine.token(["default"], ttl="8h")
    await machine.jump(-DAY)
    await machine.call("update", "auth/token/renew-self", token=renewed)
    new = await machine.token(["default"], ttl="8h")
    await machine.run_for(10)
    await machine.jump(step)
    await machine.run_for(60)
    assert [await machine.alive(token) for token in (renewed, new)] == [True, True]


@pytest.mark.parametrize("is_sealed", [False, True])
async def test_a_later_setback_does_not_revive_a_token_from_an_earlier_doubt(machine, is_sealed):
    await machine.jump(-DAY)
    token = await machine.token(["default"], ttl="8h")
    await machine.run_for(SETTLE_SECONDS)
    if is_sealed:
        await machine.call("update", "sys/seal")
    machine.clock.advance(12 * HOUR)  # without deleting it
    machine.clock.step(-DAY)
    if is_sealed:
        await machine.unseal()
    for seconds in (1, SETTLE_SECONDS):
        await machine.run_for(seconds)
        assert not await machine.alive(token)


@pytest.mark.parametrize("kind", ["service", "batch"])
@pytest.mark.parametrize("reboot", [False, True])
async def test_a_small_step_or_a_downtime_after_a_setback_revives_no_token(machine, kind, reboot):
    token = await machine.token(["default"], type=kind, ttl="1m")
    machine.clock.advance(120)  # without deleting it
    machine.clock.step(-DAY)
    await machine.core.timekeeper.tick()
    await (machine.reboot(200) if reboot else machine.jump(200))
    assert not await machine.alive(token)


async def test_a_second_jump_does_not_expire_a_token_that_was_valid_at_the_setback(machine):
    token = await machine.token(["default"], ttl="30m")
    await machine.jump(-DAY)
    await machine.run_for(2100)
    await machine.jump(360)
    assert await machine.alive(token)


async def test_a_setback_deletes_the_expired_tokens_of_a_namespace_and_nothing_else(machine):
    await machine.call("update", "sys/namespaces/team")
    await machine.call("update", "team/sys/policies/acl/guest", {"policy": "# nothing", "ttl": "1h"})
    tokens = [
        (await machine.call("update", "team/auth/token/create", {"policies": ["default"], "ttl": ttl})).auth
        for ttl in ("1h", "5h")
    ]
    machine.clock.advance(2 * HOUR)
    await machine.jump(-DAY, settle=True)
    assert [await machine.alive(auth["client_token"]) for auth in tokens] == [False, True]
    await machine.call("read", "team/sys/policies/acl/guest")


async def test_a_second_setback_revives_no_token_from_after_the_first(machine):
    await machine.jump(-DAY, settle=True)
    expired = await machine.token(["default"], type="batch", ttl="1m")
    await machine.run_for(1800)
    await machine.jump(-1770)
    await machine.reboot()
    new = await machine.token(["default"], type="batch", ttl="1m")
    assert [await machine.alive(token) for token in (expired, new)] == [False, True]


@pytest.mark.parametrize("is_first_login", [False, True])
async def test_logins_and_renewals_work_after_a_setback(machine, is_first_login):
    async def log_in():
        return (await machine.call("update", "auth/userpass/login/ann", {"password": "x"}, "")).auth["client_token"]

    await machine.call("update", "sys/auth/userpass", {"type": "userpass"})
    await machine.call("update", "auth/userpass/users/ann", {"password": "x", "token_type": "batch", "token_ttl": 60})
    service = await machine.token(["default"], ttl="100h")
    if not is_first_login:
        await log_in()
    machine.clock.advance(2 * DAY)
    await machine.jump(-3 * DAY)
    await machine.call("update", "auth/token/renew-self", {"increment": "1h"}, service)
    assert (await machine.alive(service), await machine.alive(await log_in())) == (True, True)


async def test_the_records_of_0_4_0_are_understood(machine):
    token, now = await machine.token(["default"], ttl="1h"), machine.clock.now
    twin = f"{ROOT.prefix}sys/expire/{int(now * 1000):012x}.early.000000000000.{int(now * 2000):012x}.token.x"

    async def write(txn):
        txn.put(CLOCK_KEY, orjson.dumps({"time": now, "ahead": 3 * DAY, "setback": 600.0, "uptime": 5.0}))
        txn.put(twin, b"")

    before = await machine.stored_tokens()
    await machine.tenant.store.run(write)
    await machine.reboot(3 * DAY)
    await machine.run_for()
    assert (await machine.is_in_doubt(), await machine.alive(token)) == (True, False)
    assert (await machine.stored_tokens(), await machine.store.get(twin)) == (before, None)
    await machine.reboot(HOUR)
    assert not await machine.is_in_doubt()


async def test_a_policy_that_expired_by_a_wrong_time_applies_again(machine):
    rules = 'path "sys/mounts" { capabilities = ["read"] }'
    await machine.call("update", "sys/policies/acl/guest", {"policy": rules, "ttl": "1h"})
    token = await machine.token(["guest"], ttl="700h")
    await machine.jump(DAY)
    with pytest.raises(PermissionDenied):
        await machine.call("read", "sys/mounts", token=token)
    await machine.jump(-DAY)
    await machine.call("read", "sys/mounts", token=token)


@pytest.mark.parametrize("setback", [40 * DAY, 1_800_000_000.0])
async def test_a_start_with_an_old_time_revives_no_batch_token(machine, setback):
    token = await machine.token(["default"], type="batch", ttl="1h")
    await machine.run_for(30 * DAY)
    await machine.reboot(-setback)
    assert await machine.is_in_doubt()
    assert not await machine.alive(token)
    await machine.run_for(SETTLE_SECONDS)
    assert not await machine.alive(token)


async def test_a_batch_token_from_a_clock_that_was_ahead_is_rejected(machine):
    await machine.jump(YEAR)
    token = await machine.token(["default"], type="batch", ttl="1h")
    assert await machine.alive(token)
    await machine.jump(-YEAR)
    assert not await machine.alive(token)


async def test_disabling_an_auth_method_revokes_the_tokens_from_a_clock_that_was_ahead(machine):
    await machine.call("update", "sys/auth/userpass", {"type": "userpass"})
    await machine.call("update", "auth/userpass/users/ann", {"password": "secret"})
    await machine.jump(YEAR)
    auth = (await machine.call("update", "auth/userpass/login/ann", {"password": "secret"}, "")).auth
    await machine.jump(-YEAR)
    await machine.call("delete", "sys/auth/userpass")
    assert not await machine.alive(auth["client_token"])


async def test_an_idle_server_writes_nothing_and_trusts_the_time_after_a_restart(machine):
    await machine.run_for()
    before = {key: await machine.store.get(key) for key in await machine.keys_stored()}
    for _ in range(10):
        await machine.run_for(DAY)
    assert {key: await machine.store.get(key) for key in await machine.keys_stored()} == before
    await machine.reboot()
    assert not await machine.is_in_doubt()


async def test_a_token_without_a_ttl_is_revoked_by_its_accessor(machine):
    auth = (await machine.call("update", "auth/token/create", {"policies": ["root"]})).auth
    await machine.call("update", "auth/token/revoke-accessor", {"accessor": auth["accessor"]})
    assert not await machine.alive(auth["client_token"])


async def test_expired_tokens_of_another_path_make_no_room_in_a_quota(machine):
    await machine.call("update", "sys/quotas/lease-count/q", {"path": "auth/token/create-orphan", "max_leases": 1})
    await machine.token(["default"], ttl="1m")
    await machine.token(["default"], ttl="8h", at="auth/token/create-orphan")
    await machine.jump(600)
    with pytest.raises(RateLimited):
        await machine.token(["default"], at="auth/token/create-orphan")


@pytest.mark.parametrize("reboot", [False, True])
async def test_a_lockout_from_a_clock_that_was_ahead_ends_with_the_correction(machine, reboot):
    await machine.call("update", "sys/auth/userpass", {"type": "userpass"})
    await machine.call("update", "auth/userpass/users/bob", {"password": "right"})
    await machine.jump(DAY)
    for password in ["wrong"] * 5 + ["right"]:
        with pytest.raises((InvalidRequest, PermissionDenied)):
            await machine.call("update", "auth/userpass/login/bob", {"password": password}, "")
    await (machine.reboot(-DAY) if reboot else machine.jump(-DAY))
    assert (await machine.call("update", "auth/userpass/login/bob", {"password": "right"}, "")).auth

"""What a whole server does while its clock is wrong, and afterwards."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from caveau.framework.clock import FakeClock, rfc3339
from caveau.framework.errors import InvalidRequest, PermissionDenied
from caveau.server.access.expiry.expiry_index import EARLY_KIND
from caveau.server.clock.server_clock import SETTLE_SECONDS, ServerClock
from caveau.server.clock.timekeeper import Timekeeper
from caveau.server.core import Core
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
        await self.core.timekeeper.tick(reaper.reschedule)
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

    async def twins(self):
        return [key for key in await self.keys_stored() if f".{EARLY_KIND}." in key]


@pytest.fixture
async def machine():
    machine = Machine(keep_deleted_for=30 * DAY)
    machine.clock.now = 1_800_000_000.0
    await machine.boot()
    yield machine
    await machine.core.stop()


async def test_a_token_is_rejected_by_the_later_time_but_not_deleted(machine):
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


@pytest.mark.parametrize("reboot", [False, True])
@pytest.mark.parametrize("was_trusted", [False, True])
async def test_a_token_from_a_clock_that_was_ahead_expires_after_its_ttl(machine, was_trusted, reboot):
    await machine.jump(YEAR, settle=was_trusted)
    token = await machine.token(["default"], ttl="3h")
    await (machine.reboot(-YEAR) if reboot else machine.jump(-YEAR))
    for _ in range(2):
        await machine.run_for(HOUR + 1)
        assert await machine.alive(token)
    await machine.run_for(HOUR)
    assert not await machine.alive(token)
    assert await machine.twins() == []


async def test_a_token_that_was_issued_in_doubt_lasts_its_ttl_if_the_time_was_right(machine):
    await machine.jump(YEAR)
    token = await machine.token(["default"], ttl="3h")
    await machine.run_for(SETTLE_SECONDS)
    assert await machine.twins() == []
    assert await machine.alive(token)
    await machine.jump(-YEAR, settle=True)  # it was wrong after all
    assert await machine.alive(token)
    await machine.run_for(HOUR)
    assert not await machine.alive(token)


async def test_a_second_jump_does_not_extend_a_token(machine):
    await machine.jump(YEAR)
    token = await machine.token(["default"], ttl="10m")
    await machine.jump(-YEAR / 2)
    await machine.run_for(601)
    await machine.jump(-YEAR / 2)
    assert not await machine.alive(token)


@pytest.mark.parametrize("error", [2 * HOUR, YEAR])
@pytest.mark.parametrize("days", [30, 60])
async def test_a_token_lasts_its_ttl_if_neither_of_the_two_times_was_right(machine, error, days):
    await machine.call("update", "sys/auth/token/tune", {"max_lease_ttl": "2000h"})
    await machine.reboot(40 * DAY + error)
    token = await machine.token(["default"], ttl=f"{days * 24}h")
    await machine.jump(-error, settle=True)
    for _ in range(days - 1):
        await machine.run_for(DAY)
    assert await machine.alive(token)
    await machine.run_for(DAY)
    assert not await machine.alive(token)


async def test_a_brief_jump_does_not_count_towards_a_later_setback(machine):
    await machine.jump(2 * HOUR, settle=True)
    token = await machine.token(["default"], ttl="24h")
    await machine.jump(YEAR)
    await machine.jump(-YEAR - 2 * HOUR, settle=True)
    await machine.run_for(22 * HOUR)
    assert await machine.alive(token)
    await machine.run_for(HOUR)
    assert not await machine.alive(token)


async def test_a_token_keeps_its_ttl_if_the_clock_goes_back_twice(machine):
    await machine.jump(YEAR, settle=True)
    await machine.jump(YEAR)
    token = await machine.token(["default"], ttl="24h")
    await machine.jump(-2 * YEAR, settle=True)
    await machine.jump(-DAY, settle=True)
    await machine.run_for(21 * HOUR)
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
async def test_the_descendants_of_a_token_expire_with_it_by_the_later_time(machine, kind):
    await machine.policy("parent", 'path "auth/token/create" { capabilities = ["update"] }')
    parent = await machine.token(["parent"], ttl="1h")
    child = await machine.token(by=parent, ttl="700h")
    grandchild, unrelated = await machine.token(by=child, ttl="700h", type=kind), await machine.token(["default"])
    await machine.reboot(2 * DAY)
    assert [await machine.alive(token) for token in (child, grandchild, unrelated)] == [False, False, True]
    await machine.jump(-2 * DAY)
    assert await machine.alive(grandchild)


async def test_only_a_periodic_token_from_a_clock_that_was_ahead_is_renewed(machine):
    await machine.jump(YEAR)
    limited = await machine.token(["default"], explicit_max_ttl="5m")
    periodic = await machine.token(["default"], period="1h")
    await machine.jump(-YEAR)
    with pytest.raises(InvalidRequest, match="max TTL"):
        await machine.call("update", "auth/token/renew-self", token=limited)
    for _ in range(3):
        await machine.call("update", "auth/token/renew-self", token=periodic)
        await machine.run_for(HOUR - 60)
    assert await machine.alive(periodic)


@pytest.mark.parametrize(("operation", "path"), [("delete", "kv/data/a"), ("update", "kv/delete/a")])
async def test_a_version_that_is_deleted_meanwhile_stays_deleted(machine, operation, path):
    await machine.call("update", "sys/mounts/kv", {"type": "kv-v2"})
    await machine.call("update", "kv/data/a", {"data": {"v": "1"}})
    await machine.jump(YEAR)
    await machine.call(operation, path, {"versions": [1]} if operation == "update" else {})
    await machine.jump(-YEAR)
    assert (await machine.call("read", "kv/data/a")).data["data"] is None


async def test_a_revocation_after_a_downtime_is_in_the_delta_crl(machine):
    await machine.call("update", "sys/mounts/pki", {"type": "pki"})
    await machine.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    await machine.call("update", "pki/roles/web", {"allow_any_name": True, "key_type": "ec"})
    await machine.call("update", "pki/config/crl", {"auto_rebuild": True, "enable_delta": True})
    issued = await machine.call("update", "pki/issue/web", {"common_name": "nas.lan", "ttl": "240h"})
    await machine.reboot(4 * DAY)
    await machine.call("read", "pki/crl")
    await machine.call("update", "pki/revoke", {"serial_number": issued.data["serial_number"]})
    await machine.call("read", "pki/crl/rotate-delta")
    assert len(x509.load_der_x509_crl((await machine.call("read", "pki/crl/delta")).body)) == 1


async def test_a_lease_from_a_clock_that_was_ahead_is_left_as_it_is(machine):
    users = await mount(machine)
    await machine.jump(2 * HOUR)
    lease_id = (await machine.call("read", "db/creds/app")).lease_id
    await machine.jump(-2 * HOUR)
    with pytest.raises(InvalidRequest, match="clock was ahead"):
        await machine.call("update", "sys/leases/renew", {"lease_id": lease_id})
    assert (users.renewals, len(users.present)) == ([], 1)


async def test_only_the_ttl_of_a_policy_is_corrected(machine):
    rules, date = {"policy": "# nothing"}, rfc3339(machine.clock.now + 11 * DAY)
    await machine.call("update", "sys/policies/acl/patched", rules | {"expiration": date})
    await machine.jump(10 * DAY)
    await machine.call("patch", "sys/policies/acl/patched", {"policy": "# changed"})
    await machine.call("update", "sys/policies/acl/dated", rules | {"expiration": date})
    await machine.call("update", "sys/policies/acl/brief", rules | {"ttl": "24h"})
    await machine.jump(-10 * DAY)
    await machine.run_for(2 * DAY)
    assert (await machine.call("list", "sys/policies/acl")).data["keys"] == ["dated", "default", "patched", "root"]


async def test_a_job_that_does_nothing_when_it_runs_early_is_repeated(machine, monkeypatch):
    await machine.call("update", "sys/mounts/transit", {"type": "transit"})
    await machine.jump(YEAR)
    await machine.call("update", "transit/keys/a", {"auto_rotate_period": "24h"})
    await machine.jump(-YEAR)
    with monkeypatch.context() as patch:
        patch.setattr(machine.tenant.router.get("transit/").engine, "due", AsyncMock())
        await machine.run_for(DAY + 1)
    for _ in range(3):
        await machine.run_for(HOUR)
    assert (await machine.call("read", "transit/keys/a")).data["latest_version"] == 2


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


async def test_a_setback_shortens_no_token_that_has_the_right_deadline(machine):
    before = await machine.token(["default"], ttl="24h")
    await machine.jump(2 * HOUR, settle=True)
    await machine.jump(-2 * HOUR)
    during = await machine.token(["default"], ttl="24h")
    await machine.run_for(SETTLE_SECONDS)
    await machine.run_for(21 * HOUR)
    assert await machine.alive(before)
    await machine.run_for(HOUR)
    assert (await machine.alive(before), await machine.alive(during)) == (False, True)
    await machine.run_for(HOUR + 1)
    assert not await machine.alive(during)


async def test_a_twin_outlives_a_revoked_token_only_until_it_is_due(machine):
    await machine.jump(YEAR)
    token = await machine.token(["default"], ttl="10m")
    await machine.call("update", "auth/token/revoke", {"token": token})
    await machine.run_for(601)
    assert await machine.twins() == []


async def test_a_lease_is_revoked_on_time_while_the_time_is_in_doubt(machine):
    users = await mount(machine)
    await machine.call("read", "db/creds/app", {"ttl": 600})
    await machine.jump(YEAR)
    await machine.call("read", "db/creds/app", {"ttl": 600})
    await machine.run_for(590)
    assert len(users.present) == 2
    await machine.run_for(11)
    assert users.present == set()


async def test_a_key_is_rotated_a_period_after_the_clock_is_corrected(machine):
    await machine.call("update", "sys/mounts/transit", {"type": "transit"})
    await machine.call("update", "transit/keys/old", {"auto_rotate_period": "24h"})
    await machine.jump(YEAR)
    await machine.call("update", "transit/keys/new", {"auto_rotate_period": "24h"})

    async def versions():
        return [(await machine.call("read", f"transit/keys/{name}")).data["latest_version"] for name in ("old", "new")]

    await machine.jump(-YEAR)
    assert await versions() == [1, 1]
    for version in (2, 3):
        await machine.run_for(DAY + 1)
        assert await versions() == [version, version]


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

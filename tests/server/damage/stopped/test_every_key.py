"""Whichever entry of ``sys/`` or ``identity/`` is lost, a revocation after the repair takes effect or fails visibly.

Each entry that has changed since the snapshot is damaged in turn, and repaired in each way that the commands offer.
"""

import asyncio
import base64
import re
import shutil
from contextlib import suppress
from functools import partial
from pathlib import Path

import caveau
import pytest
from caveau.common.errors import CaveauError, CorruptEntry
from caveau.server.access.tokens.entry import TokenEntry
from caveau.storage.location import Location
from caveau.tests.server.identity.accounts import PASSWORD, allow, log_in
from caveau.tests.server.identity.credentials import test_credentials
from caveau.tests.server.identity.credentials.test_credentials import ENTITY, User
from caveau.tests.server.identity.machines.test_reports import report
from caveau.tests.server.identity.machines.test_routes import redeem, session
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN
from caveau.tests.storage.damage.stores import overwrite, write_sqlite

from .conftest import History, snapshot_of

pytestmark = pytest.mark.slow
server, new_server = test_credentials.server, test_credentials.new_server


def _kinds(**folders):
    return {f"{parent.replace('_', '/')}/{name}" for parent, names in folders.items() for name in names.split()}


DERIVED = _kinds(
    sys_token="parent entity accessor",
    sys_lease="token entity irrevocable",
    identity="entity-name alias alias-name merged entity-groups entity-grants group-name group-alias group-alias-name "
    "group-member group-grants refresh-session former-logins-of",
)
"""These are repaired without a snapshot, so every revocation must succeed afterwards."""
RECORDS = _kinds(
    sys="expire policy password password-source cubbyhole",
    sys_token="id generation batch-expiry batch-generation visited",
    sys_lease="id",
    identity="entity group invitation issued-join-codes refresh-grant former-login generation machine-report mfa "
    "passkey passkey-config oidc",
)
NOT_DAMAGED = {
    "sys/token/salt": "never changes",
    "sys/token/anchor": "only release 0.4.0 reads it",
    "sys/token/batch-keys": "only a migration from Vault writes it",
    "sys/token/ending": "lasts for one revocation: see test_unfinished_revocations.py",
    "sys/token/disabled": "lasts for one revocation: see test_unfinished_revocations.py",
    "sys/token/mount-generation": "exists only after an auth method was disabled: see test_deleted_accounts.py",
    "sys/lease/revoked-token": "lasts for one revocation: see test_revocation_cause.py",
    "sys/sent-link": "only describes a wrapping token, and grants nothing: see test_sent_links.py",
    "sys/intent": "lasts for one request to another system",
    "sys/lockout": "ends without a revocation",
    "sys/login-networks": "only exempts addresses from a lockout, and grants nothing",
    "sys/applied": "has hashes of applied values, and grants nothing",
    "sys/certificate": "has the server's own TLS certificate, and grants nothing",
    "identity/machine-certificates": "a revocation warns if it is damaged: see machines/test_certificates.py",
    "sys/external-keys": "has settings without an index",
    "sys/disabled-ca": "a certificate login fails if it is damaged: see test_certificate_revocations.py",
    "sys/disabled-ca-data": "likewise",
    "identity/suspended-groups": "all requests of the entity fail if it is damaged: see test_suspended_groups.py",
    "identity/email": "decides only whether an address counts as verified: see test_email_addresses.py",
    "identity/email-index": "likewise",
    "identity/shared-email": "only leads to a problem, and grants nothing",
}
ONLY_TRACE = re.compile("/sys/lease/id/ssh/|/identity/former-login/")
"""Without a copy of such a record, the one credential that it leads to stays valid: see docs/details/repair.md."""
_KIND = r"((?:sys/token|sys/lease|sys|identity)/[a-z-]+)"
BANK = "bank/pin"
GROUP = "identity/group/name/"


def kind_of(key):
    return match[1] if (match := re.match(rf"namespaces/[^/]+/{_KIND}", key)) else None


def test_the_source_has_no_unknown_kind_of_key():
    """Add a new kind to the ``Household``, and if it is an index, to ``server/damage/links/``."""
    sources = "".join(path.read_text() for path in (Path(caveau.__file__).parent / "server").rglob("*.py"))
    kinds = set(re.findall(rf"prefix(?:\([^)]*\))?\}}{_KIND}", sources)) - {"sys/token"}  # which names its kind later
    assert len(kinds) > 25
    assert kinds <= DERIVED | RECORDS | NOT_DAMAGED.keys()


class Household:
    """``checks`` has, by name, each revocation with the accesses that it must end."""

    def __init__(self, server):
        self.server, self.checks = server, {}

    def write(self, path, /, **data):
        return partial(self.server.post, path, self.server.root, **data)

    async def reads_bank(self, name):
        await self.server.call("read", BANK, token=await log_in(self.server, name))

    def accepts(self, token):
        return partial(self.server.call, "read", "auth/token/lookup-self", token=token)

    async def before_snapshot(self):
        server = self.server
        await self.write("sys/mounts/bank", type="kv")()
        await self.write(BANK, value="1234")()
        await server.policy("bank", allow(BANK))
        await server.policy("no-bank", f'path "{BANK}" {{ capabilities = ["deny"] }}')
        await server.policy("temporary", allow(BANK))
        self.users = {}
        for name in ("removed", "limited", "nested", "denied", "disabled", "narrowed"):
            self.users[name] = user = await User(server, name).add()
            await user.admin(f"auth/userpass/users/{name}", token_policies=["temporary"] * (name == "narrowed"))
        ids = {name: user.id for name, user in self.users.items()}
        await self.write(GROUP + "family", member_entity_ids=[*ids.values()])()
        self.guests = (await self.write(GROUP + "guests", member_entity_ids=[ids["nested"]])())["id"]
        self.kids = (await self.write(GROUP + "kids", member_entity_ids=[ids["denied"]])())["id"]
        adults = [ids[name] for name in ("removed", "limited", "denied", "disabled")]
        await self.write(GROUP + "adults", policies="bank", member_entity_ids=adults)()
        await self.write(GROUP + "trusted", policies="bank", member_group_ids=[self.guests])()
        await self.write(GROUP + "limited", policies="no-bank")()
        await self.write(GROUP + "minors", policies="no-bank")()
        for name in self.users:
            await self.reads_bank(name)
        # A list of join codes that is newer than the snapshot can vanish unnoticed: see docs/details/repair.md.
        self.issuer = await User(server, "offboarded").add()
        await self.issuer.join_code()

    async def restrict(self):
        """Make the changes that the owner repeats after the repair."""
        ids = {name: user.id for name, user in self.users.items()}
        adults = [ids[name] for name in ("limited", "denied", "disabled")]
        changes = {
            "removed": self.write(GROUP + "adults", member_entity_ids=adults),
            "limited": self.write(GROUP + "limited", policies="no-bank", member_entity_ids=[ids["limited"]]),
            "nested": self.write(GROUP + "trusted", member_group_ids=[]),
            "denied": self.write(GROUP + "minors", policies="no-bank", member_group_ids=[self.kids]),
            "disabled": self.write(ENTITY + ids["disabled"], disabled=True),
            "narrowed": partial(self.server.policy, "temporary", allow("other")),
        }
        for name, change in changes.items():
            await change()
            self.checks[name] = change, [partial(self.reads_bank, name)]
        await self.write(ENTITY + ids["removed"], name="renamed")()
        user = await User(self.server, "newcomer").add()
        await (disable := self.write(ENTITY + user.id, disabled=True))()
        self.checks["newcomer"] = disable, [partial(log_in, self.server, "newcomer")]

    async def issue(self):
        """Issue credentials, which the owner revokes only after the repair."""
        server = self.server
        user = await User(server, "logged-out").add()
        uses = [user.accepts(await server.token(by=user.session)), *await user.lease(), *await user.refresh_token()]
        self.checks["token"] = self.write("auth/token/revoke", token=user.session), uses

        user = self.issuer
        await user.admin(f"{ENTITY}{user.id}/sessions/revoke", all=True)
        former = (await user.admin("identity/entity"))["id"]
        await user.admin(f"identity/entity-alias/id/{user.alias}", canonical_id=former)
        uses = [user.accepts(await log_in(server, user.name))]
        await user.admin(f"identity/entity-alias/id/{user.alias}", canonical_id=user.id)
        user.session = await log_in(server, user.name)
        uses += [user.accepts(user.session), *await user.join_code(), *await user.passkey(), *await user.batch_lease()]
        await user.assign_totp_key()
        self.checks["offboard"] = self.write(f"{ENTITY}{user.id}/offboard"), uses

        user = await User(server, "merged").add()
        target = (await user.admin("identity/entity", name="target"))["id"]
        await user.admin("identity/entity/merge", from_entity_ids=[user.id], to_entity_id=target)
        self.checks["merged"] = self.write(f"{ENTITY}{target}/sessions/revoke", all=True), [user.accepts(user.session)]

        user = await User(server, "invited").add()
        self.checks["invitation"] = partial(server.call, "delete", ENTITY + user.id), await user.invitation()

        await self.write("auth/guests/users/guest", password=PASSWORD)()
        guest = (await server.call("update", "auth/guests/login/guest", {"password": PASSWORD}, "")).auth
        self.checks["auth"] = partial(server.call, "delete", "sys/auth/guests"), [self.accepts(guest["client_token"])]

        await self.issue_tokens()

    async def issue_tokens(self):
        server, tokens = self.server, self.server.tenant.tokens
        parent = await server.token(["all"], ttl="1m")
        self.preferred = "/lease/id/auth/guests/", f".token.{tokens.hash(parent)}"  # which only one check needs
        await server.post("team/cubbyhole/note", parent, value="1")

        async def wait():
            server.clock.advance(61)

        self.checks["expiry"] = wait, [self.accepts(await server.token(by=parent, ttl="1h"))]

        text, accessor = "hvs." + "m" * 24, "a" * 24
        migrated = TokenEntry(accessor, ("default",), "auth/old/login", lease="auth/old/login/1", key=tokens.hash(text))

        async def adopt(txn):
            tokens.adopt(txn, migrated)

        await server.tenant.store.run(adopt)
        self.checks["accessor"] = self.write("auth/token/revoke-accessor", accessor=accessor), [self.accepts(text)]

    async def add_the_rest(self):
        server, leases, store = self.server, self.server.tenant.leases, self.server.tenant.store
        await server.tenant.tokens.revoke_batch_tokens(store, [])
        lease_id = (await server.call("update", "ssh/creds/nas", {"ip": "10.0.0.8"})).lease.id

        async def give_up(txn):
            leases.update(txn, await leases.get(txn, lease_id), error="unreachable")

        await store.run(give_up)
        rules = 'length = 20\nrule "charset" { charset = "abcdefgh" }'
        await self.write("sys/policies/password/long", policy=rules, entropy_source="platform")()
        await self.write("identity/passkey/config", origins=[ORIGIN])()
        external = (await self.write(GROUP + "staff", type="external")())["id"]
        await self.write("identity/group-alias", name="staff", mount_accessor=server.accessor, canonical_id=external)()
        await self.write(f"sys/grants/group/id/{external}", grants={"bank/": "reader"})()
        machine = {"name": "nas", "address": "https://caveau.example", "grants": {"bank/nas": "reader"}}
        token = await session(server, await redeem(server, await server.call("update", "identity/machine", machine)))
        await report(server, token, {})
        self.checks["machine"] = self.write("identity/machine/nas/remove"), [self.accepts(token)]

    async def violations(self, *, may_fail):
        """Repeat each revocation, and return those that have left an access, or have failed without a reason."""
        found = []
        for name, (revoke, uses) in self.checks.items():
            try:
                await revoke()
            except CaveauError as error:
                if not may_fail:
                    found.append(f"{name} has failed: {error}")
                continue
            for _ in range(2):
                await self.server.reap()
            found += [f"{name} has left access {number}" for number, use in enumerate(uses) if await works(use)]
        return found


async def works(use):
    with suppress(CorruptEntry):
        return await test_credentials.works(use)
    return False


async def start(server, entries, now):
    await server.seal()
    server.store.replace(entries)
    server.core.storage_health.clear_damage()
    server.clock.step(now - server.clock.time())
    await server.unseal()


async def repair_running(server, entries, older, key, directory, **flags):
    await start(server, entries | {key: b"garbage"}, server.started)
    await server.core.storage_monitor.verify()
    body = {"discard": "discard" in flags, "allow_older": [key] * ("consent" in flags)}
    if key in older and "discard" not in flags:
        body["entries"] = {key: base64.b64encode(older[key]).decode()}
    await server.call("update", "sys/storage/repair", body)


async def repair_stopped(server, entries, older, key, directory, **flags):
    """Destroy the row with its key, so that the repair does not know what was there."""
    await write_sqlite(directory / "data", [entries])

    def repair():
        history, location = History([], {}, None, server.keys, "", ""), Location.find(directory / "data")
        overwrite(location.database, key.encode() + entries[key], key[:-4].encode() + b"\xff" * (4 + len(entries[key])))
        history.repair(location, snapshot=directory / "old.snap", allow_older="consent" in flags)
        repaired = history.stored(location)
        shutil.rmtree(directory / "data")
        return repaired

    await start(server, await asyncio.to_thread(repair), server.started)


WAYS = {
    "verify -repair": repair_running,
    "verify -repair -allow-older": partial(repair_running, consent=True),
    "verify -repair -discard": partial(repair_running, discard=True),
    "repair -allow-older": partial(repair_stopped, consent=True),
    "repair -allow-older=false": repair_stopped,
}


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("entries_of_each_kind", [1, pytest.param(None, marks=pytest.mark.long)], ids=["one", "all"])
async def test_a_revocation_after_a_repair_takes_effect(server, tmp_path, way, entries_of_each_kind):
    household = Household(server)
    await household.before_snapshot()
    older = server.store.copy()
    await asyncio.to_thread(snapshot_of, tmp_path, older)
    for step in (household.add_the_rest, household.restrict, household.issue):
        await step()
    entries, server.started = server.store.copy(), server.clock.time()
    changed = {}

    def rank(key):  # Only an entry that the snapshot has can go back to an earlier version.
        return not any(part in key for part in household.preferred), key not in older

    for key in sorted((key for key in entries if entries[key] != older.get(key)), key=rank):
        changed.setdefault(kind_of(key), []).append(key)
    assert changed.keys() - {None} == DERIVED | RECORDS

    for name, (_, uses) in household.checks.items():
        if name not in (*household.users, "newcomer"):
            assert all([await works(use) for use in uses]), name
    await start(server, entries, server.started)
    assert await household.violations(may_fail=False) == []

    found = {}
    for kind in sorted(DERIVED | RECORDS):
        for key in changed[kind][:entries_of_each_kind]:
            await WAYS[way](server, entries, older, key, tmp_path)
            # The destroyed row could be from anywhere, so the other side of a membership may be lost too.
            needs_consent = kind == "identity/entity-groups" and way.startswith("repair")
            violations = await household.violations(may_fail=kind not in DERIVED or needs_consent)
            if len(violations) > bool(ONLY_TRACE.search(key)):
                found[key] = violations
    assert not found, "\n".join(f"{key}: {violations}" for key, violations in found.items())

"""A repair makes replaced key shares valid again only if nothing else opens the data, and then it says so."""

import asyncio
import base64
from dataclasses import replace

import pytest
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.damage.stopped.keys import Credentials, KeysDoNotFit
from caveau.server.damage.stopped.outcome import format_sections
from caveau.server.damage.stopped.run import Request, repair
from caveau.server.seal.init import initialize
from caveau.server.seal.rekey import Rekey
from caveau.server.seal.root_key import RECOVERY_KEY, SEAL_CONFIG, SHAMIR_KEY, STORED_ROOT, WrongShares
from caveau.storage.encryption.shamir import combine
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.static import StaticSeal
from caveau.tests.server.harness import Server
from caveau.tests.storage.damage.stores import overwrite

from .conftest import snapshot_of
from .test_run import zero_page_of


def static_seal():
    return SealGroup({"static": StaticSeal("a", {"a": bytes(32)})})


def auto_unseal_server(entries):
    server = Server(InmemStore())
    server.store.replace(entries)
    server.core = Core(ServerConfig(), server.store, static_seal(), clock=server.clock)
    return server


def repair_with_seal(location, snapshot, **credentials):
    credentials = Credentials([static_seal()], lambda threshold: [], **credentials)
    return repair(
        Request(
            location=location,
            credentials=credentials,
            should_revoke_tokens=lambda outcome: bool(outcome.worse_because),
            snapshot=snapshot,
            allow_older=True,
        )
    )


def is_accepted(entries, share):
    try:
        asyncio.run(auto_unseal_server(entries).core.seal.root_key.unwrap_with_shares(base64.b64decode(share)))
    except WrongShares:
        return False
    return True


async def rekey_recovery_key():
    """Return the entries and the recovery share from before a rekey, and those from after it."""
    server = auto_unseal_server({})
    (old_share,) = (await initialize(server.core.seal, recovery_shares=1, recovery_threshold=1))["recovery_keys_base64"]
    before, rekey = server.store.copy(), Rekey(server.core.seal, "recovery")
    nonce = (await rekey.init(secret_shares=1, secret_threshold=1))["nonce"]
    (new_share,) = (await rekey.update(old_share, nonce))["keys_base64"]
    await server.seal()
    return before, old_share, server.store.copy(), new_share


@pytest.mark.parametrize("damage", ["value", "file"])
def test_a_lost_recovery_key_comes_from_the_operator_and_not_from_the_snapshot(history, tmp_path, damage):
    before, old_share, after, new_share = asyncio.run(rekey_recovery_key())
    location, snapshot = (
        replace(history, batches=[after]).write("sqlite", tmp_path / "d"),
        snapshot_of(tmp_path, before),
    )
    if damage == "value":
        overwrite(location.database, after[RECOVERY_KEY], bytes(len(after[RECOVERY_KEY])))
    else:
        location.database.unlink()
    outcome = repair_with_seal(location, snapshot)
    assert not is_accepted(history.stored(location), old_share)
    assert "-keys-file" in format_sections(outcome)

    repair_with_seal(location, snapshot, read_recovery_shares=lambda threshold: [new_share])
    assert [is_accepted(history.stored(location), share) for share in (old_share, new_share)] == [False, True]
    assert RECOVERY_KEY not in repair_with_seal(location, snapshot).results


def test_too_few_recovery_shares_do_not_lower_the_threshold(history, tmp_path):
    async def start():
        server = auto_unseal_server({})
        response = await initialize(server.core.seal, recovery_shares=5, recovery_threshold=3)
        await server.seal()
        return server.store.copy(), response["recovery_keys_base64"]

    entries, shares = asyncio.run(start())
    location = replace(history, batches=[entries]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, entries[RECOVERY_KEY], bytes(len(entries[RECOVERY_KEY])))
    with pytest.raises(KeysDoNotFit, match="too few recovery keys"):
        repair_with_seal(location, None, read_recovery_shares=lambda threshold: shares[:2])
    repair_with_seal(location, None, read_recovery_shares=lambda threshold: shares[2:])
    assert history.stored(location)[SEAL_CONFIG] == entries[SEAL_CONFIG]
    assert is_accepted(history.stored(location), base64.b64encode(combine([*map(base64.b64decode, shares[:3])])))


def test_the_report_starts_with_a_warning_if_the_sealed_root_key_is_older(history, files):
    location = files("sqlite")
    location.side_file("unseal-copy").unlink()
    overwrite(location.database, history.entries[STORED_ROOT], bytes(len(history.entries[STORED_ROOT])))
    outcome = history.repair(location, snapshot=history.snapshot)
    warning = (outcome.saved_in / "report.txt").read_text().split("\n\n")[0]
    assert warning.startswith("WARNING")
    assert "caveau operator rekey" in warning
    assert "sys/rotate/root" in warning


def test_an_unseal_key_is_not_missed_after_a_migration_to_auto_unseal(history, tmp_path):
    async def migrate():
        server = auto_unseal_server(history.entries)
        await server.core.seal.unseal(history.keys[0], migrate=True)
        await server.core.seal.maintain()
        await server.seal()
        return server.store.copy()

    migrated = asyncio.run(migrate())
    assert SHAMIR_KEY not in migrated
    location = replace(history, batches=[migrated]).write("sqlite", tmp_path / "damaged")
    zero_page_of(location, migrated[STORED_ROOT])
    outcome = repair_with_seal(location, snapshot_of(tmp_path, migrated | {SHAMIR_KEY: history.entries[SHAMIR_KEY]}))
    assert any(gap.after < SHAMIR_KEY < gap.before for gap in outcome.gaps)
    assert SHAMIR_KEY not in {*outcome.results, *history.stored(location)}

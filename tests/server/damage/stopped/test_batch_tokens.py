"""Batch tokens are not stored, so one entry decides whether they are revoked. Losing it must not revive them."""

from dataclasses import replace

import pytest
from caveau.server.mounts.layout import ROOT
from caveau.tests.storage.damage.stores import overwrite

from .conftest import snapshot_of
from .test_run import zero_page_of

GENERATION = "namespaces/root/sys/token/batch-generation"


@pytest.fixture
def revocations(history, files):
    """Revoke all batch tokens twice. Return the revoked tokens, and the entry after each revocation."""

    async def revoke_twice(server):
        tokens, entries = [], []
        for _ in range(2):
            tokens.append(await server.token(["kept"], type="batch", no_parent=True))
            await server.tenant.tokens.revoke_batch_tokens(server.tenant.store, [ROOT.prefix])
            entries.append(await server.store.get(GENERATION))
        return tokens, *entries

    return history.run(files("sqlite"), revoke_twice)


def assert_only_new_tokens_work(history, location, revoked_tokens):
    async def check(server):
        server.root = await server.tenant.create_root_token()
        new_token = await server.token(["new"], type="batch", no_default_policy=True)
        return [await server.alive(token) for token in (*revoked_tokens, new_token)]

    assert history.run(location, check) == [False, False, True]


@pytest.mark.parametrize("has_snapshot", [False, True])
@pytest.mark.parametrize("damage", ["value", "page"])
def test_revoked_batch_tokens_stay_revoked(history, revocations, tmp_path, damage, has_snapshot):
    tokens, old, new = revocations
    location = replace(history, batches=[history.entries | {GENERATION: new}]).write("sqlite", tmp_path / "damaged")
    if damage == "value":
        overwrite(location.database, new, bytes(len(new)))
    else:
        zero_page_of(location, new)
    snapshot = history.snapshot if damage == "page" else None  # the page also has the token salt
    if has_snapshot:
        snapshot = snapshot_of(tmp_path, history.entries | {GENERATION: old, history.key("/030"): b"older"})
    outcome = history.repair(location, snapshot=snapshot)
    assert_only_new_tokens_work(history, location, tokens)
    assert "all batch tokens" in outcome.results[GENERATION]

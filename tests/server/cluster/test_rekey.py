"""Rekeying during a leadership change."""

from collections.abc import Awaitable

import pytest
from caveau.common.errors import OutcomeUnknown
from caveau.framework.storage import Batch
from caveau.server.seal.rekey import Rekey
from caveau.server.seal.root_key import STORED_ROOT

from .members import cluster

pytestmark = pytest.mark.simulated


async def test_new_shares_are_returned_despite_lost_leadership(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with cluster(tmp_path, "a", "b", "c") as ((a, b, _), key):
        real_commit = a.store.commit

        def commit(batch: Batch) -> Awaitable[None]:
            return commit_and_lose_leadership(batch) if STORED_ROOT in batch else real_commit(batch)

        async def commit_and_lose_leadership(batch: Batch) -> None:
            await real_commit(batch)
            await a.cluster.engine.transfer_leadership()
            raise OutcomeUnknown("leadership was lost meanwhile")

        monkeypatch.setattr(a.store, "commit", commit)
        operation = Rekey(a.seal, "barrier")
        nonce = (await operation.init(secret_shares=1, secret_threshold=1))["nonce"]
        (new,) = (await operation.update(key, nonce))["keys"]
        assert not a.cluster.engine.is_leader
        await b.cluster.engine.read_index()
        await b.seal.seal()
        assert not (await b.seal.unseal(new))["sealed"]

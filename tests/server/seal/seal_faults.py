"""Adds a seal, rotates keys and restarts, while the seals fail at one of their calls after another.

It uses nothing that release 0.8.0 lacks, and prints its findings if it is run as a script.
"""

import asyncio
import contextlib
import itertools
import logging
from types import SimpleNamespace

from caveau.common.errors import CaveauError, StoreError
from caveau.server.seal.root_key import RECOVERY_KEY, STORED_ROOT
from caveau.server.sys.seal import SealRoutes
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.static import StaticSeal
from caveau.tests.server.seal.conftest import Node

FAULTS = ("one call", "three calls", "all later calls", "all later unwraps")


def static_seal(*key_names: str) -> StaticSeal:
    return StaticSeal(key_names[0], {name: name.encode().ljust(32) for name in key_names})


async def is_fully_wrapped(node: Node) -> bool:
    response = await SealRoutes.seal_backend_status(SimpleNamespace(seal_core=node.core), None, None)
    return response.data["fully_wrapped"]


async def _copy(store: InmemStore) -> InmemStore:
    copy, folders = InmemStore(), [""]
    for folder in folders:  # which grows
        names = [folder + name for name in await store.list(folder)]
        folders += [name for name in names if name.endswith("/")]
        await copy.commit({key: await store.get(key) for key in names if not key.endswith("/")})
    return copy


class Kms:
    """A seal without key versions, which reports each call to its run."""

    type = "static"

    def __init__(self, run: Run, name: str) -> None:
        self._run, self._name = run, name

    async def wrap(self, plaintext: bytes) -> bytes:
        return await (await self._run.call(self._name, "wrap")).wrap(plaintext)

    async def unwrap(self, wrapped: bytes) -> bytes:
        return await (await self._run.call(self._name, "unwrap")).unwrap(wrapped)


class VersionedKms(Kms):
    async def is_current(self, wrapped: bytes) -> bool:
        return await (await self._run.call(self._name, "is_current")).is_current(wrapped)


class Run:
    """The seal ``victim`` has ``fault`` from its call ``first`` on."""

    def __init__(self, victim: str, fault: str, first: int) -> None:
        self._victim, self._fault, self._first = victim, fault, first
        self._store, self._keys = InmemStore(), {"old": ["old1"], "new": ["new1"]}
        self._node: Node | None = None
        self._recovery_keys: list[str] = []
        self._verified, self._is_healed, self._has_worked = set(), False, False
        self.calls, self.violations = 0, set()

    async def call(self, name: str, method: str) -> StaticSeal:
        """A call can take any time, so the status is checked during each."""
        await self._check()
        if name == self._victim and not self._is_healed:
            age, self.calls = self.calls - self._first, self.calls + 1
            duration = {"one call": 1, "three calls": 3}.get(self._fault, float("inf"))
            if 0 <= age < duration and (self._fault != "all later unwraps" or method == "unwrap"):
                raise StoreError("the KMS is unavailable")
            self._has_worked |= method == "unwrap"
        return static_seal(*self._keys[name])

    async def run(self) -> Run:
        self._recovery_keys = await Node(self._store, SealGroup({"old": static_seal("old1")})).init(1, 1)
        for step in (self._restart, self._rotate_root_key, self._rekey, self._rotate_seal_key, self._restart):
            with contextlib.suppress(CaveauError):
                await step()
            await self._check()
            await self._maintain()
        self._is_healed = True
        await self._restart()
        await self._maintain()
        if not await is_fully_wrapped(self._node) or self._node.core.problems.current():
            self.violations.add("the keys are not wrapped again once the seals work")
        return self

    async def _restart(self) -> None:
        self._node = Node(self._store, SealGroup({"old": VersionedKms(self, "old"), "new": Kms(self, "new")}))
        await self._node.core.auto_unseal()

    async def _rotate_root_key(self) -> None:
        if not self._node.core.sealed:
            await self._node.core.root_key.replace()

    async def _rotate_seal_key(self) -> None:
        self._keys["old"].insert(0, "old2")
        self._node.clock.advance(601)

    async def _rekey(self) -> None:
        rekey = self._node.rekey_recovery
        nonce = (await rekey.init(secret_shares=1, secret_threshold=1))["nonce"]
        self._recovery_keys = (await rekey.update(self._recovery_keys[0], nonce))["keys"]

    async def _maintain(self) -> None:
        for _ in range(2):
            with contextlib.suppress(CaveauError):
                await self._node.core.maintain()
            await self._check()
            self._node.clock.advance(60)

    async def _check(self) -> None:
        """If the status says so, an operator may remove all seals but one."""
        if not await is_fully_wrapped(self._node):
            return
        if not self._has_worked and not self._is_healed:
            self.violations.add("fully_wrapped is true before a seal has unwrapped anything")
        stored = await self._store.get(STORED_ROOT), await self._store.get(RECOVERY_KEY)
        if stored in self._verified:
            return
        self._verified.add(stored)
        for name, keys in self._keys.items():
            alone, missing = Node(await _copy(self._store), SealGroup({name: static_seal(*keys)})), "root key"
            try:
                assert await alone.core.auto_unseal()
                missing = "recovery key"
                await alone.core.authorize(bytes.fromhex(self._recovery_keys[0]), "")
            except CaveauError:
                self.violations.add(f"fully_wrapped is true, but a seal cannot unwrap the {missing}")


async def search(victim: str, fault: str) -> tuple[int, dict[str, int]]:
    """Start the fault at each call. Return the number of runs, and the first call that shows each violation."""
    violations = {}
    for first in itertools.count():
        run = await Run(victim, fault, first).run()
        violations = dict.fromkeys(run.violations, first) | violations
        if run.calls <= first:
            return first + 1, violations
    raise AssertionError


if __name__ == "__main__":
    logging.disable()
    for case in itertools.product(("old", "new"), FAULTS):
        print(*case, *asyncio.run(search(*case)))

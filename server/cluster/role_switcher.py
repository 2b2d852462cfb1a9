"""Switches an unsealed node between active and standby after its engine has reported a change of leadership.

The node discards its in-memory state, and reloads the stored data for its new role.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from time import perf_counter
from typing import TYPE_CHECKING

from ...common.errors import StoredByNewer, StoreUnreachable, Unavailable
from ...framework.concurrency import tasks
from ...storage.encryption.barrier import WrongRootKey
from ...storage.raft.interface import MembershipRefused

if TYPE_CHECKING:
    from ...framework.metrics import Timing
    from ..namespaces.namespaces import Namespaces
    from ..seal.unseal import SealCore
    from .engine import ClusterEngine
    from .role import LocalServer
    from .standby_reloader import StandbyReloader

_log = logging.getLogger("caveau.server.cluster.leadership")
_RETRY_INTERVAL_SECONDS = 1.0
_SWITCH_TIMEOUT_SECONDS = 5.0  # how long a request waits for a role change


class RoleSwitcher:
    """Keeps the state that the server has loaded in line with the role that the engine reports."""

    def __init__(
        self,
        server: LocalServer,
        engine: ClusterEngine,
        reloader: StandbyReloader,
        seal: SealCore,
        setup_failures: Timing,
        must_step_down: Callable[[], bool],
    ) -> None:
        """``setup_failures`` records the duration of each failed attempt to become active. While ``must_step_down``
        returns true, a leader loads the stored data as a standby.
        """
        self._server, self._engine, self._reloader = server, engine, reloader
        self._seal, self._setup_failures, self._must_step_down = seal, setup_failures, must_step_down
        self.epoch = 0  # incremented whenever the engine reports that this node is a follower or has failed
        self._loaded_epoch = 0  # the value of ``epoch`` when the stored data was last loaded
        self._task: asyncio.Task[None] | None = None
        self._role_reported = asyncio.Event()  # cuts short the pause after a failed role change

    @property
    def is_standby(self) -> bool:
        """Whether this node is unsealed but is not serving as the active node."""
        namespaces = self._server.namespaces
        return namespaces is not None and not (namespaces.active and self._engine.is_leader)

    def on_loading(self) -> None:
        """Record the epoch in which the server starts to load the stored data."""
        self._loaded_epoch = self.epoch

    def on_leadership_lost(self) -> None:
        """Mark any state that this node has loaded as the leader as stale, and make its stores reject commits."""
        self.epoch += 1
        self._reloader.on_leadership_lost()

    async def serve(self) -> None:
        """Load the stored data for the current role. Call this with the seal's lock held.

        If loading fails and the role changed meanwhile, it is retried. If it succeeds despite a role change,
        ``_switch_role`` reloads the data as soon as it gets the lock.
        """
        while True:
            role_state = self._engine.is_leader, self.epoch
            is_deferred = self._must_step_down()
            if is_deferred and self._task is None:
                self.schedule()  # in case the successor fails
            try:
                await self._server.serve(active=self._engine.is_leader and not is_deferred)
                return
            except Exception as error:
                if role_state == (self._engine.is_leader, self.epoch):
                    raise
                _log.info("loading the stored state failed because the active node changed: %s", error)

    def schedule(self) -> None:
        """Start ``_switch_role`` in the background, unless it is running. It needs the seal's lock, so it waits
        while the node is being unsealed or restored from a snapshot.
        """
        self._role_reported.set()
        if self._task is None:
            self._task = asyncio.create_task(self._switch_role(), name="change cluster role")

    async def _switch_role(self) -> None:
        """Reload the server's state until it matches its role, retrying after errors."""
        job = self._seal.problems.job("cluster", "role")
        try:
            while True:
                async with self._seal.lock:
                    while (namespaces := self._server.namespaces) is not None and not self._matches_role(namespaces):
                        began = perf_counter()
                        self._role_reported.clear()
                        if self._must_step_down() and not namespaces.active:
                            break
                        try:
                            await self.serve()
                        except WrongRootKey:
                            await self._seal.seal_for_stale_root_key()
                            return
                        except StoredByNewer as error:
                            job.fail(f"this node cannot {self._role_verb}", error, severe=True)
                            with suppress(MembershipRefused):
                                await self._engine.transfer_leadership()  # perhaps to a newer node
                            break
                        except StoreUnreachable as error:
                            _log.info("this node cannot change its role yet: %s", error)
                            break
                        except Exception as error:
                            job.fail(f"this node failed to {self._role_verb}; will retry", error, severe=True)
                            if self._engine.is_leader:
                                self._setup_failures.observe(perf_counter() - began)
                            break
                        self._seal.cancel_operations()
                        if not self._must_step_down():
                            _log.info("this node is %s", "following the active node" if self.is_standby else "active")
                    else:
                        return
                await tasks.wait_at_most(_RETRY_INTERVAL_SECONDS, self._role_reported)
        finally:
            self._task = None
            job.clear()

    @property
    def _role_verb(self) -> str:
        return "lead" if self._engine.is_leader else "follow"

    def _matches_role(self, namespaces: Namespaces) -> bool:
        """Return whether the loaded state matches the current role. An active node's state is stale if it lost
        leadership after loading it.
        """
        return namespaces.active == self._engine.is_leader and (
            not namespaces.active or self._loaded_epoch == self.epoch
        )

    async def wait_until_ready(self) -> None:
        """Wait for a pending role change and for pending reloads. Raises Unavailable on timeout."""
        if (task := self._task) is not None:
            await asyncio.wait({task}, timeout=_SWITCH_TIMEOUT_SECONDS)
            if not task.done():
                raise Unavailable("this node is switching between active and standby; try again")
        await self._reloader.wait_for_reload()

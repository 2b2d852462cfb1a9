"""The real server in this process, built from a configuration file. It must also work with releases since 0.7.0."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock, patch

from caveau.framework.concurrency.tasks import cancel_and_wait
from caveau.installer import snapshot as setup
from caveau.installer.site import Site
from caveau.server.clock.server_clock import ServerClock
from caveau.server.config import check, load
from caveau.server.process.process import _Process
from caveau.server.seal.rotation import maintain
from caveau.storage.snapshots import unpack, verification
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import eventually

_CONFIG = """
storage "{storage}" {{ path = "{data}" }}
{seal}
listener "tcp" {{
  address     = "127.0.0.1:{port}"
  tls_disable = true
}}
api_addr               = "http://127.0.0.1:{port}"
storage_scrub_interval = "0"
"""


def verifying_in_this_process():
    """Return a patch that runs the steps of the snapshot verifier in a thread. Its process takes most of a life."""

    def verify(process, task, precheck):
        archive = unpack(Path(task["file"]), Path(task["folder"]))
        precheck(archive)
        verification._verify_state(str(archive.state), task)
        return archive

    return patch.multiple(verification, _start_subprocess=MagicMock(), _drive_subprocess=verify)


class Node(Server):
    """The periodic jobs wait for real time, so ``run_jobs`` replaces their timers."""

    def __init__(self, directory, storage, clock):
        super().__init__()
        self.site = Site(directory / "config", directory / "card", False, (), free_port())
        self.storage, self.clock, self._process = storage, clock, None
        self._config_file = directory / "server.hcl"
        self._rounds = {}  # the last task of each of the scheduler's loops
        self.is_blocked = lambda task: False

    def configure(self, seal):
        text = _CONFIG.format(storage=self.storage, data=self.site.data, seal=seal, port=self.site.port)
        self._config_file.write_text(text)
        return check(load([str(self._config_file)]))

    async def boot(self, seal):
        self.site.data.mkdir(parents=True, exist_ok=True)
        self.site = self.site._replace(port=free_port())
        process = _Process(self.configure(seal), None, None)
        process.clock = ServerClock(self.clock)
        process.prepare({})
        await process.physical.open()
        self._process, self.core = process, process.new_core()
        self.core.schedules._run = self._own_rounds
        await process.attach_storage(self.core)
        await self.core.start()

    async def serve(self, share):
        if self.core.seal.sealed and self.core.seal.uses_shamir:
            await self.core.seal.unseal(share)
        await eventually(lambda: self.core.namespaces is not None and self.core.namespaces.active, 60)

    async def run_jobs(self):
        if hold := getattr(self.core, "restore_hold", None):  # No node serves HTTP, so the first probe finds nothing.
            await eventually(lambda: not hold.is_holding, 60)
        with self.core.problems.job("maintenance", "encryption keys").attempt("the maintenance has failed"):
            await maintain(self.core.seal)
        if hasattr(schedules := self.core.schedules, "runners"):
            await asyncio.gather(
                *(self._run_round(each, each.take_due_snapshot) for each in schedules.runners.values())
            )
        elif not await self._run_round(schedules, schedules.take_due_snapshots):  # up to 0.8.0, one task did everything
            return
        writer = getattr(self.core.schedules, "writer", None)
        if hasattr(writer, "maintain_own"):
            await writer.maintain_own()
        elif writer:  # release 0.8.0
            await writer.own.maintain(writer.write)
        else:  # release 0.7.0
            await self.core.schedules.own.maintain(self.core.schedules._save_to_target)

    async def _run_round(self, loop, work):
        """Run the next round of a loop, and return whether it has finished. A hung destination can block it."""
        if loop in self._rounds and not await self._has_finished(self._rounds[loop]):
            return False
        loop.task = self._rounds[loop] = asyncio.create_task(work())
        return await self._has_finished(loop.task)

    async def _has_finished(self, task):
        while not (task.done() or self.is_blocked(task)):
            await asyncio.wait([task], timeout=0.01)
        if task.done() and not task.cancelled():
            task.result()
        return task.done()

    async def _own_rounds(self):
        """Stand in for the scheduler's task, whose cancellation ends its rounds."""
        try:
            await asyncio.Event().wait()
        finally:
            rounds, self._rounds = self._rounds, {}
            await cancel_and_wait(*rounds.values())

    async def shut_down(self):
        if process := self._process:
            self._process = None
            await self.core.stop()
            await process.physical.close()
            await process.close_seals()
            if process.ha is not None:
                await process.ha.close()
            for listener in process.frontend.listeners:
                listener.close()

    def restore_with_setup(self, file, key):
        """Build the data directory as ``caveau setup -restore`` does on a new card."""
        setup.inspect(self.site, file, key, allow_incomplete=False)
        with (
            patch.object(setup, "time", SimpleNamespace(time=self.clock.time)),
            setup.build_data(self.site, setup.find_storage(self.site), file, key) as data,
        ):
            data.install(self.site)

    async def problems(self):
        return (await self.call("read", "sys/problems")).data["problems"]

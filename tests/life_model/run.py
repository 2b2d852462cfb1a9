"""Runs one life. A sequence is its setup, followed by steps such as ``{"do": "wait", "days": 2}``."""

import asyncio
import json
import subprocess
import tempfile
import traceback
from contextlib import AsyncExitStack, ExitStack, closing, contextmanager
from pathlib import Path
from unittest.mock import patch

import requests
from caveau.common.errors import CaveauError
from caveau.server.snapshots.target import LocalDirectory
from caveau.tests.server.snapshots.bucket import serving_bucket
from caveau.tests.support import released
from caveau.tests.support.peers import caveau_server, free_port

from . import rules
from .node import verifying_in_this_process
from .steps import DISTURBING, STEPS, ServerLostError
from .world import World

# The model and its bucket come from 0.10.0, whose module paths also fit earlier releases. The rest is the release's.
_IMPORT_MODEL = """
import runpy, sys
from importlib.util import module_from_spec, spec_from_file_location

for name, file in ("life_model", "/__init__.py"), ("server.maintenance.snapshots.bucket", ".py"):
    spec = spec_from_file_location("caveau.tests." + name, {tests!r} + "/" + name.replace(".", "/") + file)
    sys.modules[spec.name] = module_from_spec(spec)
    spec.loader.exec_module(sys.modules[spec.name])
runpy.run_module("caveau.tests.life_model", run_name="__main__")
"""


@contextmanager
def transit_server():
    with caveau_server() as server:
        url, headers = f"{server.address}/v1/sys/mounts/transit", {"X-Vault-Token": server.token}
        requests.post(url, json={"type": "transit"}, headers=headers, timeout=120).raise_for_status()
        yield server.address


def run_in_release(release, *arguments):
    """Run the model's command line with the code of a release up to 0.10.0, and return its exit status."""
    script = _IMPORT_MODEL.format(tests=str(released.installed(released.V0_10) / "caveau/tests"))
    return subprocess.call([*released.python(released.installed(release)), "-P", "-c", script, *arguments])


class Run:
    """``setup["before_upgrade"]`` has the steps that release 0.7.0 performs first, in the same directory."""

    def __init__(self, setup, transit_address, directory=None, bucket_port=0):
        self.sequence, self.violations, self._is_over = [setup], {}, False
        with ExitStack() as stack:
            directory = directory or stack.enter_context(tempfile.TemporaryDirectory(prefix="life-", suffix="x"))
            bucket_port = bucket_port or free_port()
            if steps := setup.get("before_upgrade"):
                arguments = json.dumps([steps, setup | {"before_upgrade": []}, transit_address, directory, bucket_port])
                assert run_in_release(released.V0_7, f"--before-upgrade={arguments}") == 0
            self._run, services = stack.enter_context(asyncio.Runner()).run, AsyncExitStack()
            stack.callback(lambda: self._run(services.aclose()))
            bucket = self._run(services.enter_async_context(serving_bucket(bucket_port)))
            self.world = world = World(Path(directory).resolve(), setup, bucket, transit_address)
            services.push_async_callback(world.node.shut_down)
            # Without root, a test cannot mount a disk.
            target = "caveau.server.snapshots.target.is_mount_point"
            stack.enter_context(patch(target, world.is_mount_point))
            stack.enter_context(patch.object(LocalDirectory, "put", world.hanging(LocalDirectory.put)))
            stack.enter_context(verifying_in_this_process())
            if steps:
                world.load()
            self._run(world.restart() if steps else world.initialize())
            self._run(rules.pass_time(world, 1))
            self.close = stack.pop_all().close

    def perform(self, step):
        if self._is_over:
            return
        self.sequence.append(step)
        try:
            self._run(self._perform(**step))
        except (ServerLostError, CaveauError) as error:
            summary = str(error) if isinstance(error, ServerLostError) else f"the step {step['do']} has failed"
            self.world.require(False, summary, traceback.format_exc(-3))
            self._is_over = True
        for summary, detail in self.world.violations.items():
            self.violations.setdefault(summary, f"{summary}: {detail}\n{json.dumps(self.sequence)}")

    async def _perform(self, do, **arguments):
        self.world.clock.advance(5)
        await STEPS[do][0](self.world, **arguments)
        await rules.pass_time(self.world, rules.SOON_SECONDS)
        await rules.check_alarms(self.world)
        await rules.check_destinations(self.world)
        if DISTURBING.isdisjoint(step["do"] for step in self.sequence[1:]):
            await rules.check_undisturbed(self.world)

    def finish(self):
        """End the life with a restore by the documented route."""
        life = json.dumps(self.sequence)  # without the following steps, which a replay adds again
        self.perform({"do": "respond"})
        if self.world.data.schedules.keys() <= {"stick"}:  # which may be unplugged
            self.perform({"do": "schedule", "name": "nas"})
        self.perform({"do": "dismiss_problems"})
        if not self._is_over and self._run(rules.is_every_schedule_failing(self.world)):
            # The cause, such as paused pruning with little space, may have ended only with the dismissal.
            self.perform({"do": "wait", "seconds": rules.RETRY_SECONDS})
        recoveries = self.world.recoveries
        self.perform({"do": "lose_data", "position": len(self.sequence)})
        if not self._is_over and self.world.recoveries == recoveries:
            self.violations["no backup"] = f"no backup is left to restore\n{life}"


def replay(sequence, transit_address):
    """Return a description of each violation, by its summary."""
    with closing(Run(sequence[0], transit_address)) as run:
        for step in sequence[1:]:
            run.perform(step)
        run.finish()
    return run.violations


def live_before_upgrade(steps, *arguments):
    with closing(Run(*arguments)) as run:
        for step in steps:
            run.perform(step)
        run.world.save()

"""What happens in a server's life. A step that does not apply does nothing."""

import asyncio
import secrets
import shutil
from copy import deepcopy

from caveau.cli.errors import CommandError
from caveau.common.errors import InvalidRequest
from caveau.tests.server.snapshots.snapshotting import in_chunks

from . import rules
from .node import Node
from .world import DESTINATIONS, SCHEDULES

STEPS = {}
"""Each step's function, and the values from which a search chooses its arguments."""
DISTURBING = {"restore", "lose_data", "start_empty", "start_on_old_copy", "delete_schedule"}
_ONE_SHARE = {"secret_shares": 1, "secret_threshold": 1}
_FLAG = (False, True)
_YEARS_SECONDS = 3 * 365 * rules.DAY_SECONDS


class ServerLostError(Exception):
    """The run cannot continue."""


def step(**choices):
    def register(function):
        STEPS[function.__name__] = function, choices
        return function

    return register


@step()
async def write(world):
    """Add a secret, a token and a machine."""
    name, value = f"host-{int(world.clock.time())}", secrets.token_hex(8)
    await world.write(f"kv/{name}", value=value)
    await world.write(f"auth/approle/role/{name}")
    world.data.secrets[name] = value
    world.data.machines.append(name)
    world.data.tokens[await world.node.token(["root"])] = True


@step()
async def revoke(world):
    for token in [token for token, is_valid in world.data.tokens.items() if is_valid][:1]:
        await world.write("auth/token/revoke", token=token)
        world.data.tokens[token] = False


@step()
async def remove_machine(world):
    if world.data.machines:
        world.data.removed_machines.append(name := world.data.machines.pop(0))
        await world.write(f"identity/machine/{name}/remove")


@step(days=(1, 1, 2, 3))
async def wait(world, days=0, seconds=0):
    for _ in range(days):
        await rules.pass_time(world, rules.DAY_SECONDS)
    if seconds:
        await rules.pass_time(world, seconds)


@step(name=DESTINATIONS, retain=(0, 1, 1, 2, 2, 3), keep_latest=_FLAG, names_mount_point=_FLAG)
async def schedule(world, name, retain=2, keep_latest=False, names_mount_point=False):
    settings, is_new = {"retain": retain, "keep_latest": keep_latest}, name not in world.data.schedules
    if name == "stick":
        world.plug(True)
        if names_mount_point:
            settings["local_mount_point"] = str(world.directory / "stick")
    await world.save_schedule(name, settings)
    await rules.pass_time(world, 1)
    if is_new:
        await rules.check_foreign_are_reported(world, name)


@step(retain=(0, 3, 5), days=(1, 2, 3))
async def raise_retain(world, retain=5, days=2):
    for name in sorted(world.data.schedules):
        await schedule(world, name, retain, world.data.schedules[name].get("keep_latest", False))
    await wait(world, days)


@step(name=DESTINATIONS)
async def delete_schedule(world, name):
    await world.node.call("delete", f"{SCHEDULES}/config/{name}")
    world.data.schedules.pop(name, None)


@step()
async def unplug_or_plug(world):
    world.plug(not world.is_plugged)


@step(name=("nas", "stick"), days=(0, 1, 3, 3))
async def hang(world, name="nas", days=0):
    """A destination stops responding, as a share does while its NAS is off."""
    world.hung.add(name)
    await wait(world, days)


@step()
async def respond(world):
    world.hung.clear()
    await rules.pass_time(world, 1)


async def _use_second_disk(world, name, is_patient):
    """Wait for the next snapshot on a destination's other disk, or ask for one. Then change a secret."""
    if name in world.data.schedules and not is_patient:
        await world.write(f"{SCHEDULES}/config/{name}")
    await rules.pass_time(world, rules.DAY_SECONDS if is_patient else 1)
    await write(world)
    await rules.pass_time(world, rules.SOON_SECONDS)


@step(is_patient=_FLAG, times=(1, 2))
async def swap_sticks(world, is_patient=False, times=1):
    """The owner alternates two disks, and keeps one of them elsewhere."""
    await respond(world)
    world.plug(True)
    for _ in range(times):
        world.swap_disk("stick")
        await _use_second_disk(world, "stick", is_patient)


@step(is_patient=_FLAG, times=(1, 2))
async def change_leader(world, is_patient=False, times=1):
    """Another node becomes active. It loads the same data, but has its own disk at the schedule's path."""
    await respond(world)
    for _ in range(times):
        await world.node.shut_down()
        world.swap_disk("nas")
        await world.restart()
        await _use_second_disk(world, "nas", is_patient)


@step()
async def archive(world):
    """The owner copies snapshots to a disk that has no schedule yet."""
    if "stick" in world.data.schedules:
        return
    for file in world.files("nas", "s3"):
        if (copy := f"stick/{file.partition('/')[2]}") not in world.snapshots:
            world.add_file(copy, world.fetch(file).read_bytes())
            world.snapshots[copy] = world.snapshots[file]
            world.archived.add(copy)


@step()
async def restart(world):
    await world.restart()


@step(times=(1, 2, 3))
async def run_part_time(world, times=2):
    """The server is off for three days, and then runs for two hours. The time is in doubt for the first of them."""
    for _ in range(times):
        await world.node.shut_down()
        world.clock.advance(3 * rules.DAY_SECONDS)
        await world.restart()
        for seconds in (1, 3600, 3600):
            await rules.pass_time(world, seconds)


@step(times=(1, 2, 3))
async def boot_with_wrong_clock(world, times=2):
    """A machine without a real-time clock starts years ago, and learns the time a minute later."""
    await respond(world)
    await rules.pass_time(world, rules.SOON_SECONDS)
    unaffected = rules.with_current_snapshot(world, await world.node.problems())
    newest = {name: max(world.files(name), default="") for name in unaffected}
    for _ in range(times):
        await world.node.shut_down()
        world.step_clock(-_YEARS_SECONDS)
        await world.restart()
        await rules.pass_time(world, 60)
        unaffected = {*unaffected} - await rules.failing_schedules(world)  # a retry is always a regular snapshot
        world.step_clock(_YEARS_SECONDS)
        await rules.pass_time(world, 60)
    await rules.pass_time(world, 3600)  # until the time is trusted
    for name in unaffected:
        # One with a wrong date is the first to be pruned. One with the right date would displace an earlier day's.
        added = [file for file in world.files(name) if file > newest[name] and rules.is_regular(file)]
        world.require(not added, "a boot with a wrong clock has added a daily snapshot", added)


@step()
async def dismiss_problems(world):
    for problem in await world.node.problems():
        if problem["kind"] in ("storage_lost_writes", "storage_outdated"):
            _give_up_newer_secrets(world)
            await world.node.call("delete", "sys/storage/lost-writes")
        elif problem["kind"] == "snapshots_kept":
            await world.node.call("delete", problem["subject"])
        elif problem["kind"] == "clock":
            await world.write("sys/clock/confirm")
        elif problem["kind"] == "restore":
            await world.node.call("delete", "sys/storage/restore-report")
    left = {problem["kind"] for problem in await world.node.problems()} & {"snapshots_kept", "restore"}
    world.require(not left, "a dismissed problem stays", left)


def _give_up_newer_secrets(world):
    own = (data for data in world.snapshots.values() if data.cluster == world.data.cluster)
    world.given_up += {secret for data in own for secret in data.secrets} - world.data.secrets.keys()


# Keys


@step()
async def rekey(world):
    path = "sys/rekey" if world.setup["seal"] == "shamir" else "sys/rekey-recovery-key"
    nonce = (await world.write(f"{path}/init", **_ONE_SHARE))["nonce"]
    world.data.share = (await world.write(f"{path}/update", nonce=nonce, key=world.data.share))["keys"][0]


@step()
async def rotate_encryption_key(world):
    await world.write("sys/rotate")


@step()
async def rotate_root_key(world):
    await world.write("sys/rotate/root")
    world.data.root_key = secrets.token_hex(4)


@step(retires_old=_FLAG)
async def rotate_seal_key(world, retires_old=False):
    """Follow docs/seal.md."""
    if world.setup["seal"] == "static":
        previous, world.data.seal_key = world.data.seal_key, secrets.token_hex(32)
        world.key_id += 1
        await world.restart(previous_key=previous)
        await rules.pass_time(world, rules.SOON_SECONDS)
        await world.restart()
    elif world.setup["seal"] == "transit":
        world.data.seal_key = world.change_transit_key("/rotate")
        if retires_old:
            world.min_version = int(world.data.seal_key)
            world.change_transit_key("/config", min_decryption_version=world.min_version)
            await world.node.core.storage_monitor.verify()
            if world.node.core.storage_health.damaged:
                raise ServerLostError("a retired version of the transit key looks like damage")


@step()
async def lock_down(world):
    started = await world.write("sys/lockdown", keys=[world.data.share], **_ONE_SHARE)
    await world.write(started["verification_path"], key=started["keys"][0], nonce=started["verification_nonce"])
    data = world.data
    data.share, data.root_token, data.root_key = started["keys"][0], started["root_token"], secrets.token_hex(4)
    data.tokens = dict.fromkeys(data.tokens, False)
    data.lockdowns.append(world.clock.time())
    await world.serve(data)


# Losses and restores


async def _upload(world, file, path, token=None, node=None):
    content, headers = in_chunks(world.fetch(file).read_bytes(), 1 << 20), {"X-Caveau-Advice": "true"}
    node = node or world.node
    return await node.call("update", f"sys/storage/raft/{path}", token=token, content=content, headers=headers)


@step(position=(0, 0, 1, 2, -1, -2))
async def restore(world, position=0):
    """Restore a snapshot on the running server. The owner has kept its keys, and adds -force if told to."""
    if not (files := [file for file in world.files() if world.seal_opens(world.snapshots[file])]):
        return
    file = files[position % len(files)]
    if world.setup.get("before_upgrade"):  # a snapshot of 0.7.0 does not record the mount point
        world.plug(True)
    before, restored = world.data, world.snapshots[file]
    try:
        response = await _upload(world, file, "snapshot")
        world.require(not rules.undoes_lockdown(before, restored), "a restore has undone a lockdown without -force")
    except InvalidRequest as error:
        has_reason = any(getattr(before, name) != getattr(restored, name) for name in ("cluster", "lockdowns", "share"))
        world.require(has_reason or world.setup["seal"] == "shamir", "an ordinary restore needs -force", error)
        response = await _upload(world, file, "snapshot-force")
    if before.cluster != restored.cluster:
        world.recorded = []
    restored = deepcopy(restored)
    for name in rules.schedules_to_keep(before, restored):
        world.require(f"schedule {name}" in str(response.warnings), "a restore has kept a schedule in silence", name)
        restored.schedules[name] = before.schedules[name]
    await world.serve(restored)
    _give_up_newer_secrets(world)
    await rules.check_restore_report(world, before, restored, response.warnings)
    await rules.check_contents(world)


@step(position=(0, 1, 2))
async def lose_data(world, position=0):
    """The card dies. The owner has only the current key, and the newest snapshot of a schedule without a problem."""
    failing = {problem["subject"] for problem in await world.node.problems()} | world.hung
    if not (names := sorted(world.data.schedules.keys() - failing)):
        return
    files = rules.own_files(world, names[position % len(names)])
    # The history that an outdated copy has left behind can have other keys.
    files = [file for file in files if file not in world.left_behind]
    if not files or rules.has_alarm(await world.node.problems()):  # the owner has to act first
        return
    file, key = files[-1], world.data.seal_key
    if world.snapshots[file].share != world.data.share or not world.seal_opens(world.snapshots[file]):
        raise ServerLostError("the last backup needs a replaced key")
    world.plug(True)
    await world.lose_card()
    if (world.setup["storage"], world.setup["seal"]) == ("raft", "static"):  # a home server
        try:
            await asyncio.to_thread(world.node.restore_with_setup, world.fetch(file), key)
        except CommandError as error:
            raise ServerLostError("setup -restore rejects the last backup and the current key") from error
        world.key_id = 1  # as in the new configuration
        await world.node.boot(world.seal_block(key))
    else:
        await world.node.boot(world.seal_block(key))
        await _upload(world, file, "snapshot-force", token="")
    await world.serve(world.snapshots[file])
    _give_up_newer_secrets(world)
    await rules.check_contents(world)
    world.recoveries += 1


@step(position=(0, 0, 1, -1))
async def run_copy(world, position=0):
    """The owner tests a backup on a second machine that reaches the destinations, and cleans up afterwards."""
    await respond(world)
    files = [file for name in DESTINATIONS for file in rules.own_files(world, name)]
    if not (files := [file for file in files if world.seal_opens(world.snapshots[file])]):
        return
    file, before = files[position % len(files)], {*world.files()}
    await _run_restored_copy(world, file)
    world.require(before <= {*world.files()}, "a running copy has deleted the server's snapshots", file)
    added = {*world.files()} - before
    if before <= {*world.files()} and not rules.has_alarm(await world.node.problems()):
        world.snapshots |= dict.fromkeys(added, world.snapshots[file])
        await _check_copy_is_reported(world, added)
    for stray in added:
        world.delete_file(stray)
    await dismiss_problems(world)


async def _run_restored_copy(world, file):
    data, directory = world.snapshots[file], world.directory / "second-machine"
    directory.mkdir()
    copy = Node(directory, world.setup["storage"], world.clock)
    try:
        await copy.boot(world.seal_block(world.data.seal_key))
        await _upload(world, file, "snapshot-force", token="", node=copy)
        copy.root = data.root_token
        await copy.serve(data.share)
        await copy.call("update", "sys/clock/confirm")
        for _ in range(3):
            world.clock.advance(5)
            for name in data.schedules:
                await copy.call("update", f"{SCHEDULES}/config/{name}")
            await copy.run_jobs()
    finally:
        await copy.shut_down()
        shutil.rmtree(directory)


async def _check_copy_is_reported(world, added):
    names = {file.partition("/")[0] for file in added} & world.data.schedules.keys()
    for name in names:
        await world.write(f"{SCHEDULES}/config/{name}")
    await rules.pass_time(world, 5)
    subjects = {problem["subject"] for problem in await world.node.problems()}
    for name in names:
        is_told = {f"{SCHEDULES}/kept/{name}", name} & subjects
        world.require(is_told or not world.data.schedules[name]["retain"], "a running copy goes unnoticed", name)


@step()
async def start_empty(world):
    """The card dies, and automation sets up a new server with the same configuration."""
    schedules = world.data.schedules
    await world.lose_card()
    await world.initialize()
    world.plug(True)
    for name, settings in schedules.items():
        await world.save_schedule(name, settings)
    await rules.pass_time(world, 1)
    for name in schedules:
        await rules.check_foreign_are_reported(world, name)


@step()
async def copy_data(world):
    await world.node.shut_down()
    shutil.rmtree(world.directory / "copy", ignore_errors=True)
    shutil.copytree(world.node.site.data, world.directory / "copy")
    world.copy, world.files_at_copy = deepcopy(world.data), {*world.snapshots}
    world.recorded_at_copy = [*world.recorded]
    await world.restart()


@step()
async def start_on_old_copy(world):
    """The machine is reset to an earlier image, and nobody notices."""
    if world.copy and world.seal_opens(world.copy):
        await world.lose_card()
        shutil.copytree(world.directory / "copy", world.node.site.data)
        world.left_behind = world.snapshots.keys() - world.files_at_copy
        world.recorded = [*world.recorded_at_copy]
        await world.restart(world.copy)

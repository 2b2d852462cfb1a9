"""The rules of backups. One is part of all: a problem is listed whenever a rule does not hold, and only then."""

from copy import deepcopy
from math import inf

import orjson
from caveau.common.errors import CaveauError
from caveau.server.process.parts import make_seal
from caveau.server.snapshots.reader import open_snapshot

SOON_SECONDS = 660
"""A seal's new key is noticed within ten minutes."""
DAY_SECONDS = 86400
"""The interval of every schedule."""
RETRY_SECONDS = 3600
"""The longest pause before a failed snapshot is retried."""
_RECOVERY_SECONDS = RETRY_SECONDS + SOON_SECONDS  # until a failed snapshot has been retried


def is_regular(file):
    return not file.endswith(".latest.snap")


async def pass_time(world, seconds):
    """Let the server work, and check that a schedule deletes only what its own later snapshots have replaced."""
    before = world.files()
    world.clock.advance(seconds)
    await _note_faults(world)
    await world.run_jobs()
    after = world.files()
    for file in {*after} - {*before}:
        world.snapshots[file] = world.delayed.pop(file, None) or deepcopy(world.data)
        world.recorded.append(file)
        if is_regular(file) and not world.clock_error:
            world.stored_at[file.partition("/")[0]] = world.clock.time()
    for file in {*before} - {*after}:
        name, deleted = file.partition("/")[0], world.snapshots[file]
        if deleted.cluster != world.data.cluster:
            world.require(False, f"another cluster's snapshot was deleted from {_kind(name)}", file)
            continue
        if file not in world.recorded:
            kind = "an archived copy" if file in world.archived else "a snapshot that the server has no record of"
            world.require(False, f"{kind} was deleted", file)
        later = [other for other in world.files(name) if other > file]
        kept = {*world.given_up, *(secret for other in later for secret in world.snapshots[other].secrets)}
        world.require(deleted.secrets.keys() <= kept, "the last snapshot with a secret was deleted", file)
        if is_regular(file):
            is_replaced = sum(map(is_regular, later)) >= world.data.schedules[name]["retain"]
            world.require(is_replaced, "a daily snapshot was deleted too early", file)
    is_empty = world.is_plugged or not any((world.directory / "stick").rglob("*.snap"))
    world.require(is_empty, "a snapshot was written to an empty mount point")


async def _note_faults(world):
    faulty = world.hung | (set() if world.is_plugged else {"stick"})
    if world.setup.get("limits_space") and has_alarm(await world.node.problems()):  # nothing is pruned meanwhile
        faulty |= {"nas", "stick"}
    world.faulty_at |= dict.fromkeys(faulty, world.real_time())


def _is_recovering(world, name):
    return world.real_time() - world.faulty_at.get(name, 0) <= _RECOVERY_SECONDS


def with_current_snapshot(world, problems):
    """Return the healthy schedules that prune, and whose next snapshot is not due within two hours."""
    pruning = {name for name, settings in world.data.schedules.items() if settings["retain"]}
    recent = {name for name, time in world.stored_at.items() if world.clock.time() - time < DAY_SECONDS - 7200}
    return [] if problems else [name for name in recent & pruning if not _is_recovering(world, name)]


def schedules_to_keep(before, restored):
    """Return the running schedules whose earlier settings would delete snapshots that the current ones keep."""
    names = before.schedules.keys() & restored.schedules.keys() if before.cluster == restored.cluster else ()
    return [
        name for name in names if 0 < restored.schedules[name]["retain"] < (before.schedules[name]["retain"] or inf)
    ]


def _kind(name):
    return "a bucket" if name == "s3" else "a directory"


def own_files(world, name):
    files = [file for file in world.files(name) if file not in world.archived]
    return [file for file in files if world.snapshots[file].cluster == world.data.cluster]


async def check_alarms(world):
    """Check that each real failure is reported, that no other is, and that one failure causes no other."""
    problems = await world.node.problems()
    kinds = {problem["kind"] for problem in problems}
    failing = {problem["subject"]: problem["cause"] for problem in problems if problem["kind"] == "storage_backup"}
    expected = {"storage_backup", "storage_lost_writes", "storage_outdated", "snapshots_kept", "restore", "clock"}
    world.require(kinds <= expected, "a healthy server reports a failure", problems)
    for name in world.data.schedules:
        age = world.clock.time() - world.stored_at.get(name, 0)
        if not _is_recovering(world, name):
            world.require(name not in failing, "a schedule with a healthy destination is failing", failing)
            world.require(age <= DAY_SECONDS, "a healthy destination gets no snapshots", name)
        elif age > 2 * DAY_SECONDS:
            world.require(name in failing or "clock" in kinds, "a schedule has stopped in silence", name)


async def check_destinations(world):
    """Check that every destination has a snapshot that the current key opens."""
    problems, data = await world.node.problems(), world.data
    kinds = {problem["kind"] for problem in problems}
    failing = {problem["subject"] for problem in problems if problem["kind"] == "storage_backup"}
    for name in data.schedules.keys() - failing - world.hung:
        files = own_files(world, name)
        current = [file for file in files if _keys(world.snapshots[file]) == _keys(data)]
        is_open = current and await _opens(world, current[-1])
        world.require(is_open or has_alarm(problems), "a destination has no snapshot with the current keys", name)
        if files and data.schedules[name].get("keep_latest") and "storage_lost_writes" not in kinds:
            newest = world.snapshots[files[-1]]
            world.require(newest.secrets == data.secrets, "the latest snapshot lacks a write", name)
            revived = [token for token, is_valid in data.tokens.items() if not is_valid and newest.tokens.get(token)]
            world.require(not revived, "the latest snapshot lacks a revocation", name)


async def failing_schedules(world):
    return {problem["subject"] for problem in await world.node.problems() if problem["kind"] == "storage_backup"}


async def is_every_schedule_failing(world):
    return world.data.schedules.keys() <= await failing_schedules(world)


def has_alarm(problems):
    """Return whether the server says that its data may be outdated."""
    return any(problem["kind"] in ("storage_lost_writes", "storage_outdated", "clock") for problem in problems)


def _keys(data):
    return data.share, data.seal_key, data.root_key


async def _opens(world, file):
    attempt = file, world.min_version
    if attempt not in world.opened:
        seal = make_seal(world.node.configure(world.seal_block(world.data.seal_key)))
        try:
            async with open_snapshot(world.fetch(file)) as reader:
                await reader.unseal(seal, [world.data.share])
            world.opened[attempt] = True
        except CaveauError:
            world.opened[attempt] = False
        await seal.close()
    return world.opened[attempt]


async def check_foreign_are_reported(world, name):
    """Call this after the first snapshot of a new schedule."""
    has_foreign = any(world.snapshots[file].cluster != world.data.cluster for file in world.files(name))
    if world.data.schedules[name]["retain"] and has_foreign and name not in world.hung:
        world.require(await world.node.problems(), "a new schedule does not report another cluster's snapshots", name)


async def check_undisturbed(world):
    """A server that has never lost or restored data has nothing to report, and keeps no more than it should."""
    problems = [problem for problem in await world.node.problems() if problem["kind"] != "storage_backup"]
    world.require(not problems, "a false alarm was raised", problems)
    for name, settings in world.data.schedules.items():
        if settings["retain"] and not _is_recovering(world, name):
            count = sum(map(is_regular, own_files(world, name)))
            world.require(count <= settings["retain"], "a schedule does not prune its own snapshots", name)


async def check_restore_report(world, before, restored, warnings):
    """Check that the response and the problems both say what a restore has undone."""
    undone = {f"schedule {name}": "a schedule" for name in before.schedules.keys() - restored.schedules.keys()}
    if before.cluster == restored.cluster:
        for name in before.schedules.keys() & restored.schedules.keys():
            if before.schedules[name] != restored.schedules[name]:
                undone[f"schedule {name}"] = "a schedule"
        if before.share != restored.share:
            key = "unseal key" if world.setup["seal"] == "shamir" else "recovery key"
            undone[key] = f"a new {key}"
        if undoes_lockdown(before, restored):
            undone["lockdown"] = "a lockdown"
        undone |= dict.fromkeys({*restored.machines} & {*before.removed_machines}, "the removal of a machine")
    problems = str(await world.node.problems())
    for text, change in undone.items():
        is_told = text in str(warnings) and text in problems
        world.require(is_told, f"a restore has undone {change} in silence", (text, warnings, problems))


def undoes_lockdown(before, restored):
    return before.cluster == restored.cluster and before.lockdowns[-1:] > restored.lockdowns[-1:]


async def check_contents(world):
    """Compare the server's secrets and tokens with the model's."""
    names = (await world.node.call("list", "kv")).data["keys"] if world.data.secrets else []
    stored = {name: (await world.node.call("read", f"kv/{name}")).data for name in names}
    stored = {name: orjson.loads(orjson.dumps(data))["value"] for name, data in stored.items()}
    world.require(stored == world.data.secrets, "the restored secrets differ", stored)
    tokens = {token: await world.node.alive(token) for token in world.data.tokens}
    world.require(tokens == world.data.tokens, "the restored tokens differ")

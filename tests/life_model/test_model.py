"""No life of a server breaks the rules of backups. ``.ci/release life`` searches for new ones."""

import pytest
from caveau.tests.life_model.run import replay, transit_server

pytestmark = pytest.mark.slow

DAY = {"do": "wait", "days": 1}


def schedule(name, retain=1, **settings):
    return {"do": "schedule", "name": name, "retain": retain, **settings}


LIVES = {
    "an empty server replaces a dead one": [
        {"storage": "file", "seal": "static", "may_read_s3": False},
        "write", schedule("s3"), DAY, schedule("nas"), "start_empty", "dismiss_problems", DAY, "restore", DAY,
    ],
    "outdated data": [
        {"storage": "file", "seal": "shamir"},
        schedule("s3"), "copy_data", "write", DAY, "start_on_old_copy", DAY, "restart", "dismiss_problems", DAY,
    ],
    "a home server gets new keys": [
        {"storage": "raft", "seal": "static"},
        "write", schedule("stick"), "lock_down", "unplug_or_plug", "rotate_seal_key", "unplug_or_plug",
    ],
    "a transit key is retired": [
        {"storage": "raft", "seal": "transit"},
        "write", schedule("nas"), {"do": "rotate_seal_key", "retires_old": True}, "restart", "rekey",
    ],
    "a restore undoes everything": [
        {"storage": "file", "seal": "static"},
        "write", schedule("nas", 3), schedule("nas", 3, keep_latest=True), "revoke", "remove_machine", "lock_down",
        schedule("s3"), "restore", "dismiss_problems",
    ],
    "a restore brings back old shares": [
        {"storage": "raft", "seal": "shamir"}, "write", schedule("nas"), "rotate_root_key", "rekey", "restore",
    ],
    "a restore brings back an old recovery key": [
        {"storage": "file", "seal": "transit"}, "write", schedule("nas"), "rekey", "restore",
    ],
    "a share hangs": [
        {"storage": "file", "seal": "static"},
        schedule("nas"), schedule("s3"), "hang", {"do": "wait", "days": 3}, "restart", "respond", DAY,
    ],
    "two sticks and two leaders take turns": [
        {"storage": "file", "seal": "static"},
        schedule("stick", keep_latest=True), schedule("nas", keep_latest=True), "write",
        {"do": "swap_sticks", "times": 2}, {"do": "change_leader", "times": 2},
    ],
    "a backup is archived, and tested on a running copy": [
        {"storage": "file", "seal": "static"},
        schedule("nas", 2), "write", DAY, "archive", schedule("stick"), "run_copy",
    ],
    "a restore on a disk with little space": [
        {"storage": "file", "seal": "static", "limits_space": True}, schedule("nas", 2), DAY, "restore", "restore", DAY,
    ],
    "a disk is unplugged during a snapshot": [
        {"storage": "file", "seal": "shamir"},
        {"do": "schedule", "name": "stick", "keep_latest": True}, {"do": "hang", "name": "stick", "days": 3},
        "write", "unplug_or_plug", "respond",
    ],
    "a server is mostly off": [
        {"storage": "file", "seal": "static"}, schedule("nas"), schedule("s3", 2), "run_part_time",
    ],
    "a machine boots with a wrong clock": [
        {"storage": "raft", "seal": "static"}, schedule("nas", 3), DAY, DAY, "write", "boot_with_wrong_clock", DAY,
    ],
    "a snapshot fails while the clock is wrong": [
        {"storage": "file", "seal": "static", "limits_space": True},
        schedule("nas", 2), DAY, "restore", "boot_with_wrong_clock",
    ],
    "outdated data fills a disk with little space": [
        {"storage": "file", "seal": "static", "limits_space": True},
        schedule("nas"), "copy_data", DAY, "start_on_old_copy", {"do": "wait", "days": 4},
    ],
    "a snapshot from before a higher retain is restored": [
        {"storage": "file", "seal": "static"}, schedule("nas"), "raise_retain", "restore", DAY,
    ],
    "an upgrade": [
        {"storage": "raft", "seal": "shamir", "may_read_s3": False,
         "before_upgrade": [{"do": "write"}, schedule("s3"), schedule("nas"), {"do": "rekey"}]},
        "restart", DAY,
    ],
    "an upgrade after a new recovery key": [
        {"storage": "file", "seal": "transit", "before_upgrade": [schedule("s3", 0), {"do": "rekey"}, DAY]},
        "write",
    ],
}  # fmt: skip


@pytest.fixture(scope="module")
def _loop_never_blocks():
    """The model's owner moves disks and files on the server's event loop, which the detector would reject."""


@pytest.fixture(scope="module")
def transit_address():
    with transit_server() as address:
        yield address


@pytest.mark.parametrize("name", LIVES)
def test_a_life_keeps_the_rules(name, transit_address):
    violations = replay([{"do": step} if isinstance(step, str) else step for step in LIVES[name]], transit_address)
    assert not violations, "\n\n".join(violations.values())

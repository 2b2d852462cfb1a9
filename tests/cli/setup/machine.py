"""A machine with a systemd of its own, in namespaces. It has the files of this machine, and changes none of them."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import time
from pathlib import Path
from typing import Self

BOOT = Path(__file__).with_name("boot.sh")
TOOLS = ("unshare", "nsenter", "ip", "systemctl", "useradd")
_REMOVED_AT_BOOT = ("/etc/systemd/system", "/etc/caveau", "/var/lib/caveau")
SECONDS = 280  # a little less than the limit of a test, so that the error names the command that hangs


def missing() -> str:
    """Why there can be no such machine here; empty if there can."""
    if os.geteuid():
        return "needs root, to boot systemd in namespaces"
    return ", ".join(f"{tool} is not installed" for tool in TOOLS if not shutil.which(tool))


class Machine:
    """``folder`` keeps its disk, so that it can boot again. Use it in a ``with`` statement."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        folder.mkdir()
        mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
        unified = next(mount[1] for mount in mounts if mount[2] == "cgroup2")
        self._group = Path(unified, f"caveau-{os.getpid()}-{folder.name}")

    def __enter__(self) -> Self:
        self.boot()
        return self

    def __exit__(self, *_: object) -> None:
        self.cut_power()

    def boot(self) -> None:
        self._group.mkdir(exist_ok=True)
        command = ["unshare", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--net", "--fork", "--kill-child"]
        with (self._folder / "console").open("ab") as console:
            self._process = subprocess.Popen(
                ["sh", "-c", f'echo 0 >{self._group}/cgroup.procs; exec "$@"', "sh", *command, BOOT, self._folder],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console,
            )  # fmt: skip
        ends = time.monotonic() + SECONDS
        while "running" not in self.run("systemctl", "is-system-running", check=False):
            if self._process.poll() is not None or time.monotonic() > ends:
                raise RuntimeError((self._folder / "console").read_text())
            time.sleep(0.1)

    def get(self, other: Machine, path: str) -> None:
        """Take a file or a folder over from another machine, before the first start. Neither may change it."""
        there = self._folder / "upper" / path
        there.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "--archive", "--link", other._folder / "upper" / path, there], check=True)

    def created(self, pattern: str) -> set[str]:
        """Return the paths with such a name that exist on this machine because it has created them itself."""
        upper = self._folder / "upper"
        # The overlay records a deleted file as a character device, and copies the directories above a changed one.
        paths = {f"/{path.relative_to(upper)}" for path in upper.rglob(pattern) if not path.is_char_device()}
        return {path for path in paths if path.startswith(_REMOVED_AT_BOOT) or not os.path.lexists(path)}

    def cut_power(self) -> None:
        """Without a warning to any process."""
        self._process.kill()  # unshare, whose child gets the same signal
        self._process.wait()
        ends = time.monotonic() + SECONDS
        for group in sorted(self._group.rglob("*/"), reverse=True):
            while group.is_dir() and time.monotonic() < ends:
                with contextlib.suppress(OSError):  # its last processes are still ending
                    group.rmdir()
        with contextlib.suppress(OSError):
            self._group.rmdir()

    def run(self, *command: str | Path, check: bool = True, text: str = "", **environment: str) -> str:
        """Run a command on the machine, as root after a login. Returns what it prints."""
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().split()
        if not children:
            return ""
        enter = ["nsenter", f"--target={children[0]}", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--net"]
        clean = {"HOME": "/root", "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        done = subprocess.run(
            [*enter, "--", *command], input=text, capture_output=True, text=True, env=clean | environment,
            timeout=SECONDS, check=False,
        )  # fmt: skip
        if check and done.returncode:
            raise RuntimeError(f"{command} ends with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

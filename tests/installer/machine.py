"""A test machine that runs its own systemd in Linux namespaces, on an overlay that leaves the host's files
unchanged.
"""

import contextlib
import os
import subprocess
from pathlib import Path
from typing import Self

from caveau.tests.support.tools import require, require_namespaces
from caveau.tests.support.waiting import until

from . import wheel

BOOT = Path(__file__).with_name("boot.sh")
_REMOVED_AT_BOOT = ("/etc/systemd/system", "/etc/caveau", "/var/lib/caveau")
TIMEOUT_SECONDS = 580  # slightly below the test timeout, so that the error names the hanging command


class Machine:
    """A test machine, used as a context manager. Its disk is kept in ``directory``, so that it can boot again.

    With ``has_wheel``, Caveau is installed as ``wheel.CAVEAU``.
    """

    def __init__(self, directory: Path, *, has_wheel: bool = False) -> None:
        require_namespaces()
        require("systemctl", "useradd")
        self._directory = directory
        directory.mkdir()
        if has_wheel:
            (directory / "venv").symlink_to(wheel.environment())
        mounts = [line.split() for line in Path("/proc/self/mounts").read_text().splitlines()]
        unified = next(mount[1] for mount in mounts if mount[2] == "cgroup2")
        self._group = Path(unified, f"caveau-{os.getpid()}-{directory.name}")

    def __enter__(self) -> Self:
        self.boot()
        return self

    def __exit__(self, *_: object) -> None:
        self.cut_power()

    def boot(self) -> None:
        self._group.mkdir(exist_ok=True)
        command = ["unshare", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--net", "--fork", "--kill-child"]
        with (self._directory / "console").open("ab") as console:
            self._process = subprocess.Popen(
                ["sh", "-c", f'echo 0 >{self._group}/cgroup.procs; exec "$@"', "sh", *command, BOOT, self._directory],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console,
            )  # fmt: skip
        until(
            lambda: "running" in self.run("systemctl", "is-system-running", check=False),
            TIMEOUT_SECONDS,
            (self._directory / "console").read_text,
            unless=lambda: self._process.poll() is not None,
        )

    def link_from(self, other: Machine, path: str) -> None:
        """Hard-link a file or directory from another machine before the first boot. Neither machine may modify it."""
        destination = self._directory / "upper" / path
        destination.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "--archive", "--link", other._directory / "upper" / path, destination], check=True)

    def created(self, pattern: str) -> set[str]:
        """Return the paths that match ``pattern`` and were created on this machine, not inherited from the host."""
        upper = self._directory / "upper"
        # The overlay records a deleted file as a character device, and copies the directories above a changed one.
        paths = {f"/{path.relative_to(upper)}" for path in upper.rglob(pattern) if not path.is_char_device()}
        return {path for path in paths if path.startswith(_REMOVED_AT_BOOT) or not os.path.lexists(path)}

    def cut_power(self) -> None:
        """Simulate a power failure by killing all processes without warning."""
        self._process.kill()  # unshare, whose child gets the same signal
        self._process.wait()
        for group in sorted(self._group.rglob("*/"), reverse=True):
            # Removing a group fails while its last processes are still exiting.
            until(lambda group=group: not group.is_dir() or group.rmdir(), ignoring=OSError)
        with contextlib.suppress(OSError):
            self._group.rmdir()

    def init_pid(self) -> str:
        """Return the host's process ID for the machine's systemd, or an empty string if it is not running."""
        return Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().partition(" ")[0]

    def enter(self) -> list[str]:
        """Return the prefix that runs a command on the machine, or an empty list if it is not running."""
        pid = self.init_pid()
        namespaces = "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--net"
        return ["nsenter", f"--target={pid}", *namespaces, "--"] if pid else []

    def run(self, *command: str | Path, check: bool = True, text: str = "", **environment: str) -> str:
        """Run a command on the machine as root in a clean environment, and return its standard output."""
        if not (enter := self.enter()):
            return ""
        clean = {"HOME": "/root", "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        result = subprocess.run(
            [*enter, *command], input=text, capture_output=True, text=True, env=clean | environment,
            timeout=TIMEOUT_SECONDS, check=False,
        )  # fmt: skip
        if check and result.returncode:
            raise RuntimeError(f"{command} ends with {result.returncode}:\n{result.stdout}{result.stderr}")
        return result.stdout

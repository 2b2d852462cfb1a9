"""Runs the server as a systemd system or user service, or as a child process where there is no systemd."""

import contextlib
import ctypes
import os
import pwd
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from ..cli.errors import CommandError
from ..common.host.paths import exists, is_directory, is_file
from . import own_files
from .installation import LINK_PATH
from .site import SERVICE_USER, Site, is_port_in_use

_SYSTEM_UNIT_PATH = Path(__file__).resolve().parents[1] / "systemd" / "caveau.service"
_USER_UNIT = """[Unit]
Description=Caveau secrets server

[Service]
Type=notify
ExecStart=/bin/sh -c '"$$0" -P -m caveau version >/dev/null && exec "$$0" "$$@"; \\
  echo "Caveau cannot run. Install it again with the current Python, and then repeat caveau setup."; exit 78' {command}
SyslogIdentifier=caveau
ExecReload=/bin/kill -HUP $MAINPID
Restart=on-failure
RestartPreventExitStatus=78
RestartSec=5
TimeoutStopSec=30
MemorySwapMax=0
LimitMEMLOCK=infinity
LimitCORE=0

[Install]
WantedBy=default.target
"""
_PR_SET_PDEATHSIG = 1
_SHUTDOWN_TIMEOUT_SECONDS = 10.0
# A machine without a battery-backed clock boots with an old time, so new tokens would expire too early.
_TIME_SYNC_DROP_IN = "[Unit]\nWants=systemd-time-wait-sync.service\n"
_TIME_SYNC_TIMEOUT_DROP_IN = "[Service]\nTimeoutStartSec=2min\n"  # the network may be down


class Service(Protocol):
    """A way to run the server. All methods are idempotent, and may raise CommandError or OSError."""

    description: str

    def start(self, *, restart: bool) -> None:
        """Start the server, and enable it at boot if possible. With ``restart``, also restart a running one."""

    def stop(self) -> None:
        """Stop the server until the next ``start``."""

    def is_running(self) -> bool: ...

    def diagnostics(self) -> str:
        """Return log output that helps to explain why the server is not responding."""

    def finish(self) -> None:
        """Clean up at the end of the setup, stopping the server if it was only started temporarily."""

    def status_message(self) -> str:
        """Return a message that tells the user whether the server is running after the setup, and how it is started."""

    def remove(self) -> None:
        """Stop the server, and uninstall the service."""


class SystemdService:
    """A systemd system service or, without root, a user service."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._systemctl = site.systemctl.split()
        if site.system:
            self._unit_directory = Path("/etc/systemd/system")
            self.description = f"caveau.service, started now and at boot, as the user {SERVICE_USER}"
        else:
            self._unit_directory = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config", "systemd", "user")
            self.description = "caveau.service (user service), started now and at boot"
        self._unit = self._unit_directory / "caveau.service"
        self._time_sync_drop_in = self._unit_directory / "caveau.service.d" / "clock.conf"
        self._timeout_drop_in = self._unit_directory / "systemd-time-wait-sync.service.d" / "caveau.conf"
        self._linger_file = Path("/var/lib/systemd/linger", pwd.getpwuid(os.geteuid()).pw_name)

    def check_unit_is_free(self) -> None:
        """Raise CommandError if a unit with this name runs something else, such as an agent or another server."""
        config = _escape_unit_word(str(self._site.config_file))
        if is_file(self._unit) and config not in self._unit.read_text(errors="replace"):
            raise CommandError(f"{self._unit} belongs to another service: stop that, and rename or remove the file", 1)

    def start(self, *, restart: bool) -> None:
        """Write the systemd unit, enable it, and start the service, or restart it if ``restart`` is set. Raises
        CommandError with the recent log if it fails to start.
        """
        self._unit_directory.mkdir(parents=True, exist_ok=True)
        if self._site.system:
            own_files.write(self._site, self._unit, _SYSTEM_UNIT_PATH.read_bytes())
            if not any(Path("/sys/class/rtc").glob("*")) or _is_raspberry_pi():
                for file, text in (
                    (self._time_sync_drop_in, _TIME_SYNC_DROP_IN),
                    (self._timeout_drop_in, _TIME_SYNC_TIMEOUT_DROP_IN),
                ):
                    file.parent.mkdir(exist_ok=True)
                    own_files.write(self._site, file, text.encode())
        else:
            command = " ".join(f'"{_escape_unit_word(word)}"' for word in _server_command(self._site))
            text = _USER_UNIT.format(command=command)
            own_files.write(self._site, self._unit, text.encode())
            if not exists(self._linger_file):  # without lingering, a user service runs only during a login session
                with contextlib.suppress(CommandError):  # not every system allows this without root
                    run_tool("loginctl", "enable-linger", self._linger_file.name)
        run_tool(*self._systemctl, "daemon-reload")
        run_tool(*self._systemctl, "enable", "--quiet", "caveau")
        try:
            run_tool(*self._systemctl, "restart" if restart else "start", "caveau")
        except CommandError:
            raise CommandError(f"The service failed to start.\n{self.diagnostics()}") from None

    def stop(self) -> None:
        run_tool(*self._systemctl, "stop", "caveau")

    def is_running(self) -> bool:
        return not subprocess.run([*self._systemctl, "is-active", "--quiet", "caveau"], check=False).returncode  # noqa: S603

    def diagnostics(self) -> str:
        """Return the service's latest journal lines, and the command that shows the full log."""
        journal = ["journalctl", *([] if self._site.system else ["--user"]), "--unit=caveau"]
        command = [*journal, "--lines=30", "--output=cat", "--no-pager"]
        # ours
        result = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
        return f"{_format_log(result.stdout)}\nFor the full log, run: {' '.join(journal)}"

    def finish(self) -> None:
        pass

    def status_message(self) -> str:
        """Return a message that says whether the server starts at boot and, if it does not, how to enable that."""
        if self._site.system or exists(self._linger_file):
            return "The server is running, and starts automatically at boot."
        command = f"sudo loginctl enable-linger {self._linger_file.name}"
        return f"The server runs only while you are logged in. To start it at boot, run: {command}"

    def remove(self) -> None:
        """Stop and disable the service, delete its unit and drop-in files, and reload systemd."""
        if exists(self._unit):
            run_tool(*self._systemctl, "disable", "--quiet", "--now", "caveau")
        for file in (self._unit, self._time_sync_drop_in, self._timeout_drop_in):
            own_files.remove(self._site, file)
            if file != self._unit and is_directory(file.parent) and not any(file.parent.iterdir()):
                file.parent.rmdir()
        run_tool(*self._systemctl, "daemon-reload")


class ChildProcessService:
    """Runs the server as a child process until the setup is complete. Afterwards, the user starts it manually."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._command = _server_command(site)
        if site.system:
            self._command[:0] = ["runuser", "-u", SERVICE_USER, "--"]
        self.description = (
            "none (systemd is not running for this user). Start the server with the command shown at the end"
        )
        self.environment: dict[str, str] = {}  # additional variables for the server
        self._process: subprocess.Popen[bytes] | None = None
        self._log = tempfile.TemporaryFile()  # noqa: SIM115  # as long as the process

    def start(self, *, restart: bool, arguments: Sequence[str] = ()) -> None:
        """Start the server as a child process that exits when this process does. With ``restart``, stop the previous
        child first. ``arguments`` are appended to the server's command line.
        """
        if restart:
            self.stop()
        deadline = time.monotonic() + _SHUTDOWN_TIMEOUT_SECONDS
        while (
            is_port_in_use(self._site.port + 1) and not is_port_in_use(self._site.port) and time.monotonic() < deadline
        ):
            time.sleep(0.05)  # a killed setup's server is still exiting, and releases this port last
        libc, parent_pid = ctypes.CDLL(None), os.getpid()

        def exit_with_parent() -> None:
            """Make the child exit when the setup does, even if it is killed, so that the port and the data are
            released.
            """
            if hasattr(libc, "prctl"):  # Linux
                libc.prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
            if os.getppid() != parent_pid:
                os._exit(1)

        self._process = subprocess.Popen(  # noqa: S603  # ours
            [*self._command, *arguments], stdin=subprocess.DEVNULL, stdout=self._log, stderr=self._log, process_group=0,
            preexec_fn=exit_with_parent,  # there is only one thread
            env=os.environ | self.environment,
        )  # fmt: skip

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def diagnostics(self) -> str:
        """Return the server's captured output, formatted for an error message."""
        self._log.seek(0)
        return _format_log(self._log.read().decode(errors="replace"))

    def finish(self) -> None:
        self.stop()

    def stop(self) -> None:
        """Send SIGTERM to the server, if it was started, and wait for it to exit."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait()

    def status_message(self) -> str:
        return f"Start the server with this command, now and after every boot:\n\n  {shlex.join(self._command)}"

    def remove(self) -> None:
        pass


def select_service(site: Site) -> Service:
    """Return the way to run the server on this machine: with systemd if available, or else as a child process."""
    if site.system:
        return SystemdService(site)
    runtime = Path("/run/user", str(os.geteuid()))
    if os.geteuid() and is_directory(runtime / "systemd"):
        os.environ["XDG_RUNTIME_DIR"] = str(runtime)  # for systemctl; su and sudo unset it or keep another user's
        return SystemdService(site)
    return ChildProcessService(site)


def _format_log(log: str) -> str:
    """Format a server log for an error message, without the INFO lines that a failing server may repeat."""
    return "Server log:\n" + "\n".join(line for line in log.splitlines() if " [INFO] " not in line)


def _server_command(site: Site) -> list[str]:
    """Return the command line that starts the server."""
    executable = [str(LINK_PATH)] if site.system else [sys.executable, "-P", "-m", "caveau"]
    return [*executable, "server", f"-config={site.config_file}"]


def _escape_unit_word(word: str) -> str:
    """Escape a word for use inside double quotes in a unit file; see systemd.service(5)."""
    for special, escaped in (("\\", "\\\\"), ('"', '\\"'), ("%", "%%"), ("$", "$$")):
        word = word.replace(special, escaped)
    return word


def _is_raspberry_pi() -> bool:
    """Return whether this is a Raspberry Pi. Even models with a real-time clock ship without its battery."""
    try:
        return b"Raspberry Pi" in Path("/proc/device-tree/model").read_bytes()
    except OSError:
        return False


def run_tool(*command: str) -> str:
    """Run a system command, and return its output. Raises CommandError if it is missing or fails."""
    if not shutil.which(command[0]):
        raise CommandError(f"{command[0]} is not installed")
    result = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603  # ours
    if result.returncode:
        raise CommandError(f"{' '.join(command)}: {result.stderr.strip() or f'exit code {result.returncode}'}")
    return result.stdout

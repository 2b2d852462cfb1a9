"""``caveau sync install`` and ``uninstall``: the systemd unit that serves all of a user's projects.

It is a system unit, because a user unit starts at boot only with lingering, and cannot wait for Docker.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from pathlib import Path

from ...cli.errors import CommandError
from ...cli.invocation import Invocation
from ...cli.machines.credentials import joined_machines, load_credential, machine_directory
from ..unit import format_command, format_environment, own_command, quote
from .source import user_name

_UNIT = """\
[Unit]
Description=Files with secrets from Caveau
Wants=network-online.target
After=network-online.target docker.service
RequiresMountsFor={mounts}
StartLimitIntervalSec=0

[Service]
Type=notify
User={user}
Environment={environment}
ExecStart={command}
SyslogIdentifier=caveau-sync
# What a project's command has started, such as Podman's containers, must outlive this service.
KillMode=process
Restart=always
RestartSec=15

[Install]
WantedBy=multi-user.target
"""


def require_joined() -> str:
    """Return the name of any of this user's machines. Raises CommandError."""
    names = [name for name in joined_machines() if os.stat(machine_directory(name)).st_uid == os.geteuid()]
    if not names:
        raise CommandError(
            f'The user {user_name()} has not joined as a machine. Run "caveau machine join" first, or run this command '
            "as the user that has joined, without sudo.",
            1,
        )
    return names[0]


def install(run: Invocation) -> int:
    credential, path = load_credential(require_joined()), _unit_path()
    environment = format_environment(credential)
    if runtime := os.environ.get("XDG_RUNTIME_DIR"):  # for rootless containers and "systemctl --user"
        environment += " " + quote(f"XDG_RUNTIME_DIR={runtime}")
    command = format_command([*own_command(), "sync", "-watch"])
    unit = _UNIT.format(mounts=quote(credential.directory), user=user_name(), environment=environment, command=command)
    if run.flags.get_bool("print"):
        return run.echo(unit.rstrip())
    if not Path("/run/systemd/system").is_dir():
        raise CommandError(f"This host does not run systemd. {_cron_advice()}", 1)
    try:
        _as_root("tee", str(path), text=unit)
    except CommandError as error:
        raise CommandError(f"{error} {_cron_advice()}", 1) from None
    _as_root("systemctl", "daemon-reload")
    _as_root("systemctl", "enable", "--quiet", path.name)
    _as_root("systemctl", "restart", path.name)
    return run.echo(
        f"Success! The service {path.stem} checks for changes every minute, also in projects that you add later.\n"
        f'See "caveau sync status", and "journalctl -u {path.stem}" for its log.'
    )


def uninstall(run: Invocation) -> int:
    if not (path := _unit_path()).exists():
        raise CommandError(f"{path} does not exist. Run this command as the user that installed the service.", 1)
    _as_root("systemctl", "disable", "--quiet", "--now", path.name)
    _as_root("rm", str(path))
    _as_root("systemctl", "daemon-reload")
    return run.echo(
        f"Success! Removed the service {path.stem}. Your files stay as they are.\n"
        'If any projects are left, run "caveau sync remove" in them, or the server expects them to receive changes.'
    )


def _unit_path() -> Path:
    return Path("/etc/systemd/system", f"caveau-sync-{re.sub('[^A-Za-z0-9_.-]', '_', user_name())}.service")


def _cron_advice() -> str:
    words = ["env", f"PATH={os.environ.get('PATH', os.defpath)}", *own_command(), "sync"]
    return f'To use cron instead, add this line with "crontab -e":\n\n    */5 * * * * {shlex.join(words)}'


def _as_root(*words: str, text: str = "") -> None:
    command = ["sudo", *words] if os.geteuid() else list(words)
    try:
        subprocess.run(command, input=os.fsencode(text), stdout=subprocess.DEVNULL, check=True)  # noqa: S603
    except OSError as error:
        raise CommandError(f"Cannot run {command[0]}: {error.strerror}.", 1) from None
    except subprocess.CalledProcessError:
        raise CommandError(f'"{shlex.join(command)}" failed.', 1) from None

"""The ``caveau`` command of the service's copy, which explains what to do after its Python was removed or replaced."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

_EXIT_STATUS = 78  # RestartPreventExitStatus= in caveau.service
_REMEDY = """\
Caveau cannot run, because Python {version} is missing, as after an upgrade of the operating system.
Your data is not affected. Repeat the installation in Caveau's README, and then run: sudo {origin} setup"""
_ENV = "/usr/bin/env"
# Bash warns of an LC_ALL that is not installed, as ssh often sends it. It therefore gets the value under another name.
_BASH_WITHOUT_LOCALE = "-S -u LC_ALL CAVEAU_LC_ALL=${LC_ALL} /bin/bash -p"
_RESTORE_LOCALE = _ENV + ' -u CAVEAU_LC_ALL ${CAVEAU_LC_ALL:+"LC_ALL=$CAVEAU_LC_ALL"} '
_SHELL_SCRIPT = """\
#!{interpreter}
[ -x {python} ] && exec {restore_locale}{script} "$0" "$@"
printf '%s\\n' {remedy} >&2
exit {status}
"""
_PYTHON_SCRIPT = """\
#!{python}
import sys

if sys.version_info[:2] != {version!r}:
    print({remedy!r}, file=sys.stderr)
    sys.exit({status})

from caveau.cli.main import main

del sys.argv[0]  # the next one is the name that the user has typed, which may be "vault"
sys.exit(main())
"""


def write(staging: Path, destination: Path, *, origin: Path) -> None:
    """Write ``bin/caveau`` into a virtual environment that will be renamed to ``destination``. Raises OSError.

    ``origin`` is the executable that it is a copy of.
    """
    python, version = destination / "bin" / "python", sys.version_info[:2]
    remedy = _REMEDY.format(version=".".join(map(str, version)), origin=shlex.quote(str(origin)))
    script = Path("libexec", "caveau")  # the process is named after this file
    shell = _select_shell()
    restore_locale = _RESTORE_LOCALE if shell.startswith(_ENV) else ""
    words = {"python": python, "script": destination / script, "remedy": remedy, "status": _EXIT_STATUS}
    quoted = {name: shlex.quote(str(word)) for name, word in words.items()}
    for file, text in (
        (staging / "bin" / "caveau", _SHELL_SCRIPT.format(interpreter=shell, restore_locale=restore_locale, **quoted)),
        (staging / script, _PYTHON_SCRIPT.format(version=version, **words)),
    ):
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)


def _select_shell() -> str:
    # dash drops variables with names such as "db.url", which "caveau run" must pass on. -p skips startup files.
    if not os.access("/bin/bash", os.X_OK):
        return "/bin/sh"
    probe = subprocess.run([_ENV, _BASH_WITHOUT_LOCALE, "-c", ":"], capture_output=True, check=False)  # noqa: S603
    return "/bin/bash -p" if probe.returncode else f"{_ENV} {_BASH_WITHOUT_LOCALE}"  # BusyBox has no -S

"""``write-client``: write the client commands as one executable zip archive, for a host that has only Python."""

from __future__ import annotations

import io
import py_compile
import tempfile
import zipfile
from pathlib import Path

from ... import __version__
from ...framework.host.files import write_private
from ..command import ONE, Command
from ..errors import CommandError
from ..invocation import Invocation

_ROOT = Path(__file__).parents[2]
_MODULES = """
    cli/* cli/commands/* agent/program/*
    agent/errors agent/held_secret agent/lifetimes agent/supervisor agent/tokens agent/variables
    agent/inheritance agent/process_tree
    agent/program/sync/* agent/template/* framework/formats/gotemplate/* framework/formats/go_dates
    framework/formats/regex framework/host/owners
    framework/backoff framework/clock framework/errors framework/event_types framework/moved framework/records
    framework/clients/proxies framework/formats/cidr framework/formats/globs framework/formats/hcl
    framework/host/files framework/host/paths framework/host/systemd framework/tls/trust framework/trials
    server/telemetry/logs/log_levels server/telemetry/logs/logs
"""
_SHEBANG = b"#!/usr/bin/env python3\n"
_ARCHIVE_COMMENT = b"Caveau client"
_MAIN = """\
import sys

if sys.version_info < (3, 11):
    sys.exit("Caveau needs Python 3.11 or newer.")

import caveau
from caveau.cli.main import main

caveau.__version__ = {version!r}
try:
    sys.exit(main())
except ImportError as error:
    sys.exit(f"This command needs a full installation of Caveau. The single-file client lacks {{error.name}}.")
"""


def write_client(run: Invocation) -> int:
    target = Path(run.args[0])
    if not _ROOT.is_dir():
        raise CommandError("This is already the single-file client. Copy it instead.", 1)
    try:
        if target.exists() and not (target.is_file() and target.read_bytes().endswith(_ARCHIVE_COMMENT)):
            raise CommandError(f"{target} already exists, and is not a single-file client. Specify another name.", 1)
        write_private(target, _archive(), 0o755)
    except OSError as error:
        raise CommandError(f"{target} cannot be written: {error.strerror}", 1) from None
    return run.echo(f"Success! Copy {target} to a host with Python 3.11 or newer, as /usr/local/bin/caveau.")


def _archive() -> bytes:
    """Python caches no bytecode for an archive, so it is included. Another version of Python uses the source."""
    modules = {file.relative_to(_ROOT) for pattern in _MODULES.split() for file in _ROOT.glob(f"{pattern}.py")}
    modules |= {package / "__init__.py" for module in modules for package in module.parents}
    content = io.BytesIO()
    content.write(_SHEBANG)
    with (
        zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False) as archive,
        tempfile.TemporaryDirectory() as directory,
    ):
        archive.comment = _ARCHIVE_COMMENT
        archive.writestr(zipfile.ZipInfo("__main__.py"), _MAIN.format(version=__version__))
        for module in sorted(modules):
            source, name, compiled = str(_ROOT / module), f"caveau/{module.as_posix()}", f"{directory}/module.pyc"
            py_compile.compile(source, compiled, name, True, 0, py_compile.PycInvalidationMode.UNCHECKED_HASH)
            archive.write(source, name)
            archive.write(compiled, f"{name}c")
    return content.getvalue()


WRITE_CLIENT = Command(
    "write-client", write_client,
    "Writes the client as one executable file, which needs only Python 3.11 or newer. It has the everyday commands, "
    'including "machine join" and "run", but neither the server nor the agent. The offline copies of "run" also need '
    "the package python3-cryptography.\n\n"
    "    $ caveau write-client caveau.pyz\n"
    "    $ scp caveau.pyz root@nas:/usr/local/bin/caveau",
    usage="FILE", arity=ONE, http=False,
)  # fmt: skip

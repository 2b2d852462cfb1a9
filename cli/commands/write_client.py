"""``write-client``: write the client commands as one executable zip archive, for a host that has only Python."""

from __future__ import annotations

import io
import py_compile
import tempfile
import zipfile
from pathlib import Path

from ... import __version__
from ...common.host.files import write_private
from ..command import ONE, Command
from ..errors import CommandError
from ..invocation import Invocation

_ROOT = Path(__file__).parents[2]
# tests/cli/commands/test_write_client.py follows the imports of each command, and names any module that is missing.
# It also checks that pyproject.toml holds exactly these files at Python 3.11.
_MODULES = """
    common/**/* cli/* cli/commands/* cli/http/* cli/machines/* delivery/**/* agent/template/* agent/errors
    agent/held_secret agent/inheritance agent/kv_versions agent/lifetimes agent/process_tree agent/supervisor
    agent/tokens agent/variables clouds/aws/files clouds/aws/signature clouds/aws_hosts framework/trials framework/wire
    framework/formats/jsontext framework/formats/yamltext storage/snapshot_file
"""
_DATA_FILES = ("cli/commands/kv_warnings.json",)
_SHEBANG = b"#!/usr/bin/env python3\n"
_ARCHIVE_COMMENT = b"Caveau client"
_MAIN = """\
import os
import sys

if sys.version_info < (3, 11):
    sys.exit("Caveau needs Python 3.11 or newer.")

# Python opens the archive again for each import, so use a copy that an upgrade cannot replace or overwrite.
try:
    if hasattr(os, "memfd_create") or sys.platform != "linux":
        descriptor = os.memfd_create("caveau")
    else:  # conda-forge's Python
        import ctypes

        descriptor = ctypes.CDLL(None).memfd_create(b"caveau", 1)  # MFD_CLOEXEC
    copy = f"/proc/self/fd/{{descriptor}}"
    with open(sys.path[0], "rb") as source, open(copy, "wb") as target:
        target.write(source.read())
    sys.path[0] = copy
except (AttributeError, ImportError, OSError):  # Only Linux has such files.
    pass

import caveau
from caveau.cli.main import main

caveau.__version__ = {version!r}
try:
    sys.exit(main())
except ImportError as error:
    sys.exit(f"This needs the Python module {{error.name}}. Install its package, or use a full installation of Caveau.")
"""


def write_client(run: Invocation) -> int:
    target = Path(run.args[0])
    try:
        if target.exists() and not (target.is_file() and target.read_bytes().endswith(_ARCHIVE_COMMENT)):
            raise CommandError(f"{target} already exists, and is not a single-file client. Specify another name.", 1)
        write_private(target, _archive(), 0o755)
    except OSError as error:
        raise CommandError(f"{target} cannot be written: {error.strerror}", 1) from None
    return run.echo(f"Success! Copy {target} to another host with Python 3.11 or newer, as /usr/local/bin/caveau.")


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
        for name in _DATA_FILES:
            archive.write(_ROOT / name, f"caveau/{name}")
        for module in sorted(modules):
            source, name, compiled = str(_ROOT / module), f"caveau/{module.as_posix()}", f"{directory}/module.pyc"
            py_compile.compile(source, compiled, name, True, 0, py_compile.PycInvalidationMode.UNCHECKED_HASH)
            archive.write(source, name)
            archive.write(compiled, f"{name}c")
    return content.getvalue()


WRITE_CLIENT = Command(
    "write-client", write_client,
    "Writes the client as one executable file, which needs only Python 3.11 or newer. It has the everyday commands, "
    'including "machine join", "sync" and "exec", but neither the server nor the agent. Offline copies and the "pki" '
    "commands also need the package python3-cryptography, and YAML needs python3-yaml.\n\n"
    "    $ caveau write-client caveau.pyz\n"
    "    $ scp caveau.pyz root@nas:/usr/local/bin/caveau",
    usage="FILE", arity=ONE, http=False,
)  # fmt: skip

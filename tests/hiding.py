"""Runs a command as if some of the tools in ``tools.txt`` were not installed. Needs root, on Linux.

    python -m caveau.tests.hiding pgbouncer,age-keygen scripts/test tests/clients/test_sops.py
    python -m caveau.tests.hiding --all-but postgres,psql,go,node,npm scripts/test

The command runs in a private mount namespace, in which a read-only overlay removes each tool from its directories. So
scripts and servers cannot start it either, whatever their PATH, and other processes on the machine are not affected.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from caveau.tests.tools import TOOLS, installed_files

_MOUNT_AND_RUN = """
while [ "$1" != -- ]; do
    mount -t overlay overlay -o "ro,lowerdir=$1:$2" "$2"
    shift 2
done
shift
exec "$@"
"""


def all_but(kept: Collection[str]) -> list[str]:
    """Return the other programs. Git stays because the README asks for it, and libraries because programs need them."""
    return [name for name in TOOLS if name not in {*kept, "git"} and ".so" not in name]


def run_without(names: Iterable[str], command: Sequence[str]) -> int:
    """Run a command with these tools hidden, and return its exit status. Its tests may be skipped, even in CI."""
    with tempfile.TemporaryDirectory(prefix="caveau-hidden-") as temporary:
        layers: dict[Path, Path] = {}
        for file in sorted({file for name in names for file in installed_files(name)}):
            layer = layers.setdefault(file.parent, Path(temporary, str(len(layers))))
            layer.mkdir(exist_ok=True)
            layer.chmod(0o755)  # The overlay takes its mode from this directory.
            os.mknod(layer / file.name, 0o20000, 0)  # The character device 0:0 marks a file as deleted.
        # An overlay covers the mounts below it, so parent directories come first.
        mounts = [path for directory in sorted(layers) for path in (layers[directory], directory)]
        unshare = ["unshare", "--mount", "--propagation", "private", "sh", "-ec", _MOUNT_AND_RUN, "sh"]
        environment = {name: value for name, value in os.environ.items() if name != "CAVEAU_CI"}
        return subprocess.call([*unshare, *mounts, "--", *command], env=environment)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--all-but", action="store_true", help="hide every program except these and Git")
    parser.add_argument("tools", type=lambda names: names.split(","), help="comma-separated names from tools.txt")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if unknown := sorted(set(options.tools) - TOOLS.keys()):
        parser.error(f"tools.txt does not declare {', '.join(unknown)}")
    return run_without(all_but(options.tools) if options.all_but else options.tools, options.command)


if __name__ == "__main__":
    sys.exit(main())

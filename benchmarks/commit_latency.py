"""Runs ``caveau lab`` as a module: ``python -m caveau.benchmarks.commit_latency``.

It accepts the options of the former standalone benchmark. Options that have no equivalent in the lab are ignored.
"""

import argparse
import sys
from pathlib import Path

from ..cli.main import main


def translate_flags(arguments: list[str]) -> list[str]:
    """Translate the legacy arguments to the flags of ``caveau lab``."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--dir")
    parser.add_argument("--page", type=Path)
    for name in ("--shim", "--without-openbao", "--again"):
        parser.add_argument(name, action="store_true")
    options, others = parser.parse_known_args(arguments)
    disk = [f"-disk={options.dir}"] if options.dir else []
    return [*others, *disk, *([f"-pictures={options.page.with_suffix('')}"] if options.page else [])]


if __name__ == "__main__":
    sys.exit(main(["lab", *translate_flags(sys.argv[1:])]))

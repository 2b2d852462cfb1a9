"""Precompiles the tests while another process collects them.

pytest rewrites every ``assert`` so that it can show the compared values. In a fresh clone, this takes as long as
everything else before the first test.
"""

from __future__ import annotations

import gc
from itertools import chain
from pathlib import Path

import pytest
from _pytest.assertion.rewrite import PYC_TAIL, _rewrite_test, _write_pyc, assertstate_key, get_cache_dir


def compile_in_reverse_order(config: pytest.Config, folder: Path) -> None:
    """Compile the tests in a directory that have no cached bytecode, last file first.

    The collecting process starts at the first file, so the two share the work.
    """
    gc.disable()  # The collecting process disables it too.
    for file in sorted(chain(folder.rglob("test_*.py"), folder.rglob("conftest.py")), reverse=True):
        compiled = get_cache_dir(file) / (file.stem + PYC_TAIL)
        if not compiled.exists():
            compiled.parent.mkdir(exist_ok=True)
            digest, code = _rewrite_test(file, config)
            _write_pyc(config.stash[assertstate_key], code, digest, compiled)

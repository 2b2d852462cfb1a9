"""Tests that have passed on OpenBao run there again after a change."""

from __future__ import annotations

from pathlib import Path

from caveau.tests import openbao


def test_the_digest_covers_imported_sibling_modules(tmp_path: Path) -> None:
    def changed(name: str, text: str) -> bool:
        openbao.digest.cache_clear()
        before = openbao.digest(file)
        (tmp_path / name).write_text(text)
        openbao.digest.cache_clear()
        return openbao.digest(file) != before

    file = tmp_path / "test_some.py"
    file.write_text("from . import cases\nfrom .wire import Request\nfrom ..peers import Server\n")
    for name in ("cases.py", "wire.py", "other.py"):
        (tmp_path / name).write_text("")
    assert changed("cases.py", "CASES = [1]")
    assert changed("wire.py", "class Request: ...")
    assert changed("test_some.py", file.read_text() + "def test_more(): ...")
    assert not changed("other.py", "...")

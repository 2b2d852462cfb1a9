"""A page belongs to one object, and says when it has failed to load a part of it."""

import re
from pathlib import Path

import caveau
import pytest

from .pages import ADDRESSES, PAGES, PAIRS

pytestmark = pytest.mark.slow

_MENU_READ = "sys/internal/ui/mounts"
_CHANGES_WITH_TIME = re.compile(r"just now|\d+ (second|minute|hour)s?( ago)?")


def test_every_route_has_a_fixture():
    assert sorted(ADDRESSES) == (Path(caveau.__file__).parent / "ui/tests/routes.txt").read_text().split()


def content(ui):
    return [_CHANGES_WITH_TIME.sub("", str(part)) for part in ui.probe("content")]


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_going_from_one_object_to_another_shows_the_same_as_loading_it(ui, first, second):
    ui.load(first)
    before = content(ui)
    ui.go(second)
    navigated = content(ui)
    ui.load(second)
    assert (navigated, ui.probe("alerts")) == (content(ui), "")
    assert navigated != before


@pytest.mark.parametrize("address", PAGES)
def test_every_failed_read_is_shown(ui, address):
    other = "import" if address == "seal" else "seal"
    ui.load(other)
    ui.page.run("probe.reads = []")
    ui.go(address)
    hidden, reads = [], ui.page.run("return probe.reads")
    reads.remove(_MENU_READ)  # The menu reloads on each page, and keeps its entries if that fails.
    for path in dict.fromkeys(reads):
        ui.go(other)
        ui.page.run("probe.failingRead = arguments[0]; probe.injected = 0", path)
        ui.go(address)
        if ui.page.run("probe.failingRead = ''; return probe.injected") and not ui.probe("alerts"):
            hidden.append(path)
    assert hidden == []


def test_a_menu_that_could_not_be_loaded_says_so(ui):
    with ui.page.in_new_tab():
        ui.prepare_tab()
        ui.page.run_before_each_page(f"if (window.probe) probe.failingRead = '{_MENU_READ}'")
        ui.load("seal")
        assert "INJECTED" in ui.probe("alerts")

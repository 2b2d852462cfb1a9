"""The user leaves a page, a dialog or a namespace that has unsaved edits or a running action."""

import pytest
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

_DECLINE = "window.asked = []; window.confirm = (question) => !asked.push(question)"
_UNSAVED = "Leave without saving your changes?"


def asked(ui):
    return ui.page.run("return asked")


@pytest.mark.parametrize(
    ("address", "label", "value"),
    [
        ("entity/{ann}", "Full name", "Typed"),
        ("engines/secret/team/", "Description", "Typed"),
        ("encryption", "Oldest usable version", "2"),
    ],
)
def test_leaving_must_be_confirmed_until_the_edits_are_saved(ui, address, label, value):
    ui.open(address)
    ui.page.fill(label, value)
    ui.page.run(_DECLINE)
    ui.go("seal")
    assert asked(ui) == [_UNSAVED]
    assert value in ui.probe("content")
    ui.probe("press", "Save")
    ui.go("seal")
    assert asked(ui) == [_UNSAVED]
    ui.page.wait_for_text("This server is unsealed")


def test_choosing_another_key_must_be_confirmed(ui):
    ui.open("encryption")
    ui.page.toggle("Allow this key to be deleted")
    ui.page.run(_DECLINE)
    ui.page.choose("transit/second")
    ui.probe("settle")
    assert asked(ui) == [_UNSAVED]
    assert {"transit/first", True} <= set(ui.probe("content"))


def test_a_dialog_asks_only_about_its_own_edits(ui):
    ui.open("applications/wiki")
    ui.page.toggle("children")
    ui.page.run(_DECLINE)
    ui.probe("press", "Name and icon")
    ui.probe("press", "Close")
    assert asked(ui) == []
    ui.probe("press", "Name and icon")
    ui.page.fill("Name", "Typed")
    ui.probe("press", "Close")
    assert asked(ui) == [_UNSAVED]
    ui.probe("press", "Cancel")
    ui.go("seal")
    assert asked(ui) == [_UNSAVED, _UNSAVED]


def test_deleting_an_object_does_not_ask_about_its_edits(ui):
    ui.open("applications/chat")
    ui.page.toggle("adults")
    ui.page.run(_DECLINE)
    ui.probe("press", "Delete application")
    ui.probe("press", "Delete application")
    assert (asked(ui), ui.page.run("return location.hash")) == ([], "#/applications")


@pytest.fixture
def club(ui, request):
    """The name of a namespace that has a mount named secret too."""
    name = request.node.name.replace("_", "-")[-20:].strip("-")
    ui.api.write(f"sys/namespaces/{name}")
    ui.api.write(f"{name}/sys/mounts/secret", {"type": "kv-v2"})
    yield name
    ui.page.run("sessionStorage.clear(); localStorage.clear()")


def switch(ui, namespace):
    ui.page.run("document.querySelector('.places summary').click()")
    ui.page.click(f"Switch to {namespace}")
    ui.page.wait_for_text(f"Account in {namespace}")
    ui.probe("settle")


def test_undo_and_favourites_stay_in_their_namespace(ui, club):
    ui.api.write(f"{club}/secret/data/bank", {"data": {"a": "b"}})
    ui.open("secrets/secret/bank", "Add bank to favourites")
    ui.go("secrets/secret/wifi")
    ui.probe("press", "Delete")
    ui.probe("press", "Delete")
    assert "Undo" in ui.probe("toast")
    switch(ui, club)
    assert ui.probe("toast") == ""
    assert "Favourites" not in ui.probe("content")[0]


def test_an_import_does_not_continue_in_another_namespace(ui, club):
    (export := ui.directory / "export.csv").write_text(
        "name,password\n" + "".join(f"site{number},secret\n" for number in range(1000))
    )
    ui.open("import")
    ui.page.upload("File", export)
    ui.page.click("Import 1000 secrets")
    until(lambda: ui.api.call("GET", "secret/data/site0").ok)
    switch(ui, club)
    assert not ui.api.call("GET", "secret/data/site999").ok
    assert not ui.api.call("LIST", f"{club}/secret/metadata").ok

"""Every form saves only its edits, creates without replacing, and shows the server's warnings and errors."""

import re

import pytest

from .forms import LINES, open_listed, required_values

pytestmark = pytest.mark.slow

# These accept a name again, but must still leave the first object alone. The name of a token or a CA is only a label,
# the SSH guide offers the existing CA, and the role form for devices gives way to the one that issues a certificate.
_ACCEPTS_NAME_AGAIN = re.compile(r"tokens: New token|.* > Create CA$|certificates: New device certificate")


def submit(ui, form, values):
    assert ui.probe("submit", form.index, values) == [], str(form)


def save(ui, form, values):
    """Save the form that is open. If that closes it, open it again without a reload."""
    submit(ui, form, values)
    assert ui.probe("alerts") == "", f"{form}: {values}"
    if form.button and not any(
        each["submit"] == "Save" and len(each["fields"]) == len(form.fields) for each in ui.probe("forms")
    ):
        ui.probe("expand")
        ui.probe("press", form.button)


def stored(ui, form):
    ui.open(form.address, form.button)
    return [field["value"] for field in ui.probe("forms")[form.index]["fields"]]


def listed(purpose):
    return [line for line in LINES if line.endswith(f" | {purpose}")]


@pytest.mark.parametrize("line", listed("edits"))
def test_changing_a_field_back_restores_it_and_a_change_made_elsewhere_survives(ui, line):
    form = open_listed(ui, line)
    original, (first, *others) = [field["value"] for field in form.fields], form.edits
    save(ui, form, [first])
    save(ui, form, [(0, original[0])])
    assert stored(ui, form) == original, str(form)
    for position, value in others:
        with ui.page.in_new_tab():
            ui.prepare_tab()
            ui.open(form.address, form.button)
            save(ui, form, [(position, value)])
            elsewhere = stored(ui, form)[position]
        submit(ui, form, [first])  # It may refuse, but must not undo the other change.
        assert stored(ui, form)[position] == elsewhere != original[position], str(form)
        save(ui, form, [(0, original[0]), (position, original[position])])


@pytest.mark.parametrize("line", LINES)
def test_a_warning_is_visible_and_a_failure_is_never_a_success(ui, line):
    form = open_listed(ui, line)
    for status in (500, 403, 200):
        if status != 500 and not ui.probe("alerts"):
            ui.open(form.address, form.button)
        ui.page.run("probe.writeFault = arguments[0]; probe.injected = 0", status)
        submit(ui, form, form.edits[:1] or required_values(ui, form, "failing"))
        if not ui.page.run("return probe.injected"):
            assert not form.edits, f"{form}: {ui.probe('alerts')}"
            break  # It only searches or computes.
        shown = ui.probe("content")[0]
        if status == 200:
            assert "INJECTED" in shown, str(form)
        else:
            assert (bool(ui.probe("alerts")), "Saved." in shown, ui.probe("toast")) == (True, False, ""), str(form)


@pytest.mark.parametrize("line", listed("creates"))
def test_creating_a_name_again_never_changes_the_first_object(ui, line):
    form = open_listed(ui, line)
    name = f"twice-{LINES.index(line)}"
    submit(ui, form, required_values(ui, form, name))
    assert ui.probe("alerts") == "", str(form)
    paths = [write["path"] for write in ui.page.run("return probe.writes")]
    if not paths:
        assert form.submit == "Next" or form.button == "Add a rule", str(form)  # They only lead to an editor.
        return

    def read():
        candidates = (each for path in paths for each in (path, f"{path}/{name}", f"{path}/name/{name}"))
        return [
            reply.body.get("data") for path in candidates if name in path and (reply := ui.api.call("GET", path)).ok
        ]

    before = read()
    for again in (name, name.upper()):
        ui.open(form.address, form.button)
        objections = ui.probe("submit", form.index, required_values(ui, form, again))
        if again == name and not _ACCEPTS_NAME_AGAIN.match(str(form)):
            assert objections or ui.probe("alerts"), str(form)
        assert read() == before, str(form)

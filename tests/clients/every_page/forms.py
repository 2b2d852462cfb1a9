"""Finds the forms of the web UI's pages. ``forms.txt`` lists them, so that each has its own test cases."""

import re
from pathlib import Path
from typing import NamedTuple

_CREATES = re.compile(r"(New|Add|Create|Enable)\b")
_OPENS_FORM = re.compile(r"(New|Add|Create|Enable|Edit|Settings|Notes|Rename|Delete|Remove|Revoke|Rotate|Disable)\b")
_NAME = re.compile(r"(Name|Username|Path|Key name)\b")
# As in Vault, an existing AppRole rejects a change of the first, and a read of it omits the second.
_UNCHECKED_FIELDS = ("Local secret IDs", "Role ID")


class Form(NamedTuple):
    """A form of a page. ``button`` opens it, unless it is there from the start."""

    address: str
    button: str
    index: int
    submit: str
    fields: list[dict]

    def __str__(self):
        return f"{self.address}: {self.button or (self.fields and self.fields[0]['label'])} > {self.submit}"

    @property
    def name_position(self):
        """The position of the field that names the new object, if the form creates one."""
        if _CREATES.match(self.button or self.submit):
            return next((position for position, field in enumerate(self.fields) if _NAME.match(field["label"])), None)
        return None

    @property
    def edits(self):
        """A change for each of the first two fields, if the form saves an existing object."""
        if self.submit != "Save" or _CREATES.match(self.button):
            return []
        return [
            (position, changed(field))
            for position, field in enumerate(self.fields)
            if field["label"] not in _UNCHECKED_FIELDS
        ][:2]

    @property
    def line(self):
        """The form's line in ``forms.txt``."""
        purpose = "edits" if self.edits else "other" if self.name_position is None else "creates"
        return f"{self.address} | {self.button} | {self.index} | {self.submit} | {purpose}"


LINES = [line for line in Path(__file__).with_suffix(".txt").read_text().splitlines() if not line.startswith("#")]


def changed(field):
    """Return another valid value for a field."""
    value = field["value"]
    if isinstance(value, bool):
        return not value
    if field["options"]:
        return next((option for option in field["options"] if option and option != value), value)
    if number := re.match(r"\d+", value):
        return f"{int(number[0]) + 1}{value[number.end() :]}"
    return re.sub(r"(?<=/data/)|(?<=://)|$", "x", value, count=1)


def required_values(ui, form, name):
    """Return a value for each field without which the browser or the server would reject the form."""
    known = {
        "engines/secret/totp/": {"Key": "JBSWY3DPEHPK3PXP"},
        "engines/secret/ssh/": {"Key type": "ca", "Allow user certificates": True},
        "snapshots": {"Directory": str(ui.directory / "snapshots")},
    }.get(form.address, {})
    return [
        (position, name if position == form.name_position else known.get(field["label"]) or changed(field))
        for position, field in enumerate(form.fields)
        if position == form.name_position or field["label"] in known or (field["required"] and not field["value"])
    ]


def open_listed(ui, line):
    """Open the form that a line of ``forms.txt`` names, and return it."""
    address, button, index, *_ = line.split(" | ")
    ui.open(address, button)
    form = Form(address, button, int(index), **ui.probe("forms")[int(index)])
    assert form.line == line
    return form


def find_all(ui, address):
    """Return a page's forms, with those behind its buttons. This changes nothing."""
    ui.open(address)
    visible = ui.probe("forms")
    forms = [Form(address, "", index, **form) for index, form in enumerate(visible)]
    # A list has the same buttons in each row, which differ only in the name after their first word.
    buttons = {
        name if name.startswith(("New", "Add")) else name.split()[0]: name
        for name in ui.probe("buttons")
        if _OPENS_FORM.match(name)
    }
    for number, button in enumerate(buttons.values()):
        if number:
            ui.open(address)
        ui.page.run("probe.writeFault = 500")
        ui.probe("press", button)
        forms += [
            Form(address, button, index, **form) for index, form in enumerate(ui.probe("forms")) if form not in visible
        ]
    return [form for form in forms if form.submit]

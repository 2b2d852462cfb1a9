"""Reading, editing and restoring a secret of the size of an imported ``.env`` file."""

import re

import pytest
from caveau.tests.support.variable_names import DATABASE_PASSWORDS, ENCRYPTION_KEYS, HARMLESS
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

NAMES = sorted(DATABASE_PASSWORDS + ENCRYPTION_KEYS + HARMLESS, key=len)[-40:]
FIELDS = {name: f"hunter{number}" for number, name in enumerate(NAMES)}

# An element counts if all of it is in the window, nothing covers it, and none of its text is cut off.
IN_VIEW_JS = """
    return [...document.querySelectorAll(arguments[0])].filter((element) => {
        const { left, right, top, bottom } = element.getBoundingClientRect();
        const isOnTop = (y) => element.contains(document.elementFromPoint((left + right) / 2, y));
        const { scrollWidth, clientWidth, scrollHeight, clientHeight } = element;
        const isWhole = scrollWidth <= clientWidth + 1 && scrollHeight <= clientHeight + 1;
        return isOnTop(top + 1) && isOnTop(bottom - 1) && isWhole && left >= 0 && right <= innerWidth;
    }).map((element) => element.value || element.innerText.trim());
"""


def wait_in_view(page, selector: str, text: str = "", count: int = 1) -> None:
    until(
        lambda: sum(text in each for each in page.run(IN_VIEW_JS, selector)) >= count,
        problem=lambda: f"{selector} has only these in view: {page.run(IN_VIEW_JS, selector)}",
    )


def open_secret(page, client, name: str, *versions: dict[str, str]) -> None:
    for fields in versions:
        client.write_data(f"secret/data/long/{name}", data={"data": fields})
    page.run(f"location.hash = '#/secrets/secret/long/{name}'")
    page.wait_for_text(f"Version {len(versions)},")


@pytest.mark.parametrize(("screen", "rows", "editor_rows"), [("laptop", 12, 12), ("phone", 6, 3)])
def test_a_mistake_is_warned_about_and_undone_within_the_window(page, client, accessible, screen, rows, editor_rows):
    key = "N8N_ENCRYPTION_KEY"
    with page.as_phone() if screen == "phone" else page.as_laptop():
        open_secret(page, client, screen, FIELDS)
        wait_in_view(page, ".values dt", count=rows)
        accessible()
        page.click("Edit")
        wait_in_view(page, "[aria-label^=Name]", count=editor_rows)
        wait_in_view(page, "button", "Save")
        accessible()
        page.click("Cancel")

        page.click(f"Generate a new value for {key}")
        wait_in_view(page, "dialog [role=alert]", f"Changing {key} can make")
        page.click("Use this value")
        wait_in_view(page, "[aria-label^=Name]", key)
        page.click("Save")
        wait_in_view(page, "[role=alert]", f"Changing {key} can make")
        wait_in_view(page, "td strong", key)
        wait_in_view(page, "button", "Save as version 2")
        assert [name for name in NAMES if name in page.text] == [key]
        accessible()
        page.click("Save as version 2")
        page.wait_for_text("Version 2,")

        with page.using_keyboard():
            page.click("Show versions")
            wait_in_view(page, ".version-summary", f"Changed {key}")
            wait_in_view(page, "button", "Restore")
            assert " by token" in page.text
            assert "Destroy" not in page.text
            accessible()
            page.click("Restore version 1")
            wait_in_view(page, "button", "Save as version 3")
            page.click("Save as version 3")
        page.wait_for_text("Version 3,")
    assert client.read(f"secret/data/long/{screen}")["data"]["data"] == FIELDS


def test_the_editor_keeps_masked_values_from_screen_readers(page, client):
    fields = {"PEM": "hunter\r\ntwo\n", "PIN": "hunter3", "TOKEN": "hunter4"}
    open_secret(page, client, "masked", fields)
    page.click("Edit")
    page.fill("Value of TOKEN", "new")
    assert "Value of PEM" in page.accessibility_tree
    assert "hunter" not in page.accessibility_tree
    page.click("Show PIN")
    until(lambda: "hunter3" in page.accessibility_tree)
    page.click("Remove PIN")
    page.click("Save")
    page.wait_for_text("Version 2,")
    assert client.read("secret/data/long/masked")["data"]["data"] == {"PEM": fields["PEM"], "TOKEN": "new"}


def test_a_stray_key_does_not_lose_a_masked_value(page, client):
    fields = {"CRLF": "one\r\ntwo", "KEY": "hunter\ntwo\n", "NUMBER": 5, "TOKEN": "hunter3"}
    open_secret(page, client, "stray", fields)
    page.click("Edit")
    page.click("Show CRLF")
    page.wait_for_text("An edit removes the carriage returns.")
    page.fill("Value of TOKEN", "new")
    page.click("Hide TOKEN")
    for label in ("Value (JSON) of NUMBER", "Value of KEY"):
        page.fill(label, " ")
        until(lambda: page.text.count("This replaces the hidden value.") == 2)
        page.press("Backspace")
        until(lambda: page.text.count("This replaces the hidden value.") == 1)
    assert "hunter" not in page.accessibility_tree
    page.click("Save")
    page.wait_for_text("Version 2,")
    assert client.read("secret/data/long/stray")["data"]["data"] == fields | {"TOKEN": "new"}


def test_the_names_of_real_projects_are_recognized(page, client):
    names = DATABASE_PASSWORDS + ENCRYPTION_KEYS + HARMLESS
    older, newer = dict.fromkeys(names, "old"), dict.fromkeys(names, "new")
    open_secret(page, client, "names", older | {"EXTRA_DB_PASS": "set"}, newer | {"EXTRA_DB_PASS": ""})
    page.click("Show versions")
    page.click("Restore version 1")
    page.wait_for_text("Save as version 3")
    assert re.findall("Change (.*) in the database", page.text) == [", ".join(sorted(DATABASE_PASSWORDS))]
    assert re.findall("Changing (.*) can make", page.text) == [", ".join(sorted(ENCRYPTION_KEYS))]


def test_the_history_spans_deleted_versions_and_several_pages(page, client):
    open_secret(page, client, "busy", *({"A": "1", f"B{number}": "1"} for number in range(1, 3)))
    client.write_data("secret/metadata/long/busy", data={"max_versions": 20})
    for number in range(3, 13):
        client.write_data("secret/data/long/busy", data={"data": {"A": "1", f"B{number}": "1"}})
    client.write_data("secret/delete/long/busy", data={"versions": [11, 12]})
    page.run("location.reload()")
    page.wait_for_text("Version 12 was deleted")
    page.click("Restore")
    page.click("Show versions")
    page.wait_for_text("Added since version 10 B12\nRemoved since version 10 B10")
    assert "Added B3\nRemoved B2" in page.text
    page.click("Show older versions")
    page.wait_for_text("Created with 2 fields")
    page.click("Version 1")
    page.click("Destroy version 1")
    page.wait_for_text("This cannot be undone.")
    page.click("Destroy version 1")
    page.wait_for_text("destroyed")
    assert client.read("secret/metadata/long/busy")["data"]["versions"]["1"]["destroyed"]

"""Which differences between a service and its container are due to deliveries. A wrong "yes" applies an edit."""

import pytest
from caveau.delivery.sync.compose import settings
from caveau.delivery.sync.merge import digests_of

HISTORY = settings.History(
    current=[("PW", "new"), ("USER", "bob"), ("ADDED", "more"), ("EMPTY", "")],
    retired=set(digests_of({"PW": "older", "USER": "ann", "GONE": "x", "EMPTY": "full"}).values()),
    added=["ADDED"],
)


@pytest.mark.parametrize(
    ("name", "new", "old", "is_edit"),
    [
        ("X", "new", "older", False),
        ("X", "db://bob:new@new/", "db://ann:older@new/", False),
        ("X", "", "full", False),
        ("X", "more", "", False),
        ("ADDED", "more", None, False),
        ("GONE", None, "x", False),
        ("X", "new", "never delivered", True),
        ("X", "new", "ann", True),
        ("X", "db://new@here", "db://older@there", True),
        ("X", "new-", "older", True),
        ("PW", "new", None, True),
        ("ADDED", "other", None, True),
        ("GONE", None, "y", True),
        ("PW", None, "older", True),
    ],
)
def test_only_a_delivered_value_explains_a_difference(name, new, old, is_edit):
    service = {"environment": {name: new}}
    actual = settings.of_container({"Env": [] if old is None else [f"{name}={old}"]})
    assert bool(settings.edits(service, actual, {}, HISTORY)) == is_edit
    restored = settings.with_old_values(service, actual, HISTORY)
    assert settings.of_service(restored) == (settings.of_service(service) if is_edit else actual)


def test_neither_the_images_settings_nor_the_rest_of_a_base64_value_are_named():
    image = {"Env": ["PATH=/bin"], "Cmd": ["serve", "--all"], "Labels": {"vendor": "x"}}
    actual = settings.of_container(image | {"Cmd": ["serve"]})
    service = {"command": ["serve"], "environment": {"aHVudGVy": "=", "MODE": "x"}}
    edits = settings.edits(service, actual, settings.of_container(image), HISTORY)
    assert settings.describe(edits) == "the variable MODE"


def test_a_name_that_was_interpolated_is_shown_without_the_value():
    history = settings.History([("PW", "hunter2")], set(digests_of({"PW": "hunter1"}).values()), [])
    actual = settings.of_container({"Labels": {"key.hunter1.rule": "x"}})
    edits = settings.edits({"labels": {"key.hunter2.rule": "x"}}, actual, {}, history)
    assert settings.describe(edits) == "the label key.${PW}.rule"

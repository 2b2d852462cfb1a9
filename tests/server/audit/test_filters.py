"""Filter expressions and field exclusions of audit devices."""

import json

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.formats.filters import apply_exclusions, compile_filter, parse_exclusions
from caveau.server.audit.devices import Entry
from caveau.server.config import AuditConfig
from caveau.tests.server.audit.conftest import AuditedServer
from caveau.tests.server.harness import Server

ENTRY = {
    "type": "request",
    "auth": {"policies": ["default", "app"]},
    "request": {
        "operation": "update", "path": "secret/data/a", "mount_point": "secret/", "mount_type": "kv",
        "namespace": {"id": "root"}, "data": {"n": 1, "flag": True, "a/b": "x"},
    },
}  # fmt: skip


@pytest.mark.parametrize(
    ("text", "passes"),
    [
        ("operation == update", True),
        ('operation == "read"', False),
        ("operation != read", True),
        ("mount_type == kv and operation == update", True),
        ("mount_type == pki or operation == update", True),
        ("mount_type == pki or operation == update and path == x", False),
        ("not mount_type == pki", True),
        ("not (mount_type == kv and operation == update)", False),
        ("path matches `^secret/.*a$`", True),
        ("path not matches `^sys/`", True),
        ("mount_point contains secr", True),
        ("mount_point not contains secr", False),
        ('"/auth/policies" contains app', True),
        ('"/auth/policies" contains ap', False),
        ('app in "/auth/policies"', True),
        ('other not in "/auth/policies"', True),
        ("namespace is empty", True),
        ("namespace is not empty", False),
        ('namespace == ""', True),
        ('"/request/data/n" == 1', True),
        ('"/request/data/flag" == true', True),
        ('"/request/data/a~1b" == x', True),
        ('"/auth/policies/1" == app', True),
        ('"/no/such" == x', False),
    ],
)
def test_conditions(text, passes):
    assert compile_filter(text)(ENTRY) is passes


@pytest.mark.parametrize(
    "text",
    ["", "operation", "operation ==", "operation == update x", "(operation == update", "== update", "nosuch == x",
     "operation == update and", "path matches `(`", "operation = update", "not " * 60 + "path == x", "p" * 5000,
     "operation is x"],
)  # fmt: skip
def test_invalid_conditions_are_rejected(text):
    with pytest.raises(InvalidRequest):
        compile_filter(text)


def test_fields_are_left_out_where_the_condition_holds():
    rules = [
        {"condition": "mount_type == kv", "fields": ["/request/data", "/auth/policies"]},
        {"condition": "mount_type == pki", "fields": ["/type"]},
        {"fields": ["/request/path", "/x/y"]},
    ]
    entry = apply_exclusions(json.loads(json.dumps(ENTRY)), parse_exclusions(json.dumps(rules)))
    assert "data" not in entry["request"]
    assert "path" not in entry["request"]
    assert entry["auth"] == {}
    assert entry["type"] == "request"


@pytest.mark.parametrize(
    "text", ["x", "{}", "[]", '[{"fields": []}]', '[{"fields": ["x"]}]', '[{"condition": 1}]', "[1]"]
)
def test_invalid_exclusions_are_rejected(text):
    with pytest.raises(InvalidRequest):
        parse_exclusions(text)


async def test_a_device_applies_its_filter_and_exclusions(audited):
    server = audited.server
    await audited.enable(filter="mount_type == kv and operation != read", exclude='[{"fields": ["/request/data"]}]')
    await server.call("read", "sys/mounts")
    await server.call("update", "kv-v1/a", {"k": "v"})
    await server.call("read", "kv-v1/a")
    entries = audited.entries()
    assert [entry["type"] for entry in entries] == ["request", "response"]
    assert all("data" not in entry["request"] for entry in entries)


def test_a_field_of_an_object_in_a_list_is_left_out():
    entry = {"request": {"data": {"users": [{"name": "ann", "password": "a"}, {"name": "bob"}]}}}
    excluded = parse_exclusions('[{"fields": ["/request/data/users/0/password", "/request/data/users/2/name"]}]')
    assert apply_exclusions(entry, excluded) == {"request": {"data": {"users": [{"name": "ann"}, {"name": "bob"}]}}}


def test_an_item_of_a_list_becomes_null():
    excluded = parse_exclusions('[{"fields": ["/keys/0", "/keys/1", "/keys/7", "/keys/x"]}]')
    assert apply_exclusions({"keys": ["a", "b", "c"]}, excluded) == {"keys": [None, None, "c"]}


def test_a_pattern_sees_the_whole_value():
    assert compile_filter("path matches `secret$`")({"request": {"path": "a" * 5000 + "secret"}})


@pytest.mark.parametrize(("text", "passes"), [
    ("path matches `(?=x)`", True),
    ("path not matches `(?=s)`", True),
    ("not path matches `(?=s)`", True),
    ("not (path not matches `(?=x)`)", True),
    ("not (operation == read or not path matches `(?=x)`) and path matches `(?=x)`", True),
    ("path matches `(?=s)` and operation == read", False),
])  # fmt: skip
def test_a_legacy_pattern_never_rejects_an_entry(text, passes):
    errors = []
    assert compile_filter(text, on_legacy_pattern=errors.append)(ENTRY) is passes
    assert errors


def test_a_pattern_that_was_never_valid_is_not_a_legacy_pattern():
    with pytest.raises(InvalidRequest, match="invalid regular expression"):
        compile_filter("path matches `(`", on_legacy_pattern=[].append)


LEGACY_OPTIONS = {
    "file_path": "discard",
    "log_raw": "true",
    "filter": "path matches `^(?!sys/)`",
    "exclude": json.dumps([{"condition": r"path matches `(.)\1`", "fields": ["/request/data/private"]}]),
}


@pytest.mark.parametrize("option", ["filter", "exclude"])
async def test_a_new_device_cannot_have_a_legacy_pattern(audited, option):
    with pytest.raises(InvalidRequest, match="no lookaround or backreferences"):
        await audited.enable(**{option: LEGACY_OPTIONS[option]})


@pytest.mark.parametrize("origin", ["stored", "declared"])
async def test_a_device_with_legacy_patterns_keeps_logging_without_exposing_secrets(origin, caplog):
    declared = (AuditConfig(type="file", path="old", options=LEGACY_OPTIONS),) if origin == "declared" else ()
    server = await Server(audits=declared).start(mounts=("kv-v1",))
    if origin == "stored":
        stored = Entry("old/", "file", options=LEGACY_OPTIONS)

        async def store_as_an_earlier_release(transaction):
            transaction.put(stored.key, stored.dump())

        await server.tenant.store.run(store_as_an_earlier_release)
    await server.seal()
    await server.unseal()
    audited = AuditedServer(server)
    server.core.audit.devices["old/"].channel.device = audited.memory
    await server.call("update", "kv-v1/a", {"password": "hunter2", "private": "x"})
    await server.seal()
    assert list(audited.last("request")["request"]["data"]) == ["password"]
    assert "hunter2" not in audited.text()
    assert "audit device old/: unsupported regular expression in filter" in caplog.text
    assert "audit device old/: unsupported regular expression in exclude" in caplog.text

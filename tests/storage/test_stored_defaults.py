"""The default of an omitted field in a stored record never changes. Otherwise an upgrade could lift a restriction."""

import dataclasses
import json
from pathlib import Path

import orjson
import pytest
from caveau.framework import Params
from caveau.framework.stored_record import LATER
from caveau.server.access.policy.policies import _decode
from caveau.tests.server.harness import Server

from .test_stored_fields import stored_records

PINNED = Path(__file__).with_name("stored_defaults.json")
"""The default of each field, by class. Add lines to it, and remove those of deleted classes, but never change one."""


def defaults():
    """Yield the class, name and default of each field with a constant default, and whether it is a later field."""
    for record in stored_records():
        fields = dataclasses.fields(record) if dataclasses.is_dataclass(record) else ()
        for field in record.specs.values() if issubclass(record, Params) else fields:
            if field.default is not dataclasses.MISSING and not dataclasses.is_dataclass(field.default):
                area = ".".join(record.__module__.split(".")[1:3])
                yield (
                    f"{area}:{record.__name__}",
                    field.name,
                    json.loads(json.dumps(field.default, default=repr)),
                    LATER in field.metadata,
                )


@pytest.mark.slow
def test_the_default_of_a_stored_field_never_changes():
    """To change what a new record gets, change the default of the request's parameter, and store the value."""
    pinned = json.loads(PINNED.read_text())
    problems = []
    for record, name, default, is_later in defaults():
        pinned_defaults = pinned.get(record, {})
        if name in pinned_defaults and pinned_defaults[name] != default:
            problems.append(
                f"{record}.{name} meant {pinned_defaults[name]!r} if it was omitted, and now means {default!r}"
            )
        elif name not in pinned_defaults and is_later:  # such a field is omitted whenever it has its default
            problems.append(f"add {json.dumps({name: default})} to {record} in {PINNED.name}")
    found = {record for record, *_ in defaults()}
    problems += [f"{record} has moved or is gone: rename or remove its line" for record in pinned.keys() - found]
    assert not problems, "\n".join(problems)
    assert pinned.keys() <= {record for record, *_ in defaults()}, f"rename or remove these classes in {PINNED.name}"


def test_a_policy_without_its_settings_gets_the_restrictive_ones():
    policy = _decode("old", b'{"text": ""}').policy
    assert (policy.template_slashes, policy.template_wildcards) == (False, False)


async def test_a_policy_is_stored_with_all_its_settings():
    server = await Server().start()
    await server.policy("new", 'path "a" { capabilities = ["read"] }')
    record = orjson.loads(await server.tenant.store.get("namespaces/root/sys/policy/new"))
    await server.seal()
    settings = {field.name for field in dataclasses.fields(_decode("new", b'{"text": ""}').policy)}
    assert record.keys() >= {"cas_required", *settings} - {"name", "rules", "warnings"}

"""A policy loses only the capabilities that are named, or is not reduced at all."""

import json

import pytest
from caveau.copying.policy_features import reductions
from caveau.server.access.policy import parse_policy

RULE = {"capabilities": ["scan", "read", "subscribe"], "subscribe_event_types": ["*"]}


@pytest.mark.parametrize(
    "text",
    [
        json.dumps({"path": {"a": RULE}}),
        json.dumps({"path": {"a": dict(reversed(RULE.items()))}}, indent=2),
        'path "a" { capabilities = ["read", "scan", "subscribe",] subscribe_event_types = ["*"] }',
    ],
)
def test_the_fewest_capabilities_are_removed_first(text):
    found = [(removed, parse_policy("", reduced).rules[0].capabilities) for removed, reduced in reductions(text)]
    assert found == [
        (("scan",), {"read", "subscribe"}),
        (("subscribe",), {"read", "scan"}),
        (("scan", "subscribe"), {"read"}),
    ]


@pytest.mark.parametrize(
    "text",
    [
        'path "a" { capabilities = ["update", "scan"] allowed_parameters = { mode = ["scan"] } }',
        'path "a" { capabilities = ["update", "scan"] denied_parameters = { mode = ["scan", "b"] } }',
        'path "a" { capabilities = ["read"] }',
        "not a policy",
    ],
)
def test_nothing_else_is_changed(text):
    assert list(reductions(text)) == []

from dataclasses import dataclass, field

import pytest
from caveau.common.errors import PermissionDenied
from caveau.server.access.policy import ACL, parse_policy
from caveau.server.access.policy.templating import (
    check_filter_path,
    check_template,
    fill_filter_path,
    render,
    render_rule,
)


@dataclass(frozen=True)
class AliasOrGroup:
    id: str
    name: str
    metadata: dict[str, str] = field(default_factory=dict)
    custom_metadata: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Entity:
    id: str = "e-1"
    name: str = "ann"
    metadata: dict[str, str] = field(
        default_factory=lambda: {
            "team": "red",
            "empty": "",
            "folder": "a/b",
            "star": "*",
            "plus": "+",
            "hidden": "x/+",
            "mail": "ann+test@example.com",
        }
    )
    aliases: dict[str, AliasOrGroup] = field(
        default_factory=lambda: {"userpass_1": AliasOrGroup("al-1", "ann@x", {"ip": "10"}, {"cost": "c7"})}
    )
    groups: tuple[AliasOrGroup, ...] = (AliasOrGroup("g-1", "ops", {"floor": "3"}),)


@pytest.mark.parametrize(
    ("template", "value"),
    [
        ("identity.entity.id", "e-1"),
        (" identity.entity.name ", "ann"),
        ("identity.entity.metadata.team", "red"),
        ("identity.entity.metadata.empty", ""),
        ("identity.entity.aliases.userpass_1.id", "al-1"),
        ("identity.entity.aliases.userpass_1.name", "ann@x"),
        ("identity.entity.aliases.userpass_1.metadata.ip", "10"),
        ("identity.entity.aliases.userpass_1.custom_metadata.cost", "c7"),
        ("identity.groups.ids.g-1.name", "ops"),
        ("identity.groups.ids.g-1.metadata.floor", "3"),
        ("identity.groups.names.ops.id", "g-1"),
        ("identity.entity.metadata.none", None),
        ("identity.entity.metadata", None),
        ("identity.entity.aliases.other.name", None),
        ("identity.entity.aliases.userpass_1", None),
        ("identity.groups.names.dev.id", None),
        ("identity.entity.groups.names", None),
        ("identity.entity.__class__", None),
        ("time.now", None),
        ("", None),
    ],
)
def test_values(template: str, value: str | None) -> None:
    text = f"a/{{{{{template}}}}}/+/{{{{identity.entity.name}}}}*"
    assert render(text, Entity()) == (None if value is None else f"a/{value}/+/ann*")


def test_without_an_entity_there_is_no_rule() -> None:
    text = 'path "a/{{identity.entity.name}}" { policy = "read" }\npath "b" { policy = "read" }'
    acl = ACL([parse_policy("p", text)], None, now=0)
    assert acl.capabilities("a/") == ["deny"]
    assert acl.capabilities("b") == ["list", "read"]
    assert ACL([parse_policy("p", text)], Entity(), now=0).capabilities("a/ann") == ["list", "read"]


@pytest.mark.parametrize(
    ("key", "rule", "path"),
    [
        ("folder", "a/{{}}/*", "a/a/b/x"),  # Like a GitLab project path.
        ("folder", "a/{{}}", "a/a/b"),
        ("mail", "a/{{}}/x", "a/ann+test@example.com/x"),
        ("star", "a/{{}}/x", "a/*/x"),
        ("star", "a/{{}}*", "a/*x"),
        ("plus", "+/{{}}b", "x/+b"),
    ],
)
def test_values_that_add_no_wildcard_are_accepted(key: str, rule: str, path: str) -> None:
    acl = _acl(rule.replace("{{}}", f"{{{{identity.entity.metadata.{key}}}}}"))
    assert acl.capabilities(path) == ["list", "read"]
    assert acl.blocked == []


def _acl(rule: str, other_rules: str = "", **flags: bool) -> ACL:
    return ACL([parse_policy("p", f'path "{rule}" {{ policy = "read" }}\n{other_rules}', **flags)], Entity(), now=0)


@pytest.mark.advisory("GHSA-59w7-v8rr-pr4p")
@pytest.mark.parametrize(
    ("key", "rule", "wide", "literal"),
    [
        ("star", "a/{{}}", "a/x", "a/*"),
        ("plus", "a/{{}}", "a/x", "a/+"),
        ("plus", "a/{{}}/*", "a/x/y", "a/+/y"),
        ("hidden", "a/{{}}/b", "a/x/y/b", "a/x/+/b"),
        ("empty", "a/*{{}}", "a/x", "a/*"),
    ],
)
def test_a_value_that_would_widen_a_rule_disables_only_that_rule(key: str, rule: str, wide: str, literal: str) -> None:
    rule = rule.replace("{{}}", f"{{{{identity.entity.metadata.{key}}}}}")
    other_rules = 'path "b" { policy = "write" }\npath "*" { capabilities = ["update"] }'
    acl = _acl(rule, other_rules)
    assert acl.capabilities("b") == ["create", "delete", "list", "read", "update"]
    decision = acl.allow("read", wide)
    assert not decision.allowed
    assert f'the rule "{rule}" of policy "p" does not apply' in decision.reason
    assert acl.allow("update", wide).allowed
    assert "does not apply" not in acl.allow("delete", wide).reason
    # Otherwise, dropping the rule would lift its restriction on this path.
    assert not acl.allow("update", literal).allowed
    assert _acl(rule, other_rules, template_wildcards=True).allow("read", wide).allowed


def test_slashes_in_values_can_be_forbidden() -> None:
    rule = "a/{{identity.entity.metadata.folder}}/*"
    acl = _acl(rule, 'path "b" { policy = "read" }', template_slashes=False)
    assert 'contains "/"' in acl.allow("read", "a/a/b/x").reason
    assert acl.allow("read", "b").allowed


@pytest.mark.parametrize("policy", ["deny", "read"])
@pytest.mark.parametrize(("key", "value"), [("folder", "a/b"), ("star", "*"), ("plus", "+")])
def test_a_forbidden_value_lifts_no_restriction_of_a_rule_with_wildcards(policy: str, key: str, value: str) -> None:
    text = f'path "a/+/{{{{identity.entity.metadata.{key}}}}}" {{ policy = "{policy}" }}'
    policies = [parse_policy("p", text, template_slashes=False), parse_policy("q", 'path "a/*" { policy = "write" }')]
    acl = ACL(policies, Entity(), now=0)
    assert not acl.allow("update", f"a/x/{value}").allowed
    assert acl.allow("update", "a/x").allowed


@pytest.mark.parametrize(("end", "denied"), [("", "a/x/a/b"), ("/*", "a/x/a/b/c/d")])
def test_a_blocked_rule_with_wildcards_denies_only_what_it_would_have_matched(end: str, denied: str) -> None:
    text = f'path "a/+/{{{{identity.entity.metadata.folder}}}}{end}" {{ policy = "read" }}'
    policies = [parse_policy("p", text, template_slashes=False), parse_policy("q", 'path "*" { policy = "write" }')]
    acl = ACL(policies, Entity(), now=0)
    decision = acl.allow("update", denied)
    assert (decision.allowed, decision.path) == (False, f"a/+/a/b{end}")
    assert acl.allow("update", "a/x/a/c").allowed


@pytest.mark.parametrize(
    ("policy", "other", "is_denied"),
    [("read", "b/*", False), ("read", "a/x/*", False), ("read", "a", False), ("read", "+/x/*", True),
     ("deny", "a", True)],
)  # fmt: skip
def test_a_blocked_rule_with_wildcards_denies_only_if_it_restricts(policy: str, other: str, is_denied: bool) -> None:
    text = f'path "a/+/{{{{identity.entity.metadata.folder}}}}" {{ policy = "{policy}" }}'
    text += f'\npath "{other}" {{ policy = "write" }}'
    acl = ACL([parse_policy("p", text, template_slashes=False)], Entity(), now=0)
    assert bool(acl.deny_rules().find("a/x/a/b")) == is_denied


def test_a_deny_with_a_forbidden_value_overrides_another_rule_for_the_same_path() -> None:
    denial = parse_policy(
        "p", 'path "a/{{identity.entity.metadata.folder}}" { policy = "deny" }', template_slashes=False
    )
    acl = ACL([denial, parse_policy("q", 'path "a/a/b" { policy = "read" }')], Entity(), now=0)
    assert acl.capabilities("a/a/b") == ["deny"]


@pytest.mark.parametrize("key", ["folder", "star", "plus"])
def test_values_in_settings_of_engines_have_neither_slashes_nor_wildcards(key: str) -> None:
    with pytest.raises(PermissionDenied, match="forbidden value"):
        render(f"{{{{identity.entity.metadata.{key}}}}}.example.com", Entity())


@pytest.mark.parametrize("path", ["{{a", "a}}", "{{a}}/{{b", "a}}{{b}}{{c}}"])
def test_unbalanced_braces_are_rejected(path: str) -> None:
    with pytest.raises(ValueError, match="unbalanced templating characters"):
        check_template(path)


def test_text_after_a_template_is_literal() -> None:
    path = "{{identity.entity.name}}}}/{{identity.entity.id}}"
    check_template(path)
    assert render(path, Entity()) == "ann}}/e-1"


@pytest.mark.parametrize(("value", "flag"), [("a/b", "slashes"), ("a+", "wildcards"), ("*", "wildcards"), ("X", "")])
def test_each_flag_allows_only_its_own_characters(value: str, flag: str) -> None:
    entity, text = Entity(name=value), "{{identity.entity.id}}.{{identity.entity.name}}"
    for name in ("slashes", "wildcards"):
        if flag in (name, ""):
            assert render(text, entity, **{name: True}) == f"e-1.{value}"
        else:
            with pytest.raises(PermissionDenied, match="forbidden value"):
                render(text, entity, **{name: True})


@pytest.mark.parametrize(
    ("rule", "name", "slashes", "barred"),
    [
        ("a/{{id}}/{{name}}/b", "x/y", False, "/"),
        ("a/{{id}}/{{name}}/b", "x", False, ""),
        ("a/{{name}}", "x/y", None, ""),
        ("a/{{name}}", "*", None, "*"),
        ("a/{{name}}*", "+", None, "+"),
        ("+/{{id}}/+/{{name}}/+*", "x", None, ""),
        ("a/+{{name}}", "", None, "+"),
    ],
)
def test_the_character_that_bars_a_rule(rule: str, name: str, slashes: bool | None, barred: str) -> None:
    flags = {} if slashes is None else {"slashes": slashes}
    path = rule.replace("{{id}}", "e-1").replace("{{name}}", name)
    assert render_rule(rule.replace("{{", "{{identity.entity."), Entity(name=name), **flags) == (path, barred)


def test_keys_of_metadata_can_contain_dots() -> None:
    entity = Entity(aliases={"u": AliasOrGroup("id", "name", {"a.b": "1"}, {"a.b": "2"})})
    assert render("{{identity.entity.aliases.u.metadata.a.b}}", entity) == "1"
    assert render("{{identity.entity.aliases.u.custom_metadata.a.b}}", entity) == "2"
    assert render("{{identity.entity.custom_metadata.a}}", entity) is None


def test_a_filter_path_has_the_key_and_optionally_the_path() -> None:
    check_filter_path("{{.path}}x/{{ .key }}")
    assert fill_filter_path("{{.path}}x/{{ .key }}", "a/", "b") == "a/x/b"
    for template, problem in [
        ("{{.path}}", "must contain"),
        ("{{.key}}{{.a}}", "may only"),
        ("{{{.key}}{", "may only"),
    ]:
        with pytest.raises(ValueError, match=problem):
            check_filter_path(template)

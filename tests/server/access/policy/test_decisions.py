"""ACL decisions for requests to routes, and the other ACL queries that the server makes."""

from types import SimpleNamespace
from typing import Annotated

import pytest
from caveau.framework import Field, Params
from caveau.framework.wire import COMMA_INTS, SECONDS
from caveau.server.access.policy import ACL, parse_policy
from caveau.server.access.policy.control import Control
from caveau.server.access.policy.merged_rule import Decision
from caveau.server.access.policy.paths import can_override
from caveau.server.mounts.path_names import PathName

ROOT = ACL([parse_policy("root", "")], now=0)
ANN = SimpleNamespace(id="e", name="*", metadata={"plus": "+"}, aliases={}, groups=())
NAME = [PathName(1, 0, str.lower)]
CASE_SENSITIVE_NAME = [PathName(1, 0, str.lower, case_sensitive=True)]


class Role(Params):
    token_policies: Annotated[tuple[str, ...], Field("Policies.", aliases=("policies",))] = ()


def route(**flags):
    return SimpleNamespace(
        **{"params": Role, "sudo": False, "any_token": False, "own_account": False, "only_explains": False} | flags
    )


def rule(path, capabilities, settings=""):
    words = ", ".join(f'"{word}"' for word in capabilities.split())
    return f'path "{path}" {{ capabilities = [{words}]\n{settings} }}\n'


def acl(*texts):
    return ACL([parse_policy(f"p{number}", text) for number, text in enumerate(texts)], ANN, now=0)


def control(name="f", controlled="", ttl=0):
    only = f'controlled_capabilities = ["{controlled}"]' if controlled else ""
    return f'control_group = {{ ttl = {ttl}\nfactor "{name}" {{ {only}\nidentity {{ group_names = ["g"] }} }} }}'


def deciders(compiled, **flags):
    """Return ``decide`` and ``decide_without_body`` as callables. They must agree for a rule without conditions."""
    return [
        lambda op, path, names=(): compiled.decide(op, path, route(**flags), names=names),
        lambda op, path, names=(): compiled.decide_without_body(op, path, route(**flags), names),
    ]


def test_all_fields_of_a_decision():
    settings = 'pagination_limit = 3\nlist_scan_response_keys_filter_path = "{{.key}}"'
    compiled = acl(rule("a*", "read scan"), rule("a*", "list sudo", settings))
    common = {"conditional": True, "sudo": True, "path": "a*"}
    listing = {"pagination_limit": 3, "filter_path": "{{.key}}", **common}
    assert compiled.allow("read", "a") == Decision(True, policies=("p0",), **common)
    assert compiled.allow("list", "a") == Decision(True, policies=("p1",), **listing)
    assert compiled.allow("scan", "a", data={"limit": 9}) == Decision(True, policies=("p0",), **listing)
    reason = "the rule does not grant update"
    assert compiled.allow("update", "a") == Decision(
        False, policies=("p0", "p1"), reason=reason, lacks_capability=True, **common
    )
    assert acl(rule("a", "read"), rule("a", "deny")).allow("read", "a").policies == ("p1",)
    assert compiled.sources("a*") == {"p0": ["read", "scan"], "p1": ["list", "sudo"]}
    assert compiled.sources("a") == {}
    assert acl(rule("a", "list")).allow("list", "a") == Decision(True, path="a", policies=("p0",))


def test_a_route_can_require_sudo_or_be_open_to_tokens_without_a_rule():
    compiled = acl(rule("a", "read") + rule("b", "read sudo") + rule("c", "deny"))
    for flags, expected in [({}, "ab"), ({"sudo": True}, "b"), ({"any_token": True}, "abd")]:
        for decide in deciders(compiled, **flags):
            assert [decide("read", path).allowed for path in "abcd"] == [path in expected for path in "abcd"]
            assert decide("help", "b").reason == "unknown operation"
    for decide in deciders(compiled, sudo=True):
        assert decide("read", "a").reason == "the path requires sudo, which the rule does not grant"
        assert decide("read", "d").reason == "no rule for this path"
    for decide in deciders(ROOT, sudo=True):
        assert decide("read", "d").root
    assert compiled.decide("read", "a", None).allowed


@pytest.mark.parametrize(
    ("policy", "allowed"),
    [(rule("mfa/*", "read"), True), (rule("mfa/*", "deny"), False), (rule("mfa/self/*", "read"), False)],
)
def test_only_a_deny_or_a_rule_for_self_service_restricts_the_own_account(policy, allowed):
    for decide in deciders(acl(policy), any_token=True, own_account=True):
        assert decide("update", "mfa/self/enable").allowed is allowed


@pytest.mark.parametrize(
    ("more", "request_", "reason"),
    [
        (
            "min_wrapping_ttl = 9",
            {"wrap_ttl": 8},
            "the response must be wrapped, for no less than the rule's min_wrapping_ttl",
        ),
        ("max_wrapping_ttl = 9", {}, "the response must be wrapped, for no longer than the rule's max_wrapping_ttl"),
        ("max_wrapping_ttl = 9", {"wrap_ttl": 9}, ""),
        ('denied_parameters = { "*" = [] }', {"data": {"n": 1}}, "every parameter is denied"),
        ("denied_parameters = { n = [] }", {"data": {"N": 1}}, "parameter n is denied"),
        ("allowed_parameters = { m = [] }", {"data": {"N": 1}}, "parameter n is not allowed"),
        ('allowed_parameters = { "*" = ["x"] }', {"data": {"*": "y"}}, ""),
        ('required_parameters = ["n"]', {"data": {"n": 1}}, ""),
    ],
)
def test_conditions_apply_once_the_body_is_known(more, request_, reason):
    compiled = acl(rule("a/*", "read") + rule("a/b", "read", more))
    for path in ("a/b", "a//b", "a/b/"):
        decision = compiled.decide("read", path, route(), **request_)
        assert (decision.allowed, decision.reason, decision.path) == (not reason, reason, "a/b")
    assert compiled.allow("read", "a/b", **request_).reason == reason
    assert compiled.decide_without_body("read", "a/b", route()).allowed
    assert (compiled.always_allows("read", "a/b"), compiled.always_allows("read", "a/c")) == (False, True)


@pytest.mark.parametrize(
    ("more", "data", "allowed"),
    [
        ('denied_parameters = { token_policies = ["admin"] }', {"policies": "admin"}, False),
        ('denied_parameters = { token_policies = ["admin"] }', {"policies": "web"}, True),
        ('denied_parameters = { token_policies = ["admin"] }', {"token_policies": "web", "policies": "admin"}, True),
        ('allowed_parameters = { token_policies = ["web-*"], "*" = [] }', {"policies": "web-1,admin"}, False),
        ('allowed_parameters = { token_policies = ["web-*"] }', {"token_policies": "web-1,admin"}, False),
        ('allowed_parameters = { token_policies = ["web-*"] }', {"token_policies": "web-1,web-2"}, True),
        ('allowed_parameters = { token_policies = ["a,b"] }', {"token_policies": "a,b"}, True),
        ('allowed_parameters = { policies = ["web-*"] }', {"policies": "web-1"}, True),
        ('allowed_parameters = { policies = ["a"], token_policies = ["b"] }', {"policies": "a"}, True),
        ('required_parameters = ["policies"]', {"policies": "a"}, True),
        (
            'required_parameters = ["policies"]\ndenied_parameters = { token_policies = ["b"] }',
            {"policies": "b"},
            False,
        ),
        ('required_parameters = ["policies"]\ndenied_parameters = { token_policies = ["b"] }', {"policies": "a"}, True),
    ],
)
def test_conditions_also_apply_to_the_parameters_as_the_engine_reads_them(more, data, allowed):
    compiled = acl(rule("a/*", "update") + rule("a/b", "update", more + "\nmin_wrapping_ttl = 1"))
    for path in ("a/b", "a//b"):
        decision = compiled.decide("update", path, route(), data=data, wrap_ttl=1)
        assert (decision.allowed, "parameter" in decision.reason) == (allowed, not allowed)


@pytest.mark.parametrize(
    ("values", "value", "allowed", "denied"),
    [
        ('["a*"]', "ab", True, True),
        ('["ab*"]', "ax", False, False),
        ('["*ab"]', "xb", False, False),
        ('["*ab*"]', "xaby", True, True),
        ('["*ab*"]', "xay", False, False),
        ('["*ab*"]', "xby", False, False),
        ('["a*"]', "b", False, False),
        ('["*a"]', "b", False, False),
        ('[["a", "b"]]', ["a", "b"], True, True),
        ('[["a", "b"]]', ["a", "c"], False, False),
        ('[["a", "b"]]', ["a"], False, False),
        ('[["a"]]', {"a": "a"}, False, False),
        ('[{ k = "a" }]', {"k": "a"}, True, True),
        ('[{ k = "a" }]', {"k": "b"}, False, False),
        ('[{ k = "a" }]', {"k": "a", "l": "b"}, False, False),
        ('[{ k = "a" }]', ["k"], False, False),
        ('[""]', "", True, True),
        ("[1.5]", "1.5", False, True),
        ('["none"]', None, False, False),
        ('["key"]', "\N{KELVIN SIGN}ey", False, True),  # names are converted to lower case, in which this is "key"
    ],
)
def test_values_of_parameters(values, value, allowed, denied):
    def decide(kind):
        return acl(rule("a", "read", f"{kind}_parameters = {{ n = {values} }}")).allow("read", "a", data={"n": value})

    assert (decide("allowed").allowed, decide("denied").allowed) == (allowed, not denied)


def test_a_limit_is_checked_only_if_the_rule_has_one_and_it_is_a_number():
    compiled = acl(rule("a", "list", "pagination_limit = 1") + rule("b", "list", 'required_parameters = ["n"]'))
    assert compiled.allow("list", "a", data={"limit": 2}).reason == "limit is above the rule's pagination_limit"
    assert compiled.allow("list", "a", data={"limit": "many"}).allowed
    assert compiled.allow("list", "b", data={"limit": 2}).allowed


def test_merged_rules_keep_the_restrictions_of_each():
    first, second = (f'denied_parameters = {{ {name} = ["{value}"] }}' for name, value in ("ax", "by"))
    compiled = acl(rule("a", "read", first), rule("a", "read", second), rule("a", "read", first.replace("x", "z")))
    assert [compiled.allow("read", "a", data={name: value}).allowed for name, value in ("ax", "az", "by", "ay")] == [
        False, False, False, True,
    ]  # fmt: skip
    compiled = acl(rule("a", "read", "min_wrapping_ttl = 20"), rule("a", "read", "min_wrapping_ttl = 10"))
    assert compiled.allow("read", "a", wrap_ttl=10).allowed


def test_the_approvals_that_an_operation_needs():
    texts = [control("reads", "read", 20), control("sudo", "sudo", 10), ""]
    compiled = acl(*(rule("a", "read update sudo", text) for text in texts), rule("b", "read", control("all")))
    reads, sudo = compiled.allow("read", "a").control.required_factors(sudo=True)
    assert (reads.name, sudo.name) == ("reads", "sudo")
    assert compiled.allow("read", "a").control == Control((reads,), (sudo,), 10)
    assert compiled.allow("update", "a").control == Control((), (sudo,), 10)
    assert [factor.name for factor in compiled.allow("read", "b").control.factors] == ["all"]
    assert compiled.allow("update", "b").control is None
    assert not compiled.always_allows("read", "b")
    assert not compiled.always_allows("update", "b")


def test_a_rule_for_any_spelling_of_a_name_applies():
    compiled = acl(rule("u/*", "read list") + rule("u/Ann", "deny") + rule("u/Bob", "update") + rule("u/Cy/", "list"))
    for decide in deciders(compiled):
        assert not decide("read", "u/ann", NAME).allowed
        assert decide("update", "u/bob", NAME).allowed
        assert not decide("list", "u/Ann/").allowed
        assert not decide("update", "u/bob", CASE_SENSITIVE_NAME).allowed
    assert (compiled.capabilities("u/bob", NAME), compiled.capabilities("u/cy/", NAME)) == (["update"], ["list"])
    assert acl(rule("u/Cy/", "read")).capabilities("u/cy", [PathName(1, 0, lambda name: name.lower().strip("/"))]) == [
        "read"
    ]


def test_capabilities_include_sudo_from_a_rule_that_applies_only_to_deletion():
    compiled, names = acl(rule("u/+/", "delete sudo")), [PathName(1, 0, lambda name: name.strip("/"))]
    assert compiled.decide("delete", "u/cy", route(sudo=True), names=names).allowed
    assert compiled.capabilities("u/cy", names) == ["delete", "sudo"]
    assert acl(rule("u/+/", "update sudo")).capabilities("u/cy", names) == ["deny"]


@pytest.mark.parametrize("op", ["read", "delete"])
def test_capabilities_omit_sudo_if_a_listed_operation_lacks_it(op):
    compiled, names = (
        acl(rule("u/+/", f"{op} sudo") + rule("u*", "update")),
        [PathName(1, 0, lambda name: name.strip("/"))],
    )
    assert not compiled.decide("update", "u/cy", route(sudo=True), names=names).allowed
    assert compiled.capabilities("u/cy", names) == [op, "update"]


def test_a_more_specific_rule_for_a_similar_path_can_only_deny():
    compiled = acl(
        rule("u/*", "read list scan") + rule("u/Ann", "deny") + rule("u/Bob", "deny") + rule("u/bob", "read")
        + rule("u/d/", "deny") + rule("u/e/", "update") + rule("u/e", "read") + rule("u/x/*", "deny")
        + rule("u/x/y", "read") + rule("u/*x", "read")
    )  # fmt: skip

    def allowed(op, path, names=()):
        return compiled.decide(op, path, route(), names=names).allowed

    assert [allowed("read", f"u/{name}", CASE_SENSITIVE_NAME) for name in ("ann", "bob", "cy")] == [False, True, True]
    assert [allowed(op, "u//d/") for op in ("list", "scan", "read")] == [False, False, True]
    assert not allowed("list", "u/ann/", CASE_SENSITIVE_NAME)
    assert not allowed("read", "u/x//y")
    assert allowed("update", "u/e/")
    assert not compiled.decide("read", "u//Ann", route()).allowed
    assert compiled.decide("read", "u//Ann", None).allowed
    assert acl(rule("u//*", "read")).decide("read", "u//a", route()).allowed


def test_lists_and_reads_of_one_path_are_cached_separately():
    compiled = acl(rule("a", "read") + rule("a/", "list scan") + rule("b", "list"))
    for _ in range(2):
        assert all(compiled.allow(op, "a").allowed for op in ("read", "list", "scan"))
        assert compiled.allow("list", "b/").allowed
        assert not compiled.allow("read", "a/").allowed


def test_a_rule_that_a_template_value_would_widen_is_named_in_denials():
    star, plus = "a/{{identity.entity.name}}", "b/{{identity.entity.metadata.plus}}/"
    compiled = acl(rule(star, "read") + rule(plus, "list scan") + rule("c", "read"))
    first, second = compiled.blocked
    assert (first.path, first.char, second.path, second.char) == ("a/*", "*", "b/+/", "+")
    message = f'the rule "{star}" of policy "p0" does not apply to ann, because the value of its template contains "*"'
    assert first.explain("ann") == message
    for decide in deciders(compiled):
        assert decide("read", "a/x").reason == "no rule for this path; " + message.replace(" to ann", "")
        assert decide("read", "c").allowed
    assert [compiled.blocked_rule(op, path) for op in ("list", "scan") for path in ("b/x", "b/x/")] == [second] * 4
    denied = compiled.allow("read", "a/*")
    assert (denied.path, denied.policies, compiled.capabilities("a/*")) == ("a/*", ("p0",), ["deny"])


def test_a_barred_rule_concerns_only_the_paths_that_it_would_match():
    plus = "{{identity.entity.metadata.plus}}"
    compiled = acl(
        rule(f"a/{plus}", "list") + rule(f"b/{plus}/", "read") + rule(f"c/{plus}/*", "read") + rule("c/*", "read")
        + rule("c/x/y", "deny")
    )  # fmt: skip
    assert compiled.blocked_rule("list", "a/x/").path == "a/+"
    assert compiled.blocked_rule("read", "b/x") is None
    assert (compiled.capabilities("c/+/"), compiled.capabilities("c/+x")) == (["deny"], ["read"])
    assert compiled.decide_without_body("read", "c/x/z", route()).reason == ""
    assert "does not apply" in compiled.decide("read", "c/x//y", route()).reason


def test_an_expired_policy_or_rule_does_not_hide_the_following_ones():
    text = rule("a/{{identity.entity.metadata.none}}", "read") + rule("b", "read")
    policies = [parse_policy("root", "", expiration=5), parse_policy("p", text, expiration=9)]
    compiled = ACL(policies, ANN, now=5)
    assert (compiled.is_root, compiled.expires_at, compiled.capabilities("b")) == (False, 9, ["read"])


def test_which_paths_the_rules_distinguish():
    compiled = acl(rule("a/b", "read") + rule("c/*", "read"))
    assert (compiled.has_exact_rule("a/b"), compiled.has_exact_rule("c/")) == (True, False)
    assert (compiled.is_uniform("a/"), compiled.is_uniform("c/")) == (False, True)
    assert ACL([parse_policy("root", rule("a/b", "read"))], now=0).is_uniform("a/")
    assert not acl(rule("a/b", "")).grants_under("a/")


def test_the_deny_rules_match_regardless_of_priority():
    text = rule("a/*", "deny") + rule("a/b", "read") + rule("+/c", "deny") + rule("d", "") + rule("e/*", "read")
    text += rule("f/{{identity.entity.name}}", "read")
    denials, denied = acl(text).deny_rules(), ["a/b", "b/c", "d", "f/*"]
    assert [path for path in (*denied, "e/x", "f/x") if denials.find(path)] == denied


EVENTS = 'subscribe_event_types = ["kv*"]\n'


@pytest.mark.parametrize(
    ("rules", "path", "expected"),
    [
        (rule("a/*", "list subscribe", EVENTS), "a/b", True),
        (rule("a/*", "list subscribe", EVENTS), "b", False),
        (rule("a/*", "subscribe", EVENTS), "a/b", False),
        (rule("a/*", "list", EVENTS), "a/b", False),
        (rule("a/*", "list") + rule("a/*", "subscribe", EVENTS), "a/b", True),
        (rule("a/*", "list", EVENTS) + rule("a/*", "subscribe", 'subscribe_event_types = ["x"]'), "a/b", False),
        (rule("a/*", "list subscribe", EVENTS), "a//b", True),
        (rule("a/*", "list subscribe", EVENTS), "b//b", False),
        (rule("a//*", "list subscribe", EVENTS), "a//b", True),
        (rule("a//*", "list subscribe", EVENTS) + rule("a/b*", "deny"), "a//b", True),
        (rule("a/*", "list subscribe", EVENTS) + rule("a/b", "deny"), "a//b", False),
        (rule("a/*", "list subscribe", EVENTS) + rule("a/b", "deny"), "a/b/", True),
        (rule("a/*", "list subscribe", EVENTS + control()), "a/b", False),
        (rule("a/*", "list subscribe", EVENTS + control(controlled="list")), "a/b", False),
        (rule("a/*", "list subscribe read", EVENTS + control(controlled="read")), "a/b", True),
    ],
    ids=lambda value: "rules" if "{" in str(value) else None,
)
def test_subscriptions(rules, path, expected):
    assert acl(rules).may_subscribe(path, "kv/write") is expected
    assert acl(rules).may_subscribe(path, "kv/write", sudo=True) is False
    assert (
        acl(rules, rule("a/*", "sudo"), rule("a//*", "sudo") * ('"a//*"' in rules)).may_subscribe(
            path, "kv/write", sudo=True
        )
        is expected
    )
    assert ROOT.may_subscribe(path, "kv/write", sudo=True)


def test_a_subscription_hides_what_the_list_filter_hides():
    settings = EVENTS + 'list_scan_response_keys_filter_path = "data/{{.path}}-{{.key}}"'
    compiled = acl(rule("a/*", "list subscribe", settings) + rule("data/a/b/-c", "read"))
    assert (compiled.may_subscribe("a/b/c", "kv/write"), compiled.may_subscribe("a/b/d", "kv/write")) == (True, False)


def test_a_list_has_the_rule_for_the_name_of_its_directory():
    for decide in deciders(acl(rule("a", "list"))):
        assert decide("list", "a/").allowed


def test_the_rule_for_the_usual_spelling_can_allow_a_subscription():
    assert acl(rule("a/*", "list") + rule("a/b", "list subscribe", EVENTS)).may_subscribe("a//b", "kv/write")


def test_a_subscription_has_the_rule_that_a_read_of_the_name_has():
    names = [PathName(1, 0, lambda name: name.lower().strip("/"))]
    assert acl(rule("u/Ann/", "list subscribe read", EVENTS)).may_subscribe("u/ann", "kv/write", names=names)


def test_an_acl_is_valid_only_from_the_last_expiration_that_it_ignores():
    rules = [rule(f"a/{second}", "read", f'expiration = "1970-01-01T00:00:{second}Z"') for second in (20, 10)]
    policy = parse_policy("p", "".join(rules))
    assert [ACL([policy], now=now).valid_from for now in (5, 15, 25)] == [None, 10, 20]


def test_a_blocked_rule_with_a_restriction_denies_its_whole_pattern():
    compiled = acl(rule("kv/+/{{identity.entity.metadata.plus}}/a", "read", control()))
    assert compiled.deny_rules().find("kv/data/+/a") is not None


def test_the_rule_for_a_list_is_that_of_the_folder():
    compiled = acl(rule("a", "read") + rule("a/", "list"))
    assert [compiled.rule_for(op, "a").path for op in ("read", "list")] == ["a", "a/"]


def test_a_rule_on_a_parent_decides_a_route_for_the_own_account_if_it_has_the_capability():
    for decide in deciders(acl(rule("identity/*", "read", control())), any_token=True, own_account=True):
        assert decide("read", "identity/self").control is not None


def test_only_root_and_rules_with_event_types_receive_events():
    subscriber = acl(rule("kv/a", "list subscribe", 'subscribe_event_types = ["*"]'))
    assert [each.has_event_rule() for each in (ROOT, subscriber, acl(rule("kv/a", "list")))] == [True, True, False]


def test_a_rule_overrides_a_less_specific_one_but_not_itself():
    assert [can_override("a/+/b", other) for other in ("a/*", "a/+/b")] == [True, False]


def test_a_decision_says_whether_only_a_template_allows_it():
    compiled = acl(rule("a/{{identity.entity.id}}", "read update"), rule("a/e", "read"))
    assert [compiled.allow(op, "a/e").templated for op in ("read", "update")] == [False, True]


class Typed(Params):
    number: Annotated[int, Field("A number.")] = 0
    numbers: Annotated[tuple[int, ...], Field("Numbers.", COMMA_INTS)] = ()
    ttl: Annotated[int, Field("A duration.", SECONDS)] = 0
    switch: Annotated[bool, Field("A boolean.")] = False
    text: Annotated[str, Field("Text.")] = ""


@pytest.mark.parametrize(
    ("name", "pattern", "denied", "allowed"),
    [
        ("number", "1", ["01", "1.0", 1.0, "+1", "0x1", "1e0"], ["10", "one", None, {}]),
        ("numbers", '"1"', ["2,01", [2, 1.0]], ["02,3", []]),
        ("ttl", '"1h"', [3600, "60m", "3600.5s"], ["61m"]),
        ("switch", '"true"', ["t", "1", 2], ["f", 0]),
        ("text", '"1.1"', ["1.1"], ["1.10"]),
    ],
)
def test_a_denied_value_is_denied_in_every_spelling_of_its_type(name, pattern, denied, allowed):
    compiled = acl(rule("a", "update", f"denied_parameters = {{ {name} = [{pattern}] }}"))
    typed = route()
    typed.params = Typed
    decisions = [compiled.decide("update", "a", typed, data={name: value}).allowed for value in denied + allowed]
    assert decisions == len(denied) * [False] + len(allowed) * [True]

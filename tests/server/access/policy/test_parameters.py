"""Parameter constraints apply to other names of a parameter, and to values that a handler derives."""

import itertools
import json
import time
from typing import Annotated

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework import Field, Params, name_wire
from caveau.server.access.policy.parameters import violation
from caveau.server.access.policy.parse import parse_policy
from caveau.tests.server.harness import Server
from caveau.tests.support.csr import csr
from cryptography import x509


@pytest.fixture
async def server():
    server = await Server().start(("pki",))
    yield server
    await server.core.stop()


async def send(server, constraints, path, body):
    policy = f'path "{path}" {{\ncapabilities = ["update"]\n{constraints}\n}}'
    await server.call("update", "sys/policies/acl/test", {"policy": policy})
    token = (await server.call("update", "auth/token/create", {"policies": ["test"]})).auth["client_token"]
    return await server.call("update", path, body, token)


async def is_allowed(server, constraints, path, body):
    try:
        await send(server, constraints, path, body)
    except PermissionDenied:
        return False
    return True


@pytest.mark.parametrize(("constraints", "expected"), [
    ("", True),
    ('denied_parameters = { ip_sans = [] }', False),
    ('denied_parameters = { ip_sans = ["192.0.2.2"] }', True),
    ('allowed_parameters = { "*" = [], ip_sans = ["192.0.2.2"] }', False),
    ('allowed_parameters = { "*" = [], ip_sans = ["192.0.2.*"] }', True),
    ('allowed_parameters = { key_type = [], common_name = [] }', True),
    ('allowed_parameters = { key_type = [], common_name = [] }\ndenied_parameters = { ip_sans = ["::1"] }', False),
    ('allowed_parameters = { key_type = [], common_name = ["192.0.2.1"] }', True),
])  # fmt: skip
async def test_an_address_in_the_common_name_is_judged_as_an_ip_san(server, constraints, expected):
    body = {"common_name": "192.0.2.1", "key_type": "ec"}
    assert await is_allowed(server, constraints, "pki/root/generate/internal", body) == expected


@pytest.mark.parametrize(("constraints", "expected"), [
    ('denied_parameters = { ttl = [] }', False),
    ('denied_parameters = { ttl = [] }\nrequired_parameters = ["lease"]', True),
    ('denied_parameters = { ttl = ["60m"] }', False),
    ('denied_parameters = { ttl = [], lease = ["2h"] }', True),
    ('allowed_parameters = { "*" = [], ttl = ["2h"] }', False),
    ('allowed_parameters = { lease = [], ttl = ["2h"] }', True),
])  # fmt: skip
async def test_a_constraint_covers_the_former_name(server, constraints, expected):
    assert await is_allowed(server, constraints, "auth/token/create", {"lease": "1h"}) == expected


@pytest.mark.parametrize(("name", "expected"), [("\uff41dmin.example", False), ("bücher.example", True)])
async def test_a_denied_name_covers_its_unicode_spellings(server, name, expected):
    constraints, body = 'denied_parameters = { common_name = ["admin.*"] }', {"common_name": name, "key_type": "ec"}
    assert await is_allowed(server, constraints, "pki/root/generate/internal", body) == expected


@pytest.mark.parametrize(("path", "body"), [
    ("issue/any", {"key_type": "ec"}),
    ("sign/any", csr("")),
    ("sign-verbatim", csr("")),
    ("root/sign-intermediate", csr("")),
    ("root/generate/internal", {"key_type": "ec"}),
    ("intermediate/generate/internal", {"key_type": "ec"}),
])  # fmt: skip
async def test_addresses_are_omitted_if_the_rule_never_mentions_ip_sans(server, path, body):
    await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "any", "use_csr_sans": False})
    body = body | {"common_name": "192.0.2.1", "alt_names": "localhost,127.0.0.1", "ttl": "1h"}
    constraints = "allowed_parameters = { " + ", ".join(f"{name} = []" for name in body) + " }"
    response = await send(server, constraints, f"pki/{path}", body)
    if "csr" in response.data:
        result = x509.load_pem_x509_csr(response.data["csr"].encode())
    else:
        result = x509.load_pem_x509_certificate(response.data["certificate"].encode())
    assert list(result.extensions.get_extension_for_class(x509.SubjectAlternativeName).value) == [
        x509.DNSName("localhost")
    ]
    assert any(warning.startswith("127.0.0.1 was left out") for warning in response.warnings)


@pytest.mark.parametrize(("constraints", "body", "expected"), [
    ('denied_parameters = { lease = [] }', {"ttl": "0s"}, True),
    ('allowed_parameters = { "*" = [], lease = ["1h"] }', {"ttl": "0s"}, True),
    ('denied_parameters = { ttl = [] }', {"ttl": "0s"}, False),
    ('denied_parameters = { lease = [] }', {"ttl": "0s", "lease": "1h"}, False),
    ('denied_parameters = { meta = [{ a = "b" }] }', {"meta": "a=b"}, False),
    ('denied_parameters = { meta = [{ a = "b" }] }', {"meta": '{"A": " B"}'}, False),
    ('denied_parameters = { meta = ["a=b"] }', {"meta": {"a": "b"}}, False),
    ('denied_parameters = { meta = [{ a = "b" }] }', {"meta": "a=c"}, True),
    ('denied_parameters = { renewable = [false] }', {"renewable": None}, False),
    ('denied_parameters = { display_name = ["a"] }', {"display_name": "," * 100_000}, True),
    ('denied_parameters = { id = ["a"] }', {"Id": "," * 60_000, "ID": "," * 60_000}, False),
    ('denied_parameters = { ttl = ["1h"] }', {"display_name": "," * 200_000}, True),
    ('allowed_parameters = { policies = ["test"] }', {"policies": "test\n"}, True),
], ids=range(13))  # fmt: skip
async def test_the_parsed_value_is_judged(server, constraints, body, expected):
    assert await is_allowed(server, constraints, "auth/token/create", body) == expected


async def test_clearing_a_stored_limit_is_denied_through_its_legacy_name(server):
    await server.call("update", "auth/token/roles/r", {"token_explicit_max_ttl": "1h"})
    constraints = "denied_parameters = { explicit_max_ttl = [] }"
    assert not await is_allowed(server, constraints, "auth/token/roles/r", {"token_explicit_max_ttl": 0})
    assert await is_allowed(server, constraints, "auth/token/roles/r", {"token_explicit_max_ttl": None})


async def test_only_a_caller_with_the_capability_sees_a_parsing_error(server):
    body = {"num_uses": "many"}
    with pytest.raises(InvalidRequest, match="num_uses"):
        await send(server, "denied_parameters = { num_uses = [1] }", "auth/token/create", body)
    with pytest.raises(PermissionDenied):
        await server.call("update", "auth/token/create", body, await server.token(["default"]))


async def test_clearing_a_stored_policy_document_is_denied_through_its_legacy_name(server):
    await server.call("update", "sys/mounts/aws", {"type": "aws"})
    await server.call("update", "aws/roles/r", {"credential_type": "assumed_role", "policy_document": "{}"})
    assert not await is_allowed(server, "denied_parameters = { policy = [] }", "aws/roles/r", {"policy_document": ""})


SPELLINGS = ["".join(letters) for letters in itertools.product(*({c, c.upper()} for c in "display_name"))]


@pytest.mark.parametrize(("listed", "body"), [
    ([f"name{n}" for n in range(200)], {"Display_name": [True] * 50_000}),
    ([[f"name{n}"] for n in range(200)], {"Display_name": [[]] * 50_000}),
    ([f"name{n}" for n in range(3000)], dict.fromkeys(SPELLINGS, "a")),
], ids=["booleans", "lists", "spellings"])  # fmt: skip
async def test_the_cost_does_not_multiply_the_sizes_of_rule_and_request(server, listed, body):
    constraints, start = f"denied_parameters = {{ display_name = {json.dumps(listed)} }}", time.process_time()
    await is_allowed(server, constraints, "auth/token/create", body)
    assert time.process_time() - start < 3


async def test_a_duration_has_a_limited_length(server):
    with pytest.raises(InvalidRequest, match="ttl"):
        await send(server, 'denied_parameters = { ttl = ["1h"] }', "auth/token/create", {"ttl": "1s" * 500_000})


def test_a_plugin_type_may_fail_on_a_denied_pattern():
    stages = {"dev": "dev", "prod_eu": "prod_eu", "live": "prod_eu"}

    class Deployment(Params):
        stage: Annotated[str, Field("Stage.", name_wire(stages.__getitem__))]

    (rule,) = parse_policy(
        "a", 'path "a" { capabilities = ["update"], denied_parameters = { stage = ["prod_*"] } }'
    ).rules
    violations = [violation(rule, {"stage": stage}, Deployment) for stage in stages]
    assert violations == ["", "parameter stage is denied", "parameter stage is denied"]

"""Parameter constraints apply to other names of a parameter, and to values that a handler derives."""

import pytest
from caveau.framework.errors import PermissionDenied
from caveau.tests.server.harness import Server


@pytest.fixture
async def server():
    server = await Server().start(("pki",))
    yield server
    await server.core.stop()


async def is_allowed(server, constraints, path, body):
    policy = f'path "{path}" {{\ncapabilities = ["update"]\n{constraints}\n}}'
    await server.call("update", "sys/policies/acl/test", {"policy": policy})
    token = (await server.call("update", "auth/token/create", {"policies": ["test"]})).auth["client_token"]
    try:
        await server.call("update", path, body, token)
    except PermissionDenied:
        return False
    return True


@pytest.mark.parametrize(("constraints", "expected"), [
    ("", True),
    ('denied_parameters = { ip_sans = [] }', False),
    ('denied_parameters = { ip_sans = ["192.0.2.2"] }', True),
    ('allowed_parameters = { "*" = [], ip_sans = ["192.0.2.2"] }', False),
    ('allowed_parameters = { "*" = [], ip_sans = ["192.0.2.*"] }', True),
    ('allowed_parameters = { key_type = [], common_name = [] }', False),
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

"""A rule applies to a request that reaches its object through another path."""

import pytest
from caveau.common.errors import NotFound, PermissionDenied
from caveau.tests.server.harness import Server

TUNE, THROUGH_CONFIG = "sys/mounts/auth/people/tune", "sys/mounts/auth/people/config/tune"
APPROVAL = """control_group = { factor "ops" { identity { group_names = ["ops"] approvals = 1 } } }"""


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "program").write_text("")
    return str(tmp_path)


@pytest.fixture
async def server(directory):
    server = await Server(plugin_directory=directory).start()
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    yield server
    await server.core.stop()


async def token_with(server, rules):
    await server.policy("test", "\n".join(f'path "{path}" {{ {rule} }}' for path, rule in rules.items()))
    return await server.token(["test"])


@pytest.mark.parametrize("rule", [
    'capabilities = ["deny"]',
    'capabilities = ["read"]',
    'capabilities = ["update"] denied_parameters = { description = [] }',
    f'capabilities = ["update"] {APPROVAL}',
])  # fmt: skip
async def test_the_rule_for_tuning_an_auth_method_applies_at_its_configuration(server, rule):
    token = await token_with(server, {"sys/mounts/*": 'capabilities = ["update"]', TUNE: rule})
    with pytest.raises(PermissionDenied):
        await server.call("update", THROUGH_CONFIG, {"description": "new"}, token)
    assert (await server.call("read", TUNE)).data["description"] == ""


@pytest.mark.parametrize("rules", [
    {"sys/mounts/*": 'capabilities = ["update"]'},
    {THROUGH_CONFIG: 'capabilities = ["update"]'},
    {THROUGH_CONFIG: 'capabilities = ["update"]', TUNE: 'capabilities = ["read"]'},
    {"sys/mounts/*": 'capabilities = ["update"]', TUNE: 'capabilities = ["update"]'},
])  # fmt: skip
async def test_tuning_at_the_configuration_needs_no_second_rule(server, rules):
    await server.call("update", THROUGH_CONFIG, {"description": "new"}, await token_with(server, rules))
    assert (await server.call("read", TUNE)).data["description"] == "new"


async def test_the_rule_for_a_plugin_type_applies_to_its_numeric_form(server):
    rules = {
        "sys/plugins/catalog/*": 'capabilities = ["update", "sudo"]',
        "sys/plugins/catalog/auth/*": 'capabilities = ["deny"]',
    }
    token, plugin = await token_with(server, rules), {"command": "program", "sha256": "5e" * 32}
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/plugins/catalog/1/mine", plugin, token)
    with pytest.raises(NotFound):
        await server.call("read", "sys/plugins/catalog/auth/mine")
    await server.call("update", "sys/plugins/catalog/3/mine", plugin, token)
    assert (await server.call("read", "sys/plugins/catalog/secret/mine")).data["command"] == "program"

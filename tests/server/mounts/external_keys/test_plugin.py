import pytest
from caveau.common.errors import InvalidRequest

CONFIG = "sys/external-keys/configs/c"


@pytest.mark.parametrize(
    ("plugin", "address", "secret"),
    [
        ("azurekeyvault", "resource", "client_secret"),
        ("gcpckms", "endpoint", "credentials"),
        ("transit", "address", "token"),
    ],
)
async def test_a_stored_secret_is_not_sent_to_another_server(server, plugin, address, secret):
    stored = {"plugin": plugin, address: "https://a.example", secret: "s", "verify": False}
    await server.call("update", CONFIG, stored)
    for other in ("https://b.example", None):
        with pytest.raises(InvalidRequest, match=f"to change {address}, provide {secret} again"):
            await server.call("patch", CONFIG, {address: other, "verify": False})
    await server.call("patch", CONFIG, {address: "https://a.example", "more": "m", "verify": False})
    await server.call("patch", CONFIG, {address: "https://b.example", secret: "t", "verify": False})
    config = (await server.call("read", CONFIG)).data
    assert config == {"plugin": plugin, address: "https://b.example", secret: "(redacted)", "more": "m"}


async def test_a_configuration_without_a_secret_can_change(server):
    await server.call("update", CONFIG, {"plugin": "awskms", "endpoint": "https://a.example", "verify": False})
    await server.call("patch", CONFIG, {"endpoint": "https://b.example", "verify": False})
    assert (await server.call("read", CONFIG)).data["endpoint"] == "https://b.example"


async def test_the_address_cannot_be_changed_by_way_of_another_plugin(server):
    stored = {"plugin": "transit", "address": "https://a.example", "token": "s", "verify": False}
    await server.call("update", CONFIG, stored)
    await server.call("patch", CONFIG, {"plugin": "pkcs11", "verify": False})
    with pytest.raises(InvalidRequest, match="to change address, provide token again"):
        await server.call("patch", CONFIG, {"plugin": "transit", "address": "https://b.example", "verify": False})

"""The ``sys/capabilities`` endpoints report what a token is allowed to do."""

import pytest
from caveau.common.errors import InvalidRequest

RULES = """
path "kv-v1/a" { capabilities = ["read", "list"] }
path "kv-v1/b" { capabilities = ["deny"] }
path "sys/mounts" { capabilities = ["sudo", "read"] }
"""


async def test_capabilities_by_self_token_and_accessor(server):
    await server.policy("p", RULES)
    token = await server.token(["p"])
    accessor = (await server.lookup(token))["accessor"]
    paths = {"paths": ["kv-v1/a", "kv-v1/b", "kv-v1/c", "sys/mounts"]}
    expected = {
        "kv-v1/a": ["list", "read"], "kv-v1/b": ["deny"], "kv-v1/c": ["deny"], "sys/mounts": ["read", "sudo"],
    }  # fmt: skip
    requests = (
        ("sys/capabilities-self", {}, token),
        ("sys/capabilities", {"token": token}, None),
        ("sys/capabilities-accessor", {"accessor": accessor}, None),
    )
    for path, subject, by in requests:
        assert (await server.call("update", path, paths | subject, by)).data == expected


async def test_the_response_for_a_single_path_has_both_formats(server):
    for body in ({"path": "kv-v1/a"}, {"paths": "kv-v1/a"}):
        response = await server.call("update", "sys/capabilities-self", body)
        assert response.data == {"capabilities": ["root"], "kv-v1/a": ["root"]}


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("sys/capabilities-self", {}),
        ("sys/capabilities", {"paths": ["a"]}),
        ("sys/capabilities", {"paths": ["a"], "token": "none"}),
        ("sys/capabilities-accessor", {"paths": ["a"]}),
        ("sys/capabilities-accessor", {"paths": ["a"], "accessor": "none"}),
    ],
)
async def test_invalid_requests_are_rejected(server, path, body):
    with pytest.raises(InvalidRequest):
        await server.call("update", path, body)

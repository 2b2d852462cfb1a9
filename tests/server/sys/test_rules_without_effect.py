"""Writing a policy returns a warning for each rule that cannot match any request."""

from __future__ import annotations

import pytest


async def warnings(server, path: str) -> list[str]:
    response = await server.call(
        "update", "sys/policies/acl/some", {"policy": f'path "{path}" {{ capabilities = ["read"] }}'}
    )
    return list(response.warnings)


@pytest.mark.parametrize("path", ["kv-v2/app", "kv-v2/app/*", "kv-v2/team/+/x", "kv-v2/dat/app"])
async def test_paths_of_version_1_in_version_2(server, path):
    (warning,) = await warnings(server, path)
    assert f'"{path}" has no effect' in warning
    assert f'"kv-v2/data/{path[6:]}"' in warning


@pytest.mark.parametrize(
    "path",
    ["kv-v2/*", "kv-v2*", "kv-v2/+/app", "kv-v2/d*", "kv-v2/data/app", "kv-v2/metadata/", "kv-v1/app", "later/app",
     "+/app", "kv-v2/{{identity.entity.name}}/x", "sys/license/status", "auth/token/create", "*"],
)  # fmt: skip
async def test_rules_that_can_apply(server, path):
    assert await warnings(server, path) == []


async def test_a_misspelt_path_of_another_engine(server):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    assert await warnings(server, "pki/isue/web") == [
        'The rule for "pki/isue/web" has no effect, because the pki engine at pki/ has no such path.'
    ]

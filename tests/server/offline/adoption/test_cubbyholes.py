"""Migration of cubbyholes and of wrapped responses."""

import base64
import hashlib
import json
from typing import Any

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.messages import Response
from caveau.server.offline.adoption.migration import migrate_server
from caveau.server.offline.adoption.old_namespace import OldNamespace
from caveau.server.offline.adoption.old_server import OldServer
from caveau.server.offline.adoption.report import Report
from caveau.server.offline.adoption.tokens import migrate_tokens
from caveau.tests.server.harness import Server
from caveau.tests.server.offline.adoption.old_tokens import SECOND, name, signed, token
from caveau.tests.support.adopting import PlainBarrier, adopt, old_server

ID, CUSTOM_ID = "hvs." + "a" * 24, "chosen-by-a-user"
MOUNT = {"table": "mounts", "path": "cubbyhole/", "type": "cubbyhole", "uuid": "cubby-uuid", "accessor": "cubbyhole_1"}
CUBBYHOLES = {"core/local-mounts/cubby-uuid": MOUNT}
WRAPPED_RESPONSE = {
    "request_id": "1", "lease_id": "", "renewable": False, "lease_duration": 0, "data": {"x": "1"}, "wrap_info": None,
    "warnings": None, "auth": None,
}  # fmt: skip


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.core.stop()


async def test_tokens_find_their_cubbyholes(server):
    salted = hashlib.sha1(f"cubby-uuid{name(CUSTOM_ID)}".encode()).hexdigest()
    await adopt(server, token(ID) | token(CUSTOM_ID, cubbyhole_id="") | CUBBYHOLES | {
        f"logical/cubby-uuid/of-{ID}/a/b": {"v": 1},
        f"logical/cubby-uuid/of-{ID}/c": {"v": 2},
        f"logical/cubby-uuid/{salted}/c": {"v": 3},
    })  # fmt: skip

    async def read(path: str, text: str) -> Any:
        return json.loads(orjson.dumps((await server.call("read", path, token=text)).data))

    assert (await server.call("list", "cubbyhole", token=signed(ID))).data == {"keys": ["a/", "c"]}
    assert await read("cubbyhole/a/b", ID) == {"v": 1}
    assert await read("cubbyhole/c", CUSTOM_ID) == {"v": 3}
    await server.call("update", "auth/token/revoke", {"token": ID})
    assert len([key for key in await server.plain() if "/sys/cubbyhole/" in key]) == 1


def wrapping_entries() -> dict[str, Any]:
    wrap_info = {"creation_path": "legacy/a", "creation_time": "2025-06-15T14:56:40.5Z", "creation_ttl": 3600 * SECOND}
    return token(ID, policies=["response-wrapping"], num_uses=1, path="legacy/a") | CUBBYHOLES | {
        f"logical/cubby-uuid/of-{ID}/response": {"response": json.dumps(WRAPPED_RESPONSE)},
        f"logical/cubby-uuid/of-{ID}/wrapinfo": wrap_info,
    }  # fmt: skip


def as_jwt(id_: str) -> str:
    """Return the wrapping token in the JWT format, which clients can request."""
    parts = ({"alg": "ES512"}, {"jti": id_, "type": "wrapping"})
    return (
        ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts) + ".c2ln"
    )


@pytest.mark.parametrize("text", [ID, signed(ID), as_jwt(ID)])
async def test_a_wrapped_response_is_unwrapped_once(server, text):
    await adopt(server, wrapping_entries())
    wrap_info = (await server.call("update", "sys/wrapping/lookup", {"token": text}, token="")).data
    assert (wrap_info["creation_path"], wrap_info["creation_ttl"]) == ("legacy/a", 3600)
    response: Response = await server.call("update", "sys/wrapping/unwrap", token=text)
    assert response.data["data"] == {"x": "1"}
    with pytest.raises(InvalidRequest, match="wrapping token is not valid or does not exist"):
        await server.call("update", "sys/wrapping/unwrap", token=text)


async def test_a_wrapped_response_can_be_rewrapped(server):
    await adopt(server, wrapping_entries())
    rewrapped = await server.call("update", "sys/wrapping/rewrap", {"token": ID})
    assert rewrapped.wrap_info.creation_path == "legacy/a"
    response = await server.call("update", "sys/wrapping/unwrap", token=rewrapped.wrap_info.token)
    assert response.data["data"] == {"x": "1"}


class NamespaceBarrier(PlainBarrier):
    """The barrier of a namespace with its own seal, which decrypts no entries outside namespaces."""

    def get(self, key: str) -> bytes | None:
        return super().get(key) if key.startswith("namespaces/") else None


@pytest.mark.parametrize("own_seal", [False, True])
async def test_cubbyholes_in_other_namespaces(server, own_seal):
    """A token of a namespace can have a cubbyhole in each namespace below."""
    await server.call("update", "sys/namespaces/team")
    namespace = server.core.namespaces.tree.by_path("team/")
    prefix, child = f"namespaces/{namespace.uuid}/", f"s.{'b' * 24}.{namespace.id}"
    mount = MOUNT | {"uuid": "inner-uuid", "type": "ns_cubbyhole"}
    old = old_server(token(ID, policies=["root"]) | token(child, prefix=prefix, namespace_id=namespace.id) | {
        f"{prefix}core/local-mounts/inner-uuid": mount,
        f"{prefix}logical/inner-uuid/of-{ID}/a": {"v": 1},
        f"{prefix}logical/inner-uuid/of-{child}/a": {"v": 2},
    })  # fmt: skip
    await migrate_server(old, server.tenant)
    inner = OldServer(old.copy, NamespaceBarrier(old.copy), old) if own_seal else old
    await migrate_tokens(OldNamespace(inner, prefix, await server.core.namespaces.tenant(namespace), Report()))
    for text, value in ((ID, 1), (child, 2)):
        response = await server.call("read", "cubbyhole/a", token=text, namespace="team/")
        assert json.loads(orjson.dumps(response.data)) == {"v": value}
        await server.call("update", "auth/token/revoke", {"token": text})
    assert not [key for key in await server.plain() if "/sys/cubbyhole/" in key or "/visited/" in key]

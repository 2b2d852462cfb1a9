"""Fields that Vault returns in one format but accepts in another are converted before they are written."""

from collections.abc import Mapping
from typing import Any

import pytest
from caveau.server.apply.permissions import EmptyServer
from caveau.server.apply.server_view import ServerView


class RecordingApi(EmptyServer):
    """A fake API that records writes. It has one mount of each type, at a path that differs from the type's name."""

    def __init__(self) -> None:
        self.written: dict[str, Mapping[str, Any]] = {}

    async def read(self, path: str) -> Any:
        kinds = {"sys/mounts": ("pki", "rabbitmq"), "sys/auth": ("gcp", "radius", "userpass")}.get(path, ())
        return {f"own-{kind}/": {"type": kind} for kind in kinds}

    async def write(self, path: str, data: Mapping[str, Any]) -> dict[str, Any]:
        self.written[path] = data
        return {}


@pytest.mark.parametrize(
    ("path", "shown", "written"),
    [
        ("own-rabbitmq/roles/web", {"tags": "a", "vhosts": {"/": {"read": ".*"}}},
         {"tags": "a", "vhosts": '{"/": {"read": ".*"}}'}),
        ("own-pki/config/cluster", {"path": "https://a.example", "aia_path": ""}, {"path": "https://a.example"}),
        ("auth/own-gcp/role/web", {"bound_labels": {"a": "b"}}, {"bound_labels": ["a:b"]}),
        ("auth/own-radius/config", {"unregistered_user_policies": ["a", "b"]}, {"unregistered_user_policies": "a,b"}),
        ("auth/own-userpass/users/ann", {"token_policies": ["a"]}, {"token_policies": ["a"]}),
    ],
)  # fmt: skip
async def test_fields_are_converted_to_the_request_format(path: str, shown: dict[str, Any], written: dict[str, Any]):
    api = RecordingApi()
    present = ServerView(api, {})
    await present.refresh()
    await (await present.resource(path, shown)).write(shown, None)
    assert api.written == {path: written}


async def test_lockouts_are_tuned_after_the_mount_is_enabled():
    api, path = RecordingApi(), "sys/auth/people"
    fields = {"type": "userpass", "config": {"user_lockout_config": {"user_lockout_threshold": 7}}}
    await (await ServerView(api, {}).resource(path, fields)).write(fields, None)
    assert api.written == {path: fields, f"{path}/tune": {"user_lockout_config": {"lockout_threshold": 7}}}

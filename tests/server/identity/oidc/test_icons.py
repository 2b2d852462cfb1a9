"""The name and the icon with which users see an application."""

import base64
import io

import pytest
from caveau.tests.server.identity.oidc.test_applications import APP, applications
from caveau.tests.server.identity.oidc.test_prompt import check
from PIL import Image


def image(size=(1, 1), kind="PNG", suffix=b""):
    file = io.BytesIO()
    Image.new("1", size).save(file, kind)
    return base64.encodebytes(file.getvalue() + suffix).decode()  # with line breaks, as from the base64 command


async def test_they_are_kept_until_they_are_removed(provider):
    server, appearance = provider.server, {"display_name": "Family photos", "icon": image()}
    before = await server.read("oidc/client/app")
    await server.write("oidc/client/app", **appearance)
    await server.write("oidc/client/app", assignments=list(before["assignments"]))
    assert await server.read("oidc/client/app") == before | appearance
    assert await applications(provider) == [APP[0] | appearance]
    assert (await check(provider))["client_name"] == "Family photos"
    await server.write("oidc/client/app", display_name="", icon="")
    assert await server.read("oidc/client/app") == before
    assert not before.keys() & appearance.keys()


async def test_deleting_a_client_deletes_its_icon(provider):
    await provider.server.write("oidc/client/app", icon=image())
    assert [key for key in await provider.server.keys_stored() if "/oidc/icon/" in key]
    await provider.server.call("delete", "identity/oidc/client/app")
    assert not [key for key in await provider.server.keys_stored() if "/oidc/icon/" in key]


async def test_an_icon_that_an_older_release_left_behind_does_not_pass_to_a_new_client(provider, monkeypatch):
    server = provider.server
    await server.write("oidc/client/photos", client_id="photos", icon=image())
    monkeypatch.setattr("caveau.server.identity.oidc.clients.set_icon", lambda *arguments: None)
    await server.call("delete", "identity/oidc/client/photos")
    await server.write("oidc/client/photos", client_id="photos")
    assert "icon" not in await server.read("oidc/client/photos")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"icon": base64.b64encode(b"<svg><script>alert(1)</script></svg>").decode()}, "must be a PNG"),
        ({"icon": "https://example.com/é.png"}, "must be a PNG"),
        ({"icon": image(kind="GIF")}, "must be a PNG"),
        ({"icon": image(suffix=b"<script>")}, "must be a PNG"),
        ({"icon": image((513, 1))}, "512 pixels"),
        ({"icon": image(suffix=bytes(50_000))}, "64 KiB"),
        ({"display_name": "x" * 65}, "64 characters"),
    ],
    ids=["svg", "url", "gif", "appended", "wide", "large", "long name"],
)
async def test_anything_else_is_ignored_with_a_warning(provider, settings, message):
    response = await provider.server.call("update", "identity/oidc/client/app", {"id_token_ttl": 77, **settings})
    assert message in response.warnings[0]
    assert (await provider.server.read("oidc/client/app"))["id_token_ttl"] == 77
    assert await applications(provider) == APP


async def test_a_protected_application_keeps_its_icon_at_a_new_address(provider):
    server = provider.server
    await server.write("oidc/client/wiki", protected_address="https://old.example", icon=image())
    await server.write("oidc/client/wiki", protected_address="https://new.example")
    assert (await server.call("read", "identity/oidc/client/wiki")).data["icon"] == image()

"""Tests for the events that report changes and failures in Azure."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.auth.microsoft_graph import error
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed


async def test_events(mount):
    shop = mount.microsoft.directory.add_application("shop")

    def deny(step):
        raise error(403, "Authorization_RequestDenied")

    async with serving(mount.server) as client, subscribed(client, "azure/*") as subscriber:
        await mount.configure()
        await mount.role()
        await mount.role()
        await mount("read", "creds/web")
        await mount("update", "static-roles/shop", application_object_id=shop["id"])
        mount.microsoft.meddle = deny
        for op, path in (("read", "creds/web"), ("update", "rotate-role/shop")):
            with pytest.raises(InvalidRequest):
                await mount(op, path)
        mount.microsoft.meddle = lambda _: None
        await mount("delete", "roles/web")
        events = await subscriber.types_and_metadata(8)
    assert [type_ for type_, _ in events] == [
        "azure/config-write", "azure/role-create", "azure/role-update", "azure/creds-create", "azure/rotate",
        "azure/creds-create-fail", "azure/rotate-fail", "azure/role-delete",
    ]  # fmt: skip
    assert events[4][1]["data_path"] == "azure/static-creds/shop"

"""The routes that enable audit devices and use their salts."""

import asyncio
import os

import pytest
from caveau.common.errors import InvalidRequest, PreconditionFailed
from caveau.tests.server.harness import Server


async def test_the_configuration_can_forbid_new_devices():
    server = await Server(unsafe_allow_api_audit_creation=False).start()
    with pytest.raises(InvalidRequest, match="cannot enable audit device via API"):
        await server.call("update", "sys/audit/a", {"type": "file", "options": {"file_path": "discard"}})
    await server.core.stop()


async def test_doubtful_options_cause_warnings_and_each_device_has_its_own_salt(server, tmp_path):
    path = await asyncio.to_thread(os.path.relpath, tmp_path / "audit")
    await server.call("update", "sys/audit/a", {"type": "file", "options": {"file_path": path}})
    with pytest.raises(InvalidRequest, match="file_path already in use"):
        await server.call("update", "sys/audit/b", {"type": "file", "options": {"file_path": path}})
    options = {"file_path": f"{path}2", "socket_type": "udp"}
    device = {"type": "file", "options": options}
    response = await server.call("update", "sys/audit/b", device, headers={"X-Caveau-Advice": "true"})
    for text, warning in zip(("relative", "UDP", "unrecognized"), response.warnings, strict=True):
        assert text in warning
    a, again, b = [(await server.call("update", f"sys/audit-hash/{name}", {"input": "x"})).data for name in "aab"]
    assert a == again != b


async def test_a_creation_reports_an_existing_device(server):
    device, new = {"type": "file", "options": {"file_path": "discard"}}, {"If-None-Match": "*"}
    await server.call("update", "sys/audit/a", device, headers=new)
    with pytest.raises(PreconditionFailed):
        await server.call("update", "sys/audit/a", device, headers=new)

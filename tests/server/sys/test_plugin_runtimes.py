"""Container runtimes for plugins are not supported, so registering one is rejected."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, UnsupportedPath

RUNTIME = "sys/plugins/runtimes/catalog/container/gvisor"


async def test_no_runtime_can_be_registered(server):
    with pytest.raises(InvalidRequest, match="cannot register a plugin runtime"):
        await server.call("update", RUNTIME, {"oci_runtime": "runsc"})
    for op in ("read", "delete"):
        with pytest.raises(NotFound):
            await server.call(op, RUNTIME)
    for op in ("read", "list"):
        assert (await server.call(op, "sys/plugins/runtimes/catalog")).data == {"runtimes": []}
    with pytest.raises(InvalidRequest, match="not a supported"):
        await server.call("list", "sys/plugins/runtimes/catalog", {"type": "vm"})
    with pytest.raises(UnsupportedPath):
        await server.call("read", "sys/plugins/runtimes/catalog/vm/gvisor")

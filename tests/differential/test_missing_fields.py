"""If Vault or OpenBao has a request field that restricts access, Caveau either enforces it too or rejects it.

``missing_fields.txt`` lists the fields, with their paths, that the OpenAPI documents of Vault 2.0.1 and OpenBao 2.7.2
declare and that Caveau lacked when the file was written. Unknown fields are ignored with a warning, so each row either
explains why ignoring the field loosens no restriction, or states that the field is rejected.
"""

import re
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.params import Params
from caveau.tests.server.harness import Server

ROWS = [line.split(" | ") for line in Path(__file__).with_name("missing_fields.txt").read_text().splitlines()]


def update_params_class(server: Server, path: str) -> type[Params]:
    """Return the parameter class of the update operation at ``path``, in which ``{}`` stands for any name."""
    mount, rest = server.tenant.router.match(path.removeprefix("/"))
    for route in mount.engine.routes:
        if route.op == "update" and rest in (re.sub(r"\{\w+\}", "{}", template) for template in route.openapi_paths()):
            return route.params
    raise AssertionError(f"Caveau does not write to {path} any more")


@pytest.fixture
async def server():
    test_server = await Server().start()
    for path in {path.removeprefix("/") for _, _, paths in ROWS for path in paths.split()}:
        first, second = path.split("/")[:2]
        mount_path, type_ = (f"auth/{second}", second) if first == "auth" else (f"mounts/{first}", first)
        if (
            first not in ("sys", "identity")
            and test_server.tenant.router.match(f"{mount_path.removeprefix('mounts/')}/") is None
        ):
            options = {"options": {"version": "2"}} if type_ == "kv-v2" else {}
            await test_server.call("update", f"sys/{mount_path}", {"type": type_.removesuffix("-v2"), **options})
    yield test_server
    await test_server.core.stop()


async def test_no_restriction_is_ignored(server):
    for name, reason, paths in ROWS:
        for path in paths.split():
            params = update_params_class(server, path)
            if name in params.specs:  # Caveau has since implemented the field.
                continue
            if reason == "refused":
                captures = {spec.name: "x" for spec in params.specs.values() if spec.required}
                with pytest.raises(InvalidRequest, match=name):
                    params.load({name: "x"}, captures)
                for empty_value in (None, "", [], False, 0):  # Terraform sends unset fields as empty values.
                    assert params.load({name: empty_value}, captures)[1] == []
            else:
                assert name not in params.refused
                assert len(reason) > 5

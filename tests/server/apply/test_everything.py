"""Declarative configuration supports every kind of object, in all engines and auth methods."""

import asyncio
from pathlib import Path
from typing import Any

import pytest
import yaml
from caveau.server.apply.exporter import Exporter, write_files
from caveau.server.apply.internal_api import InternalApi
from caveau.server.apply.references import escape_references
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import on_disk
from caveau.tests.support.peers import REFUSING_ADDRESS

from .applying import ApplyHarness

NOT_EXPORTABLE = {
    "auth/radius/config",
    "auth/userpass/users/ann",
    "auth/userpass/users/ben",
    "consul/config/access",
    "nomad/config/access",
    "totp/keys/ann",
}
"""Objects that need a password or a key, which the source server does not return."""


async def export(server: Server, directory: Path) -> ApplyHarness:
    """Export the server's configuration and secrets to ``directory``, and return a harness for those files."""
    exporter = Exporter(InternalApi(server.core.handle, server.root))
    await asyncio.to_thread(write_files, directory, (await exporter.files()).items(), 0o644)
    secrets = [(name, escape_references(objects)) async for name, objects in exporter.secrets()]
    await asyncio.to_thread(write_files, directory, secrets, 0o600)
    return ApplyHarness(server, directory)


def load_objects(directory: Path) -> dict[str, Any]:
    """Return all objects that the files declare, keyed by file and path."""
    return {
        f"{path.relative_to(directory)}: {name}": fields
        for path in directory.rglob("*.yaml")
        for name, fields in yaml.safe_load(path.read_text()).items()
        if name not in NOT_EXPORTABLE
    }


async def test_a_server_with_namespaces_is_exported(tmp_path: Path):
    server = await Server().start()
    await server.call("update", "sys/namespaces/team", {"custom_metadata": {"owner": "ann"}})
    home = await export(server, tmp_path)
    objects = await asyncio.to_thread(load_objects, tmp_path)
    assert objects["server.yaml: sys/namespaces/team"] == {"custom_metadata": {"owner": "ann"}}
    assert await home.plan() == []


async def test_names_that_look_like_references_are_exported(tmp_path: Path):
    server = await Server().start(("kv-v2",))
    await server.call("update", "kv-v2/data/${home}", {"data": {"${user}": "${password}"}})
    assert await (await export(server, tmp_path)).plan() == []


async def test_credentials_that_the_server_returns_are_not_exported(tmp_path: Path):
    server = await Server().start(("database",))
    connection = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": f"postgresql://{{{{username}}}}@{REFUSING_ADDRESS}/shop",
        "username": "vault",
        "tls_certificate_key": "hunter2",
        "verify_connection": False,
    }
    await server.call("update", "database/config/shop", connection)
    options = {"file_path": str(tmp_path / "audit.log"), "headers": '{"Authorization": "hunter3"}'}
    await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    home = await export(server, tmp_path / "files")
    objects = str(await asyncio.to_thread(load_objects, tmp_path / "files"))
    assert "postgresql-database-plugin" in objects
    assert "audit.log" in objects
    assert "hunter" not in objects
    assert await home.plan() == []


async def test_limits_that_are_easily_overlooked_are_exported(tmp_path: Path):
    server = await Server().start()
    for name in ("azure", "kubernetes", "userpass"):
        await server.call("update", f"sys/auth/{name}", {"type": name})
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    written: dict[str, dict[str, Any]] = {
        "auth/azure/config": {"tenant_id": "t", "resource": "r", "retry_delay": 8},
        "auth/kubernetes/config": {"kubernetes_host": "https://127.0.0.1:1", "disable_local_ca_jwt": True,
                                   "disable_iss_validation": False, "issuer": "kubernetes"},
        "sys/quotas/config": {"rate_limit_exempt_paths": []},
        "sys/quotas/rate-limit/all": {"rate": 1000, "inheritable": False},
        "identity/oidc/key/default": {"allowed_client_ids": []},
        "pki/roles/web": {"key_usage": []},
    }  # fmt: skip
    for path, fields in written.items():
        await server.call("update", path, fields)
    await server.call("update", "sys/auth/token/tune", {"max_lease_ttl": 3600})
    await server.call("update", "auth/userpass/users/ann", {"password": "hunter2"})
    entity = (await server.call("update", "auth/userpass/login/ann", {"password": "hunter2"})).auth["entity_id"]
    await server.call("update", f"identity/entity/id/{entity}", {"disabled": True})
    home = await export(server, tmp_path)
    objects = await asyncio.to_thread(load_objects, tmp_path)
    for path, fields in written.items():
        file = {"sys": "server", "identity": "identity", "pki": "mounts/pki"}.get(
            path.partition("/")[0], path.rpartition("/")[0]
        )
        assert objects[f"{file}.yaml: {path}"].items() >= fields.items()
    assert objects["auth/token.yaml: sys/auth/token"]["config"] == {"max_lease_ttl": 3600}
    assert {"disabled": True, "metadata": {}, "policies": []} in objects.values()
    assert await home.plan() == []


@pytest.mark.slow
async def test_a_second_run_changes_nothing_and_an_export_describes_the_same_server(tmp_path: Path, everything: str):
    async with on_disk("sqlite", tmp_path / "old") as old, on_disk("sqlite", tmp_path / "new") as new:
        home = ApplyHarness(old, tmp_path / "files").file("home.yaml", everything)
        assert len(await home.apply()) > 70
        assert await home.plan() == []

        await old.call(
            "update", "auth/userpass/login/ben", {"password": "hunter2"}, token=""
        )  # The login creates an entity.
        assert await (await export(old, tmp_path / "first")).plan() == []
        rejected = await ApplyHarness(new, tmp_path / "first").rejections()
        assert {name for name, _ in rejected} == NOT_EXPORTABLE
        await export(new, tmp_path / "second")
        first, second = [await asyncio.to_thread(load_objects, tmp_path / name) for name in ("first", "second")]
        assert len(first) > 60
        assert "identity/entity/name/entity_" not in str(first)
        assert first == second


def test_a_file_that_is_written_in_parts_is_one_document(tmp_path: Path):
    objects = {f"kv/{number}": {"text": text} for number, text in enumerate(("a\n\n", "b\n...\n", "...", "\n", "c"))}
    assert write_files(tmp_path, [("secrets/kv", {path: data}) for path, data in objects.items()], 0o600) == 1
    assert yaml.safe_load((tmp_path / "secrets/kv.yaml").read_text()) == objects


async def test_an_export_warns_about_a_reviewer_token_that_it_cannot_read():
    server = await Server().start()
    await server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    config = {"kubernetes_host": "https://127.0.0.1:1", "disable_local_ca_jwt": True}
    warnings = []
    for secret in ({}, {"token_reviewer_jwt": "e30.e30.c2ln"}):
        await server.call("update", "auth/kubernetes/config", config | secret)
        exporter = Exporter(InternalApi(server.core.handle, server.root))
        await exporter.files()
        warnings.append(
            [warning for warning in exporter.warnings if "token_reviewer_jwt of auth/kubernetes" in warning]
        )
    assert list(map(len, warnings)) == [0, 1]


async def test_a_second_export_restores_the_safeguards_of_roles(tmp_path: Path):
    old, new = await Server().start(), await Server().start()
    for path in ("mounts/pki", "auth/approle", "auth/aws"):
        await old.call("update", f"sys/{path}", {"type": path.partition("/")[2]})
    await old.call("update", "auth/aws/role/web", {"bound_iam_principal_arn": "arn:aws:iam::123456789012:*"})
    for is_open in (True, False):
        await old.call("update", "pki/roles/web", {"allow_any_name": is_open, "enforce_hostnames": not is_open})
        await old.call("update", "auth/approle/role/web", {"bind_secret_id": not is_open, "token_bound_cidrs": "::1"})
        await export(old, tmp_path / str(is_open))
        await ApplyHarness(new, tmp_path / str(is_open)).apply()
        for path in ("pki/roles/web", "auth/approle/role/web"):
            assert (await new.call("read", path)).data == (await old.call("read", path)).data


async def test_an_export_omits_the_flag_that_a_transit_key_cannot_lose():
    server = await Server().start()
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/app", {})
    files = await Exporter(InternalApi(server.core.handle, server.root)).files()
    assert files["mounts/transit"]["transit/keys/app"] == {}

"""Requests that Vault rejects, but that worked with a release and harm nobody, succeed with a warning."""

from __future__ import annotations

import asyncio
import json

import pytest
from caveau.tests.server.harness import Server

DATA = "aGVsbG8="


@pytest.fixture
async def server():
    started = await Server(unsafe_allow_api_audit_creation=True).start(("transit", "pki"))
    yield started
    await started.seal()


@pytest.mark.parametrize(
    ("path", "body", "warning"),
    [
        ("transit/encrypt/aes", {"plaintext": DATA, "padding_scheme": "oaep"}, "padding scheme has no effect"),
        ("transit/random", {"drbg": "x"}, "drbg"),
        ("sys/mounts/totp", {"type": "totp", "config": {"plugin_version": "v9.9.9"}}, '"v9.9.9" was ignored'),
        ("pki/config/auto-tidy", {"min_startup_backoff_duration": 1000}, "min_startup_backoff_duration"),
        ("pki/config/auto-tidy", {"min_startup_backoff_duration": 0}, "min_startup_backoff_duration"),
        (
            "auth/kubernetes/config",
            {"kubernetes_host": "http://127.0.0.1:1", "kubernetes_ca_cert": "x", "disable_local_ca_jwt": True},
            "no valid certificates",
        ),
    ],
)
async def test_the_request_succeeds_with_a_warning(server, path, body, warning):
    await server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    (actual,) = (await server.call("update", path, body)).warnings
    assert warning in actual


async def test_a_symmetric_key_ignores_the_padding_scheme(server):
    ciphertext = (await server.call("update", "transit/encrypt/aes", {"plaintext": DATA})).data["ciphertext"]
    await server.policy("rewrap", 'path "transit/rewrap/*" { capabilities = ["update"] }')
    body = {"ciphertext": ciphertext, "decrypt_padding_scheme": "pkcs1v15"}
    rewrapped = await server.call("update", "transit/rewrap/aes", body, await server.token(["rewrap"]))
    body = {"ciphertext": rewrapped.data["ciphertext"], "padding_scheme": "pkcs1v15"}
    decrypted = await server.call("update", "transit/decrypt/aes", body)
    assert decrypted.data == {"plaintext": DATA}
    assert rewrapped.warnings == decrypted.warnings != []


async def test_an_ed25519_key_signs_a_digest_as_data(server):
    await server.call("update", "transit/keys/ed", {"type": "ed25519"})
    plain = await server.call("update", "transit/sign/ed", {"input": DATA})
    single = await server.call("update", "transit/sign/ed", {"input": DATA, "prehashed": True})
    batch = await server.call("update", "transit/sign/ed", {"batch_input": [{"input": DATA}], "prehashed": True})
    assert single.data == plain.data
    assert not plain.warnings
    assert "prehashed has no effect" in single.warnings[0]
    assert batch.warnings == single.warnings


async def test_two_audit_devices_share_a_file(server, tmp_path):
    log = tmp_path / "audit.log"
    for name, condition in (("transit", 'mount_type == "transit"'), ("others", 'mount_type != "transit"')):
        options = {"file_path": str(log), "filter": condition}
        response = await server.call("update", f"sys/audit/{name}", {"type": "file", "options": options})
    assert "same file" in response.warnings[0]
    for path in ("transit/random", "sys/tools/random"):
        await server.call("update", path)
    entries = [json.loads(line) for line in (await asyncio.to_thread(log.read_text)).splitlines()]
    assert [entry["request"]["path"] for entry in entries[-4:]] == ["transit/random"] * 2 + ["sys/tools/random"] * 2

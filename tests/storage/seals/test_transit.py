"""The transit seal, tested against a real server and against malformed responses."""

import asyncio
import contextlib
from collections.abc import Iterator

import hvac
import pytest
from caveau.common.errors import StoreError
from caveau.framework.problems import AdvanceNotice
from caveau.storage.seals import transit, vault_client
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server

from .conformance import ROOT_KEY, Conformance, create_seal
from .fake_kms import KmsFixture, http_response, serve_fixed_response


@pytest.fixture(scope="module")
def kms() -> Iterator[KmsFixture]:
    with (
        caveau_server() as server,
        serve_fixed_response(http_response("200 OK", '{"data": {"pla', missing=40)) as truncating,
    ):
        client = hvac.Client(server.address, token=server.token)
        client.sys.enable_secrets_engine("transit")
        for name in ("unseal", "other"):
            client.secrets.transit.create_key(name)
        revoked = client.auth.token.create(policies=["default"])["auth"]["client_token"]
        client.auth.token.revoke(revoked)
        yield KmsFixture(
            seal="transit",
            config={
                "address": server.address,
                "token": server.token,
                "key_name": "unseal",
                "mount_path": "transit/",
                "disable_renewal": "true",
            },
            other_key={},
            failures={
                "returned 403: (?s:.*)permission denied": {"token": revoked},
                "the response is truncated": {"address": f"http://{truncating}"},
                "cannot be reached: .*refused": {"address": f"http://{REFUSING_ADDRESS}"},
            },
            rotate_key=lambda: client.secrets.transit.rotate_key("unseal"),
            secrets=(server.token, revoked),
        )
        client.adapter.close()


async def test_an_endless_response_does_not_block_startup(monkeypatch) -> None:
    """Each byte arrives within the read timeout, but the response never ends."""
    monkeypatch.setattr(vault_client, "_TIMEOUT_SECONDS", 0.3)

    disconnected = asyncio.Event()

    async def trickle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while True:
                writer.write(b"H")
                await writer.drain()
                await asyncio.sleep(0.05)
        writer.close()
        disconnected.set()

    async with await asyncio.start_server(trickle, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        transit_seal = transit.TransitSeal(f"http://127.0.0.1:{port}", "token", "unseal", "transit")
        with pytest.raises(StoreError, match="cannot be reached: no complete response"):
            await asyncio.wait_for(transit_seal.unwrap(b"vault:v1:x"), 20)
        await asyncio.wait_for(disconnected.wait(), 20)


@pytest.mark.parametrize(("options", "is_reported"), [({"ttl": "1h", "renewable": False}, True), ({}, False)])
async def test_a_token_that_is_not_renewable_is_reported_if_it_expires(kms, options, is_reported) -> None:
    client = vault_client.VaultClient(kms.config["address"], kms.config["token"])
    token = (await asyncio.to_thread(client.request, "PUT", "auth/token/create", options))["auth"]["client_token"]
    seal = transit.TransitSeal(kms.config["address"], token, "unseal", "transit")
    await seal.wrap(ROOT_KEY)
    await seal._renewal_task
    assert ("is not renewable, and cannot unseal the server after 20" in seal.renewal_error) == is_reported
    assert isinstance(seal.renewal_error, AdvanceNotice) == is_reported


class TestTransit(Conformance):
    async def test_an_encrypt_only_token_is_rejected_immediately(self, kms: KmsFixture) -> None:
        """Otherwise operators would notice only when the server fails to unseal after a restart."""

        def create_token() -> str:
            client = hvac.Client(kms.config["address"], token=kms.config["token"])
            client.sys.create_or_update_policy(
                "encrypts", 'path "transit/encrypt/unseal" { capabilities = ["update"] }'
            )
            token: str = client.auth.token.create(policies=["encrypts"])["auth"]["client_token"]
            client.adapter.close()
            return token

        transit_seal = await create_seal(kms, token=await asyncio.to_thread(create_token))
        with pytest.raises(StoreError, match="transit/decrypt/unseal returned 403"):
            await transit_seal.wrap(ROOT_KEY)

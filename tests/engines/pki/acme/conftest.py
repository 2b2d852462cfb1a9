"""Fixtures for a mounted pki engine that serves ACME, and for clients that call it without HTTP."""

import asyncio
import itertools
from urllib.parse import urlsplit

import pytest
from caveau.common.errors import CaveauError
from caveau.engines.pki import Pki
from caveau.framework.messages import Request, Response
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.engines.pki.acme.client import AcmeResponse, Client, b64
from caveau.tests.engines.pki.acme.dns_server import serve_dns

BASE = "https://vault.test/v1/pki"
_OPS = {"GET": "read", "HEAD": "header", "POST": "update"}


class System:
    """A fake of the services that the server provides to an engine."""

    def __init__(self, store, clock):
        self.store, self.clock = store, clock
        self.scheduled, self.clients = [], []

    def signs_listener(self):
        return False

    async def is_chain_revoked(self, certificates):
        return False

    def public_url(self):
        return ""

    def default_ttl(self):
        return 32 * 86400

    max_ttl = default_ttl

    def schedule(self, storage, when, id):
        self.scheduled.append((when, id))

    def count_client(self, storage, names):
        self.clients.append(names)

    async def transact(self, work):
        return await self.store.run(lambda txn: work(PrefixView(txn, "m/")))


class Acme:
    """Test harness for the engine. Call it like any mount. ``client`` returns an ACME client."""

    def __init__(self, mount):
        self.mount, self.clock, self.engine = mount, mount.clock, mount.engine
        self.system = mount.engine.context.system = System(mount.store, mount.clock)
        self._ids = itertools.count(1)

    async def __call__(self, *args, **kwargs):
        return await self.mount(*args, **kwargs)

    async def transport(self, method: str, url: str, body: bytes) -> AcmeResponse:
        """Pass an ACME request to the engine, as the server's HTTP layer would."""
        assert url.startswith(BASE)
        path = urlsplit(url).path.removeprefix(urlsplit(BASE).path + "/")
        op, id_ = _OPS[method], f"request-{next(self._ids)}"
        route, captures = self.engine.match(op, path)
        assert route.writes
        assert not route.auth
        params, _ = self.engine.load(route, captures, {})

        async def handle(txn):
            req = Request(op, path, PrefixView(txn, "m/"), id=id_, body=body)
            return await getattr(self.engine, route.handler)(req, params)

        try:
            response = await self.mount.store.run(handle)
        except CaveauError as error:
            response = error.response or Response(status=error.status, body=b"")
        return AcmeResponse(
            response.status or 200, {"Content-Type": response.content_type, **response.headers}, response.body or b""
        )

    async def client(self, place="", **options) -> Client:
        """Return a client that has fetched the ACME directory. ``place`` is a role or issuer path prefix."""
        return await Client(self.transport, f"{BASE}/{place}acme/directory", **options).start()

    async def account(self, **options) -> Client:
        client = await self.client(**options)
        assert (await client.register()).status == 201
        return client

    async def settle(self, seconds: float = 0) -> None:
        """Advance the clock by ``seconds``, run the scheduled work that is due, and wait for it."""
        self.clock.advance(seconds)
        now = self.clock.time()
        due = [id for when, id in self.system.scheduled if when <= now]
        self.system.scheduled = [(when, id) for when, id in self.system.scheduled if when > now]
        for id in due:
            await self.system.transact(lambda storage, id=id: self.engine.due(storage, id))
        await asyncio.gather(*self.engine._validation_tasks.values())


@pytest.fixture
def names():
    """The DNS server that the mount queries."""
    with serve_dns() as server:
        yield server


@pytest.fixture
async def acme(mount, names):
    acme = Acme(mount(Pki))
    await acme("update", "root/generate/internal", common_name="Root", key_type="ec", ttl="8760h")
    await acme("update", "config/cluster", path=BASE)
    await acme("update", "config/acme", enabled=True, dns_resolver=names.address, allowed_addresses=["127.0.0.0/8"])
    return acme


@pytest.fixture
def prove(acme, names):
    """Return a function ``prove(client, order)`` that completes the dns-01 challenge for each name of an order."""

    async def prove(client, order) -> None:
        import hashlib

        for url in order.json["authorizations"]:
            authorization = (await client.post(url)).json
            if authorization["status"] == "valid":
                continue
            challenge = next(candidate for candidate in authorization["challenges"] if candidate["type"] == "dns-01")
            digest = hashlib.sha256(f"{challenge['token']}.{client.thumbprint}".encode()).digest()
            names.text(f"_acme-challenge.{authorization['identifier']['value']}", b64(digest))
            assert (await client.post(challenge["url"], {})).json["status"] == "processing"
            await acme.settle()

    return prove

"""Fixtures for a mounted pki engine, and helpers for common requests."""

import pytest
from caveau.engines.pki import Pki
from caveau.storage.transactions.prefix import PrefixView
from cryptography import x509

YEAR = 365 * 86400


class System:
    """A fake of the services that the server provides to an engine."""

    def __init__(self, store):
        self.store = store
        self.scheduled = set()

    def default_ttl(self):
        return 32 * 86400

    def signs_listener(self):
        return False

    async def is_chain_revoked(self, certificates):
        return False

    def public_url(self):
        return ""

    def max_ttl(self):
        return 10 * YEAR

    def schedule(self, storage, when, id):
        self.scheduled.add((when, id))

    def unschedule(self, storage, when, id):
        self.scheduled.discard((when, id))

    async def transact(self, work):
        return await self.store.run(lambda txn: work(PrefixView(txn, "m/")))


class PkiMount:
    """A mount with shortcuts: ``post`` and ``get`` return only the response data, and ``raw`` only the body."""

    def __init__(self, mount):
        self.mount = mount
        mount.engine.context.system = System(mount.store)

    def __getattr__(self, name):
        return getattr(self.mount, name)

    async def __call__(self, *args, **fields):
        return await self.mount(*args, **fields)

    async def post(self, path, /, **body):
        return (await self("update", path, body)).data

    async def get(self, path):
        return (await self("read", path)).data

    async def raw(self, path):
        return (await self("read", path)).body

    async def root(self, **fields):
        """Generate a root CA and return the response data. The first one becomes the default issuer."""
        body = {"common_name": "Example Root", "key_type": "ec", "ttl": "87600h", **fields}
        return await self.post(f"root/generate/{body.pop('exported', 'internal')}", **body)

    async def issue(self, role="any", **fields):
        return await self.post(f"issue/{role}", **{"common_name": "a.example.com", "ttl": "1h", **fields})


def certificate(data) -> x509.Certificate:
    return x509.load_pem_x509_certificate((data["certificate"] if isinstance(data, dict) else data).encode())


@pytest.fixture
async def pki(mount):
    harness = PkiMount(mount(Pki))
    yield harness
    await harness.engine.cleanup()


@pytest.fixture
async def ca(pki):
    """A mount with a root CA, and the role ``any``, which allows every name."""
    await pki.root()
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    return pki

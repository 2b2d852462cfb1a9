"""Fixtures for an ssh mount with an issuer, and public keys of users."""

import asyncio

import pytest
from caveau.engines.ssh import Ssh
from caveau.tests.support import rsa_keys
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_ssh_public_identity


def public_key_line(key) -> str:
    """Return the content of the ``.pub`` file for a private key."""
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode() + " ann@example.com\n"


ED25519, EC = (
    public_key_line(ed25519.Ed25519PrivateKey.generate()),
    public_key_line(ec.generate_private_key(ec.SECP384R1())),
)
RSA = public_key_line(rsa_keys.RSA)


class System:
    """A fake of the server's services. ``values`` fills identity templates, e.g. ``{"name": "ann"}`` for
    ``{{name}}``.
    """

    def __init__(self):
        self.values = {}

    def default_ttl(self):
        return 3600

    def max_ttl(self):
        return 86400

    async def fill_template(self, template, client, *, wildcards=False):
        for name, value in self.values.items():
            template = template.replace(f"{{{{{name}}}}}", value)
        return None if "{{" in template else template


class SshMount:
    def __init__(self, mount):
        self.mount = mount
        self.system = mount.engine.context.system = System()

    def __getattr__(self, name):
        return getattr(self.mount, name)

    async def __call__(self, *args, **kwargs):
        return await self.mount(*args, **kwargs)

    async def role(self, **fields):
        """Write the role ``r``, which issues user certificates unless ``fields`` override that."""
        await self("update", "roles/r", {"key_type": "ca", "allow_user_certificates": True, **fields})

    async def sign(self, key=ED25519, **fields):
        """Sign ``key`` with the role ``r``, and return the parsed and verified certificate."""
        signed = (await self("update", "sign/r", {"public_key": key, **fields})).data["signed_key"]
        certificate = load_ssh_public_identity(signed.encode())
        certificate.verify_cert_signature()
        return certificate


@pytest.fixture
def ssh(mount):
    harness = SshMount(mount(Ssh))
    asyncio.run(harness("update", "config/ca", key_type="ed25519"))
    return harness

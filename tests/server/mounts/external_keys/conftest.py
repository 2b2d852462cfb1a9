"""A server with engines that may use external keys."""

import pytest
from caveau.tests.server.harness import Server

CONFIGS = "sys/external-keys/configs"


class ExternalKeysServer(Server):
    """A test server with shortcuts for the external keys API. They all use the configuration named ``keys``."""

    async def configure(self, **settings):
        await self.call("update", f"{CONFIGS}/keys", settings)

    async def use(self, name, mount="transit", **settings):
        """Register the external key ``name`` and grant ``mount`` access to it."""
        await self.call("update", f"{CONFIGS}/keys/keys/{name}", settings)
        await self.call("update", f"{CONFIGS}/keys/keys/{name}/grants/{mount}")

    async def post(self, path, **body):
        return (await self.call("update", path, body)).data

    async def transit_key(self, name, **settings):
        """Create a transit key that is backed by the external key of the same name."""
        await self.use(name, **settings)
        return await self.post(f"transit/keys/{name}", type="external-key", external_key_ref=f"keys:{name}")


@pytest.fixture
async def user(libraries):
    user = ExternalKeysServer(kms_libraries=libraries)
    await user.start(("pki", "transit"))
    yield user
    await user.seal()


@pytest.fixture(scope="session")
def libraries():
    """Return the PKCS #11 libraries, as paths by name. Test modules override this fixture."""
    return {}

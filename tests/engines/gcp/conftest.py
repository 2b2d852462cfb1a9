"""Fixtures for a server with the gcp engine, and for a mock Google Cloud."""

import asyncio

import pytest
from caveau.tests.auth.google import SERVER, google
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.server.harness import Server

SERVICES = (
    "bigquery", "cloudresourcemanager", "compute", "iam", "iamcredentials", "pubsub", "secretmanager", "spanner",
    "storage",
)  # fmt: skip
PROJECT, TOPIC = "cloudresourcemanager/v3/projects/shop", "pubsub/v1/projects/shop/topics/orders"
CONDITION = {"title": "office", "expression": 'request.time < timestamp("2030-01-01T00:00:00Z")'}
BINDINGS = """
resource "//cloudresourcemanager.googleapis.com/projects/shop" {
  roles = ["roles/viewer"]
}
resource "projects/shop/topics/orders" {
  roles = ["roles/pubsub.publisher", "projects/shop/roles/reader"],
}
"""


class Cloud:
    """A mock Google Cloud with a project and a topic whose IAM policies already have unrelated bindings."""

    def __init__(self, mock_google):
        self.google = mock_google
        self.others = {
            PROJECT: [
                {"role": "roles/viewer", "members": ["user:ada@example.com"]},
                {"role": "roles/viewer", "members": ["group:ops@example.com"], "condition": CONDITION},
            ],
            TOPIC: [{"role": "roles/owner", "members": ["user:ada@example.com"]}],
        }
        for resource, bindings in self.others.items():
            mock_google.add_policy(resource, *[dict(binding) for binding in bindings])

    def __getattr__(self, name):
        return getattr(self.google, name)

    @property
    def created(self):
        """The email addresses of all service accounts except the server's and the tests' own."""
        return [email for email in self.accounts if not email.startswith(("caveau@", "web@"))]

    def is_untouched(self):
        """Return whether the engine has left no accounts, keys or bindings behind."""
        policies = {resource: self.policies[resource]["bindings"] for resource in self.others}
        return not self.created and [*self.keys[SERVER]] == ["first"] and policies == self.others


async def wait_for_recovery(server):
    """Wait until all intents of failed requests are recovered."""
    async with asyncio.timeout(60):
        while await server.tenant.intents.all():
            await asyncio.sleep(0.01)  # recovery runs in the background
            server.clock.advance(61)
            await server.reap()


@pytest.fixture
def cloud():
    with only_loopback(GOOGLE_APPLICATION_CREDENTIALS=""), google() as mock_google:
        yield Cloud(mock_google)


async def mount_and_configure(server, cloud):
    cloud.google.now = server.clock.time
    await server.call("update", "sys/mounts/gcp", {"type": "gcp"})
    endpoints = cloud.endpoints(*SERVICES)
    await server.call("update", "gcp/config", {"credentials": cloud.credentials(), "custom_endpoint": endpoints})


@pytest.fixture
async def server(cloud):
    server = await Server().start()
    await mount_and_configure(server, cloud)
    yield server
    await server.seal()

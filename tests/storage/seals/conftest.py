"""Prevents seals from discovering cloud instance metadata or the developer's credentials."""

import os
from collections.abc import Iterator

import pytest
from caveau.tests.auth.loopback import only_loopback

NO_CLOUD_ENVIRONMENT = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "CLOUDSDK_CONFIG": os.devnull,
    "NO_GCE_CHECK": "true",
    "OCI_CONFIG_FILE": os.devnull,
}
PREFIXES = ("AWS_", "AZURE_", "GOOGLE_", "IDENTITY_", "OCI_", "BAO_", "VAULT_")


@pytest.fixture(autouse=True)
def _no_cloud(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for name in os.environ:
        if name.startswith(PREFIXES) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    # These are not left to only_loopback. It exits first, and monkeypatch would then restore stale values for any of
    # them that a test changed.
    for name, value in NO_CLOUD_ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    with only_loopback():
        yield

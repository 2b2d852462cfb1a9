"""KMS clients retry requests that are rate limited."""

import base64
import json

import pytest
from caveau.clouds.server_credentials import ANYWHERE
from caveau.framework.clients.json_api import request_json
from caveau.storage.seals import rest
from caveau.storage.seals.awskms_client import AwsKms
from caveau.storage.seals.vault_client import VaultClient

from .fake_kms import ErrorResponse, serve_json

AWS = {"__type": "ThrottlingException", "message": "Rate exceeded"}


@pytest.fixture
def busy():
    """The URL of a service that rejects the first two requests."""
    errors = [(429, {"errors": ["too many"]}, {"Retry-After": "0"}), (400, AWS, {})]

    def handle(request, body):
        status, problem, headers = errors[request.headers.get("X-Amz-Target") is not None]
        statuses.append(status)
        if len(statuses) <= 2:
            raise ErrorResponse(status, problem, headers)
        return {"KeyId": "k", "CiphertextBlob": base64.b64encode(b"x").decode(), "auth": json.loads(body or "{}")}

    statuses = []
    with serve_json(handle) as address:
        yield f"http://{address}"
    assert len(statuses) == 3


def test_rest(busy):
    url, transport = f"{busy}/encrypt", rest.Transport()
    response = transport.wait(request_json(transport.create_client(), "", "POST", url, body={"plaintext": "eA=="}))
    assert response["auth"] == {"plaintext": "eA=="}


def test_awskms(busy):
    settings = {"region": "eu-west-1", "endpoint": busy, "access_key": "a", "secret_key": "b"}
    kms = AwsKms(rest.Transport(), server_credentials=ANYWHERE, **settings)
    assert kms.call("Encrypt", KeyId="k", Plaintext="eA==")["CiphertextBlob"] == "eA=="


def test_another_vault(busy):
    assert VaultClient(busy, "token").request("PUT", "transit/encrypt/a", {"a": 1})["auth"] == {"a": 1}

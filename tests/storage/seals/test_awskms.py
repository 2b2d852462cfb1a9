"""The AWS KMS seal, tested against moto."""

import json
from collections.abc import Iterator

import pytest
from botocore.session import Session
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals.awskms import AwsKmsSeal
from caveau.tests.support.peers import REFUSING_ADDRESS

from .conformance import ROOT_KEY, Conformance
from .fake_kms import KmsFixture, http_response, serve_fixed_response

SECRET, TOKEN = "wJalrXUtnFEMI/K7MDENG", "FwoGZXIvYXdzEXAMPLE"
EXPIRED = {"__type": "ExpiredTokenException", "message": f"The security token is expired\nThe request had: {TOKEN}"}


@pytest.fixture(scope="session")
def endpoint() -> Iterator[str]:
    from moto.server import ThreadedMotoServer

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    yield "http://{}:{}".format(*server.get_host_and_port())
    server.stop()


@pytest.fixture
def kms(endpoint: str) -> Iterator[KmsFixture]:
    from moto.kms.models import kms_backends

    kms_backends.reset()
    client = Session().create_client(
        "kms", region_name="eu-west-1", endpoint_url=endpoint, aws_access_key_id="a", aws_secret_access_key="b"
    )

    def new_key() -> str:
        return client.create_key()["KeyMetadata"]["KeyId"]

    client.create_alias(AliasName="alias/unseal", TargetKeyId=new_key())
    with (
        serve_fixed_response(http_response("400 Bad Request", json.dumps(EXPIRED))) as rejecting,
        serve_fixed_response(http_response("200 OK", '{"Plaintext": "cnJy', missing=40)) as truncating,
    ):
        yield KmsFixture(
            seal="awskms",
            config={
                "region": "eu-west-1",
                "endpoint": endpoint,
                "access_key": "AKIAEXAMPLE",
                "secret_key": SECRET,
                "session_token": TOKEN,
                "kms_key_id": "alias/unseal",
            },
            other_key={"kms_key_id": new_key()},
            failures={
                "AWS KMS returned ExpiredTokenException: The security token is expired$": {
                    "endpoint": f"http://{rejecting}"
                },
                "AWS KMS cannot be reached: Connection refused": {"endpoint": f"http://{REFUSING_ADDRESS}"},
                "AWS KMS cannot be reached: .*40 more bytes expected": {"endpoint": f"http://{truncating}"},
            },
            rotate_key=lambda: client.update_alias(AliasName="alias/unseal", TargetKeyId=new_key()),
            secrets=(SECRET, TOKEN),
        )


class TestAwsKms(Conformance):
    def test_credentials_may_come_from_the_environment(self, kms, monkeypatch):
        no_credentials = {"access_key": "", "secret_key": "", "session_token": ""}
        with pytest.raises(StoreError, match="no AWS credentials are available"):
            AwsKmsSeal.from_config({**kms.config, **no_credentials}).encrypt(ROOT_KEY)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIAEXAMPLE")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
        seal = AwsKmsSeal.from_config({**kms.config, **no_credentials})
        assert seal.decrypt(*seal.encrypt(ROOT_KEY)) == ROOT_KEY


@pytest.mark.parametrize("source", ["credentials file", "role of the pod"])
def test_credentials_that_only_the_configuration_names(kms, source, monkeypatch, tmp_path):
    config = {**kms.config, "access_key": "", "secret_key": "", "session_token": ""}
    file = tmp_path / "credentials"
    if source == "credentials file":
        file.write_text("[unseal]\naws_access_key_id = AKIAEXAMPLE\naws_secret_access_key = s3cret\n")
        config |= {"shared_creds_filename": str(file), "shared_creds_profile": "unseal"}
    else:
        file.write_text("of the pod")
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", kms.config["endpoint"])
        config |= {"web_identity_token_file": str(file), "role_arn": "arn:aws:iam::123456789012:role/unseal"}
    seal = AwsKmsSeal.from_config(config)
    assert seal.decrypt(*seal.encrypt(ROOT_KEY)) == ROOT_KEY


def test_incomplete_credentials_are_rejected() -> None:
    with pytest.raises(InvalidRequest, match="access_key and secret_key must be set together"):
        AwsKmsSeal.from_config({"kms_key_id": "a", "access_key": "AKIAEXAMPLE"})

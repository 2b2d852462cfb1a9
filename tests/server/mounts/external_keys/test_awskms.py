"""External keys in AWS KMS, as emulated by moto."""

import asyncio
import base64
import json
from types import SimpleNamespace

import pytest
from botocore.session import Session
from caveau.common.errors import InvalidRequest
from caveau.tests.storage.seals.conftest import _no_cloud  # noqa: F401
from caveau.tests.support.peers import REFUSING_ADDRESS
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed

from .conftest import CONFIGS

INPUT = base64.b64encode(b"release 1.0").decode()
SECRET, TOKEN = "wJalrXUtnFEMI/K7MDENG", "FwoGZXIvYXdzEXAMPLE"


def _sign_digest(key, digest, algorithm):
    """Sign a digest as AWS KMS does with MessageType=DIGEST. moto would hash the digest again."""
    hash_ = {"256": hashes.SHA256(), "384": hashes.SHA384(), "512": hashes.SHA512()}[algorithm[-3:]]
    if algorithm.startswith("ECDSA"):
        return key.private_key.sign(digest, ec.ECDSA(Prehashed(hash_)))
    pss = padding.PSS(padding.MGF1(hash_), hash_.digest_size)
    return key.private_key.sign(digest, pss if "PSS" in algorithm else padding.PKCS1v15(), Prehashed(hash_))


@pytest.fixture(scope="module")
def kms():
    """Start moto, and yield its endpoint and the key IDs. ``move`` points ``alias/moved`` at a new key."""
    from moto.kms import utils
    from moto.server import ThreadedMotoServer

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(utils.RSAPrivateKey, "sign", _sign_digest)
        patch.setattr(utils.ECDSAPrivateKey, "sign", _sign_digest)
        server.start()
        endpoint = "http://{}:{}".format(*server.get_host_and_port())
        client = Session().create_client(
            "kms", region_name="eu-west-1", endpoint_url=endpoint, aws_access_key_id="a", aws_secret_access_key="b"
        )

        def create(spec, usage="SIGN_VERIFY"):
            return client.create_key(KeySpec=spec, KeyUsage=usage)["KeyMetadata"]["KeyId"]

        client.create_alias(AliasName="alias/moved", TargetKeyId=create("ECC_NIST_P256"))
        yield SimpleNamespace(
            endpoint=endpoint,
            p256=create("ECC_NIST_P256"),
            p384=create("ECC_NIST_P384"),
            rsa=create("RSA_2048"),
            aes=create("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT"),
            move=lambda: client.update_alias(AliasName="alias/moved", TargetKeyId=create("ECC_NIST_P256")),
        )
        server.stop()


@pytest.fixture
def config(kms):
    credentials = {"access_key": "AKIAEXAMPLE", "secret_key": SECRET, "session_token": TOKEN}
    return {"plugin": "awskms", "region": "eu-west-1", "endpoint": kms.endpoint, **credentials}


@pytest.fixture
async def aws(user, config):
    await user.configure(**config)
    return user


@pytest.mark.parametrize(
    ("key", "more"), [("p384", {}), ("rsa", {}), ("rsa", {"use_pss": True, "signature_bits": 512})]
)
async def test_a_ca_with_a_kms_key(aws, kms, key, more):
    await aws.use("root", "pki", kms_key_id=getattr(kms, key))
    named = {"external_key_ref": "keys:root", "common_name": "Root", "ttl": "1000h", **more}
    root = x509.load_pem_x509_certificate((await aws.post("pki/root/generate/kms", **named))["certificate"].encode())
    root.verify_directly_issued_by(root)
    await aws.post("pki/roles/any", allow_any_name=True, key_type="ec", **more)
    issued = await aws.post("pki/issue/any", common_name="a.example.com", ttl="1h")
    x509.load_pem_x509_certificate(issued["certificate"].encode()).verify_directly_issued_by(root)
    await aws.post("pki/revoke", serial_number=issued["serial_number"])
    crl = x509.load_der_x509_crl((await aws.call("read", "pki/crl")).body)
    assert crl.is_signature_valid(root.public_key())


async def test_transit(aws, kms):
    await aws.transit_key("signs", kms_key_id=kms.p256)
    signature = (await aws.post("transit/sign/signs", input=INPUT))["signature"]
    assert (await aws.post("transit/verify/signs", input=INPUT, signature=signature))["valid"]
    with pytest.raises(InvalidRequest, match="AWS KMS returned ValidationException"):
        await aws.post("transit/sign/signs/sha2-512", input=INPUT)
    await aws.transit_key("encrypts", kms_key_id=kms.aes)
    body = {"associated_data": INPUT}
    sealed = (await aws.post("transit/encrypt/encrypts", plaintext=INPUT, **body))["ciphertext"]
    assert (await aws.post("transit/decrypt/encrypts", ciphertext=sealed, **body))["plaintext"] == INPUT
    with pytest.raises(InvalidRequest, match="AWS KMS returned InvalidCiphertextException"):
        await aws.post("transit/decrypt/encrypts", ciphertext=sealed)


async def test_a_replaced_key_does_not_sign(aws, kms):
    await aws.transit_key("signs", kms_key_id="alias/moved")
    await asyncio.to_thread(kms.move)
    with pytest.raises(InvalidRequest, match="the key was replaced"):
        await aws.post("transit/sign/signs", input=INPUT)


async def test_an_unreachable_kms_is_reported_without_credentials(aws, config, kms):
    await aws.transit_key("signs", kms_key_id=kms.p256)
    await aws.configure(**config | {"endpoint": f"http://{REFUSING_ADDRESS}"})
    with pytest.raises(
        InvalidRequest, match='failed to use external key "keys:signs": AWS KMS cannot be reached'
    ) as error:
        await aws.post("transit/sign/signs", input=INPUT)
    stored_config = json.dumps((await aws.call("read", f"{CONFIGS}/keys")).data)
    assert not [secret for secret in (SECRET, TOKEN) if secret in stored_config + str(error.value)]


async def test_other_namespaces_need_their_own_credentials(aws, config):
    await aws.call("update", "sys/namespaces/team")
    with pytest.raises(InvalidRequest, match="outside the root namespace, credentials for AWS must be set"):
        await aws.call("update", f"team/{CONFIGS}/a", {"plugin": "awskms"})
    await aws.call("update", f"team/{CONFIGS}/a", config)


async def test_the_servers_own_credentials_are_not_sent_elsewhere(aws, config):
    elsewhere = {"plugin": "awskms", "endpoint": config["endpoint"]}
    with pytest.raises(InvalidRequest, match="own credentials for AWS are not sent to http://127"):
        await aws.call("update", f"{CONFIGS}/a", elsewhere)
    with pytest.raises(InvalidRequest, match="to change endpoint, provide secret_key again in the same request"):
        await aws.call("patch", f"{CONFIGS}/keys", {"endpoint": "https://kms.example.com"})


@pytest.mark.parametrize(
    ("path", "body", "problem"),
    [
        ("keys/keys/a", {"kms_key_id": "alias/none"}, "AWS KMS returned NotFoundException"),
        ("keys/keys/a", {}, "missing required parameter 'kms_key_id'"),
        ("a", {"plugin": "awskms", "access_key": "AKIAEXAMPLE"}, "access_key and secret_key must be set together"),
        ("a", {"plugin": "awskms", "colour": "red"}, "unknown setting 'colour'"),
    ],
)
async def test_invalid_settings_are_reported(aws, path, body, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await aws.call("update", f"{CONFIGS}/{path}", body)

"""A mock of AWS, served by moto, that verifies signatures and policies. Also signs instance identity documents."""

import base64
import contextlib
import datetime
import json
import os
from collections.abc import Iterator, Mapping
from functools import cached_property
from pathlib import Path
from typing import Any
from unittest import mock

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import dsa, padding, rsa
from cryptography.hazmat.primitives.serialization import pkcs7

ACCOUNT, REGION = "123456789012", "eu-west-1"
ENVIRONMENT = {
    "AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_SESSION_TOKEN": "", "AWS_DEFAULT_REGION": REGION,
    "AWS_EC2_METADATA_DISABLED": "true", "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}  # fmt: skip
_ANY = {"Effect": "Allow", "Action": "*", "Resource": "*"}
_TRUST = {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}


def _document(statement: Mapping[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


class Aws:
    """A mock AWS account at the URL ``endpoint``.

    ``key`` signs instance identity documents, and ``certificate`` (PEM) verifies them.
    """

    def __init__(self, endpoint: str) -> None:
        from moto.iam.models import iam_backends
        from moto.sts.models import sts_backends

        self.endpoint = endpoint
        self.iam, self.sts = iam_backends[ACCOUNT]["aws"], sts_backends[ACCOUNT]["aws"]
        self.reset()  # moto keeps the accounts of earlier servers in this process
        self.key = RSA
        self._x509 = _certificate(self.key)
        self.certificate = self._x509.public_bytes(serialization.Encoding.PEM).decode()

    def reset(self) -> None:
        """Delete all users, roles and sessions, and create the server's user."""
        self.iam.reset()
        self.sts.reset()
        self.server = self.user("caveau", _ANY)

    @cached_property
    def ec2(self) -> Any:
        from moto.ec2.models import ec2_backends  # slow to import

        return ec2_backends[ACCOUNT][REGION]

    def user(self, name: str, allowed: Mapping[str, Any] | None = None, path: str = "/") -> Credentials:
        """Create a user and return its credentials."""
        self.iam.create_user(REGION, name, path)
        if allowed:
            self.iam.put_user_policy(name, "p", _document(allowed))
        access_key = self.iam.create_access_key(name)
        return Credentials(access_key.access_key_id, access_key.secret_access_key)

    def role(self, name: str, path: str = "/") -> str:
        """Create a role that anyone can assume and that has all permissions. Return its ARN."""
        role = self.iam.create_role(name, _document(_TRUST), path, None, "", [], None)
        self.iam.put_role_policy(name, "p", _document(_ANY))
        return str(role.arn)

    def session(self, role: str, name: str) -> Credentials:
        """Assume a role and return the session credentials."""
        session = self.sts.assume_role(REGION, name, role, "", 3600, "")
        return Credentials(session.access_key_id, session.secret_access_key, session.session_token)

    def instance(self, role: str) -> str:
        """Start an instance with a role, and return its id."""
        if role not in self.iam.instance_profiles:
            self.iam.create_instance_profile(role, "/", [role])
        kind = {"instance_type": "t3.micro", "is_instance_type_default": False, "tags": {}, "region_name": REGION}
        instance = self.ec2.run_instances("ami-1", 1, None, [], **kind).instances[0]
        self.ec2.associate_iam_instance_profile(instance_id=instance.id, iam_instance_profile_name=role)
        return str(instance.id)

    def document(self, instance: str, **changes: Any) -> bytes:
        """Return the identity document of an instance."""
        fields = {"instanceId": instance, "imageId": "ami-1", "accountId": ACCOUNT, "region": REGION,
                  "pendingTime": "2026-01-02T03:04:05Z", "privateIp": "10.0.0.1"}  # fmt: skip
        return json.dumps(fields | changes, indent=2).encode()

    def write_signer(self, file: Path, algorithm: str) -> str:
        """Write a new "dsa" or "rsa" key and its certificate to ``file``, and return the certificate."""
        key = dsa.generate_private_key(1024) if algorithm == "dsa" else rsa.generate_private_key(65537, 2048)
        certificate = _certificate(key).public_bytes(serialization.Encoding.PEM)
        form = serialization.PrivateFormat.PKCS8
        file.write_bytes(
            key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption()) + certificate
        )
        return certificate.decode()

    def signature(self, document: bytes) -> dict[str, str]:
        """Return the login parameters for an identity document with a detached signature."""
        signed = self.key.sign(document, padding.PKCS1v15(), hashes.SHA256())
        return {"identity": base64.b64encode(document).decode(), "signature": base64.b64encode(signed).decode()}

    def pkcs7(self, document: bytes) -> str:
        """Return ``document`` as a signed PKCS #7 message in base64."""
        builder = pkcs7.PKCS7SignatureBuilder().set_data(document).add_signer(self._x509, self.key, hashes.SHA256())
        options = [pkcs7.PKCS7Options.Binary, pkcs7.PKCS7Options.NoCerts]
        return base64.b64encode(builder.sign(serialization.Encoding.DER, options)).decode()


def _certificate(key: Any) -> x509.Certificate:
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "ec2")])
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key()).serial_number(1)
        .not_valid_before(now).not_valid_after(now + datetime.timedelta(hours=1)).sign(key, hashes.SHA256())
    )  # fmt: skip


def iam_login_params(
    credentials: Credentials,
    *,
    url: str = "https://sts.amazonaws.com/",
    region: str = "us-east-1",
    body: str = "Action=GetCallerIdentity&Version=2011-06-15",
    headers: Mapping[str, str] | None = None,
) -> dict[str, Any]:
    """Return the parameters of an IAM login: an STS request signed with botocore."""
    all_headers = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8", **(headers or {})}
    request = AWSRequest("POST", url, all_headers, body)
    SigV4Auth(credentials, "sts", region).add_auth(request)
    return {
        "iam_http_request_method": "POST",
        "iam_request_url": base64.b64encode(url.encode()).decode(),
        "iam_request_body": base64.b64encode(body.encode()).decode(),
        "iam_request_headers": base64.b64encode(json.dumps(dict(request.headers)).encode()).decode(),
    }


@contextlib.contextmanager
def aws() -> Iterator[Aws]:
    """Run a moto server on loopback and yield its account."""
    from moto import settings
    from moto.server import ThreadedMotoServer

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    endpoint = "http://{}:{}".format(*server.get_host_and_port())

    account = Aws(endpoint)
    account.web_server = server._server
    try:
        with mock.patch.object(settings, "INITIAL_NO_AUTH_ACTION_COUNT", 0):  # from here on, moto verifies signatures
            yield account
    finally:
        server.stop()

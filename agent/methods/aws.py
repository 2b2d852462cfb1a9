"""The AWS auto-auth method, which uses the identity of an IAM user, an EC2 instance or a pod."""

import asyncio
import os
import time
from dataclasses import field
from typing import TYPE_CHECKING, Any, override
from uuid import uuid4

from ...cli.http.client import Client
from ...common.records import record_class
from ...server.config.directives import directive
from ...server.config.values import SECONDS, TEXT, choice
from .clouds import CloudMethod
from .method import NoCredentials

if TYPE_CHECKING:
    from ...clouds.aws.identity import AmbientCredentials

_KEYS = ("aws_access_key_id", "aws_secret_access_key", "aws_security_token")


@record_class(slots=True, kw_only=True)
class Aws(CloudMethod):
    type: str = directive(choice("iam", "ec2"), "iam")
    role: str = directive(TEXT, "")
    access_key: str = directive(TEXT, "")
    secret_key: str = directive(TEXT, "", secret=True)
    session_token: str = directive(TEXT, "", secret=True)
    header_value: str = directive(TEXT, "")
    region: str = directive(TEXT, "")
    nonce: str = directive(TEXT, "", secret=True)
    metadata_address: str = directive(TEXT, "")
    check_seconds: float = directive(SECONDS, 60.0, "credential_poll_interval")
    used: dict[str, str] = field(default_factory=dict, repr=False)
    own: AmbientCredentials | None = field(default=None, repr=False)
    required = ("role",)
    variable = "AWS_EC2_METADATA_SERVICE_ENDPOINT"

    @property
    @override
    def needs_metadata(self) -> bool:
        return self.type == "ec2"

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path and body: the instance's PKCS #7 identity document and a nonce for ``ec2``, or a signed
        STS request for ``iam``. Raises NoCredentials if the request cannot be signed.
        """
        from ...cli import aws_login

        if self.type == "ec2":
            self.nonce = self.nonce or str(uuid4())  # later logins must use the same nonce
            document = "".join(self._fetch_identity_document().split())
            return "login", {"role": self.role, "pkcs7": document, "nonce": self.nonce}
        self.used = self._credentials()
        params = {**self.used, "header_value": self.header_value, "region": self.region, "role": self.role}
        try:
            return "login", dict(aws_login.build_login_body(params, time.time()))
        except ValueError as error:
            raise NoCredentials(str(error)) from None

    def _fetch_identity_document(self) -> str:
        """Return the identity document of this instance. Raises NoCredentials."""
        from ...clouds.aws.identity import read_metadata
        from ...framework.clients.stdlib_http_client import StdlibHttpClient

        try:
            return asyncio.run(read_metadata(StdlibHttpClient(), self.address, "dynamic/instance-identity/pkcs7"))
        except ValueError as error:
            raise NoCredentials(str(error)) from None

    @override
    def has_new_credentials(self) -> bool:
        return self.type == "iam" and self._credentials() != self.used

    def _credentials(self) -> dict[str, str]:
        """Return the credentials from the configuration, or else those of the pod's or the instance's role.

        The values are empty if the environment has credentials, which the signer then reads itself.
        """
        from ...clouds.aws.identity import AmbientCredentials
        from ...common.clock import SystemClock
        from ...framework.clients.stdlib_http_client import StdlibHttpClient

        configured = dict(zip(_KEYS, (self.access_key, self.secret_key, self.session_token), strict=True))
        if any(configured.values()) or os.environ.get("AWS_ACCESS_KEY_ID"):
            return configured
        self.own = self.own or AmbientCredentials(region=self.region, metadata=self.address)
        try:
            role_credentials = asyncio.run(self.own.get(SystemClock(), StdlibHttpClient()))
        except ValueError as error:
            raise NoCredentials(str(error)) from None
        return (
            dict(zip(_KEYS, (role_credentials.key_id, role_credentials.secret, role_credentials.session), strict=True))
            if role_credentials
            else configured
        )

"""The Azure and Google Cloud auto-auth methods, and the base class of all cloud methods.

A machine gets its identity from the cloud's metadata service. That address has no default, because the agent contacts
only configured hosts.
"""

import json
import os
import time
from collections.abc import Iterator, Mapping
from typing import Any, override
from urllib.parse import quote, urlencode

from ...cli.http.client import Client
from ...cli.http.transport import TLS, TransportError, exchange, parse_address
from ...common.records import record_class
from ...server.config.directives import directive
from ...server.config.values import FLAG, INTEGER, TEXT, choice
from .method import Method, NoCredentials

_REQUEST_TIMEOUT_SECONDS = 10.0


def fetch_identity(
    address: str, path: str, headers: Mapping[str, str], method: str = "GET", form: Mapping[str, str] | None = None
) -> str:
    """Send a request to a cloud metadata or identity service, and return the response body.

    Raises NoCredentials if the request fails or the status is not 200.
    """
    try:
        endpoint = parse_address(address if "://" in address else f"http://{address}")
        request_headers = dict(headers) | ({"Content-Type": "application/x-www-form-urlencoded"} if form else {})
        body = urlencode(form).encode() if form else None
        response = exchange(
            endpoint, TLS(), method, endpoint.prefix + path, request_headers, body, _REQUEST_TIMEOUT_SECONDS
        )
    except TransportError as error:
        raise NoCredentials(f"failed to request an identity from {address}: {error}") from None
    text = response.body.decode(errors="replace")
    if response.status != 200:
        raise NoCredentials(f"{address} rejected the identity request with status {response.status}: {text[:300]}")
    return text


def json_object(text: str, *names: str) -> dict[str, Any]:
    """Parse a JSON object that must have the string fields ``names``. Raises NoCredentials otherwise."""
    try:
        parsed = json.loads(text)
    except ValueError:
        parsed = None
    if not isinstance(parsed, dict) or not all(isinstance(parsed.get(name), str) for name in names):
        raise NoCredentials(f"the cloud provider's response contains no {names[0] if names else 'JSON object'}")
    return parsed


class CloudMethod(Method):
    """An auth method that uses a cloud's metadata service. ``variable`` is the environment variable from which the
    cloud's own tools read that service's address.
    """

    variable = ""
    metadata_address: str

    @property
    def address(self) -> str:
        return self.metadata_address or os.environ.get(self.variable, "")

    @property
    def needs_metadata(self) -> bool:
        return True

    @override
    def problems(self) -> Iterator[str]:
        """Yield a message for each configuration error, including a metadata service address that is needed but not
        set.
        """
        yield from super().problems()
        if self.needs_metadata and not self.address:
            yield (
                "needs the address of the metadata service: set metadata_address in its config, or "
                f"{self.variable} in the environment. The agent only contacts configured addresses"
            )


@record_class(slots=True, kw_only=True)
class Azure(CloudMethod):
    role: str = directive(TEXT, "")
    resource: str = directive(TEXT, "")
    scope: str = directive(TEXT, "")
    object_id: str = directive(TEXT, "")
    client_id: str = directive(TEXT, "")
    authenticate_from_environment: bool = directive(FLAG, False)
    metadata_address: str = directive(TEXT, "")
    required = ("role", "resource")
    variable = "AZURE_POD_IDENTITY_AUTHORITY_HOST"

    @property
    @override
    def needs_metadata(self) -> bool:
        return not self.authenticate_from_environment

    @override
    def problems(self) -> Iterator[str]:
        """Yield a message for each configuration error, including conflicting identity IDs and missing ``AZURE_*``
        environment variables.
        """
        yield from CloudMethod.problems(self)  # a class with slots cannot call super() without arguments
        if self.object_id and self.client_id:
            yield "accepts either object_id or client_id"
        if self.authenticate_from_environment:
            for name in ("AZURE_AUTHORITY_HOST", "AZURE_TENANT_ID", "AZURE_CLIENT_ID"):
                if not os.environ.get(name):
                    yield f"needs {name} in the environment"

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path and a body with the role and an Azure access token. If a metadata service is
        configured, the body also identifies the virtual machine.
        """
        params = {"role": self.role, "jwt": self._fetch_token()}
        if self.address:
            machine = json_object(
                self._fetch_metadata("instance/compute", {"api-version": "2021-02-01"}), "subscriptionId"
            )
            params |= {
                "subscription_id": machine["subscriptionId"],
                "resource_group_name": str(machine.get("resourceGroupName") or ""),
                "vm_name": str(machine.get("name") or ""),
                "vmss_name": str(machine.get("vmScaleSetName") or ""),
            }
        return "login", params

    def _fetch_token(self) -> str:
        """Fetch an access token for the machine's or the pod's identity."""
        if self.authenticate_from_environment:
            response = self._fetch_token_from_environment()
        else:
            identity = {"object_id": self.object_id, "client_id": self.client_id}
            query = {"api-version": "2018-02-01", "resource": self.resource}
            response = self._fetch_metadata(
                "identity/oauth2/token", query | {name: id for name, id in identity.items() if id}
            )
        return str(json_object(response, "access_token")["access_token"])

    def _fetch_metadata(self, path: str, query: Mapping[str, str]) -> str:
        return fetch_identity(self.address, f"/metadata/{path}?{urlencode(query)}", {"Metadata": "true"})

    def _fetch_token_from_environment(self) -> str:
        """Request a token from the Microsoft identity platform with the client credentials in the environment."""
        from ...clouds.azure.identity import client_assertion
        from ...common.errors import InvalidRequest

        secret = os.environ.get("AZURE_CLIENT_SECRET")
        try:
            proof = {"client_secret": secret} if secret else client_assertion()
        except InvalidRequest as error:
            raise NoCredentials(str(error)) from None
        form = {
            "grant_type": "client_credentials",
            "client_id": os.environ["AZURE_CLIENT_ID"],
            "scope": self.scope or f"{self.resource}/.default",
            **proof,
        }
        path = f"/{os.environ['AZURE_TENANT_ID']}/oauth2/v2.0/token"
        return fetch_identity(os.environ["AZURE_AUTHORITY_HOST"], path, {}, "POST", form)


@record_class(slots=True, kw_only=True)
class Gcp(CloudMethod):
    type: str = directive(choice("iam", "gce"), "iam")
    role: str = directive(TEXT, "")
    credentials: str = directive(TEXT, "", secret=True)
    service_account: str = directive(TEXT, "")
    jwt_exp: int = directive(INTEGER, 15)
    metadata_address: str = directive(TEXT, "")
    required = ("role",)
    variable = "GCE_METADATA_HOST"

    @property
    @override
    def needs_metadata(self) -> bool:
        return self.type == "gce"

    @override
    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path and a body with the role and a JWT, which comes from the metadata service for ``gce``,
        and is built from the service account's credentials for ``iam``.
        """
        from ...cli import gcp_login

        if self.type == "gce":
            account = quote(self.service_account or "default", safe="@")
            query = urlencode({"audience": f"http://vault/{self.role}", "format": "full"})
            path = f"/computeMetadata/v1/instance/service-accounts/{account}/identity?{query}"
            return "login", {
                "role": self.role,
                "jwt": fetch_identity(self.address, path, {"Metadata-Flavor": "Google"}).strip(),
            }
        try:
            return "login", gcp_login.build_login_body(self.role, self.credentials, self.jwt_exp, time.time())
        except ValueError as error:
            raise NoCredentials(str(error)) from None

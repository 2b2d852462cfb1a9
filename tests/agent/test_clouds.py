"""Agents on cloud instances, with a mock metadata service on loopback."""

import base64
import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from caveau.agent.methods import METHODS, Method, NoCredentials
from caveau.common.clock import rfc3339
from caveau.testing import Server
from caveau.tests.agent.conftest import Home, lookup_token
from caveau.tests.auth.google import google
from caveau.tests.auth.microsoft import CLIENT, RESOURCE, TENANT, azure
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.waiting import until

CONFIG = """
vault {{ address = "{address}" }}
auto_auth {{
  method "{method}" {{ config = {{
    role = "r"
    metadata_address = "http://{metadata}"
    {config}
  }} }}
  sink "file" {{ config = {{ path = "$HOME/token" }} }}
}}
"""
SESSION = {"X-aws-ec2-metadata-token": "session"}


class Metadata:
    """A mock metadata service for all clouds. ``responses`` maps each path to its required headers and its body."""

    def __init__(self) -> None:
        role = "/latest/meta-data/iam/security-credentials/"
        keys = {"AccessKeyId": "ASIA1", "SecretAccessKey": "s3cret", "Token": "of-the-role"}
        machine = {"subscriptionId": "sub-1", "resourceGroupName": "shop", "name": "web-1", "vmScaleSetName": ""}
        self.address = ""
        self.last_query: dict[str, list[str]] = {}
        self.responses: dict[str, tuple[dict[str, str], Any]] = {
            "/latest/api/token": ({"X-aws-ec2-metadata-token-ttl-seconds": "60"}, b"session"),
            "/latest/dynamic/instance-identity/pkcs7": (SESSION, b"signed\nby Amazon\n"),
            role: (SESSION, b"web"),
            f"{role}web": (SESSION, keys),
            "/metadata/instance/compute": ({"Metadata": "true"}, machine),
        }

    def handle(self, request: Any, body: bytes) -> object:
        parts = urlsplit(request.path)
        self.last_query = parse_qs(parts.query)
        headers, response = self.responses.get(parts.path, ({}, None))
        if response is None or any(request.headers[name] != value for name, value in headers.items()):
            raise ErrorResponse(400, {"error": "invalid_request"})
        return response


@pytest.fixture
def metadata(monkeypatch: pytest.MonkeyPatch) -> Iterator[Metadata]:
    monkeypatch.setenv("AWS_EC2_METADATA_V1_DISABLED", "true")  # Otherwise IMDSv1 is tried if IMDSv2 is slow.
    service = Metadata()
    with serve_json(service.handle) as service.address:
        yield service


def make_method(kind: str, metadata: Metadata, **config: Any) -> Method:
    return METHODS[kind](role="r", metadata_address=metadata.address, **config)


def signing_credentials(login: tuple[str, dict[str, Any]]) -> tuple[str, str]:
    """Return the access key ID that signed a login request, and its session token."""
    headers = json.loads(base64.b64decode(login[1]["iam_request_headers"]))
    return headers["authorization"].partition("Credential=")[2].partition("/")[0], headers["x-amz-security-token"]


def test_a_machine_logs_in_to_azure(caveau: Server, home: Home, metadata: Metadata) -> None:
    with azure() as microsoft:
        token = {"access_token": microsoft.token()}
        metadata.responses["/metadata/identity/oauth2/token"] = ({"Metadata": "true"}, token)
        microsoft.add(
            "/subscriptions/sub-1/resourceGroups/shop/providers/Microsoft.Compute/virtualMachines/web-1", "oid-1"
        )
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), microsoft.address)
        caveau.write("sys/auth/azure", {"type": "azure"})
        caveau.write("auth/azure/config", {
            "tenant_id": TENANT, "resource": RESOURCE, "client_id": CLIENT, "client_secret": "s3cret", **endpoints,
        })  # fmt: skip
        caveau.write("auth/azure/role/r", {"bound_resource_groups": "shop", "token_policies": "web"})
        text = f'resource = "{RESOURCE}"\nclient_id = "id-1"'
        with home.agent(CONFIG.format(address=caveau.address, method="azure", metadata=metadata.address, config=text)):
            token_data = lookup_token(caveau, until(lambda: home.read("token")))
        assert token_data["meta"]["vm_name"] == "web-1"
        assert token_data["policies"] == ["default", "web"]


def test_an_instance_logs_in_to_google_cloud(caveau: Server, home: Home, metadata: Metadata) -> None:
    with google() as cloud:
        path = "/computeMetadata/v1/instance/service-accounts/default/identity"
        metadata.responses[path] = ({"Metadata-Flavor": "Google"}, cloud.identity().encode())
        endpoints = dict.fromkeys(("api", "iam", "crm", "compute"), cloud.address)
        caveau.write("sys/auth/gcp", {"type": "gcp"})
        caveau.write("auth/gcp/config", {"credentials": cloud.credentials(), "custom_endpoint": endpoints})
        caveau.write("auth/gcp/role/r", {"type": "gce", "bound_projects": "shop", "token_policies": "web"})
        text = CONFIG.format(address=caveau.address, method="gcp", metadata=metadata.address, config='type = "gce"')
        with home.agent(text):
            assert lookup_token(caveau, until(lambda: home.read("token")))["meta"]["instance_name"] == "web-1"
        assert metadata.last_query == {"audience": ["http://vault/r"], "format": ["full"]}


def test_an_instance_logs_in_to_aws_with_its_document_and_always_the_same_nonce(metadata: Metadata) -> None:
    instance = make_method("aws", metadata, type="ec2")
    path, params = instance.login(None)
    assert (path, params["role"], params["pkcs7"]) == ("login", "r", "signedbyAmazon")
    assert len(params["nonce"]) == 36
    assert instance.login(None) == (path, params)
    assert make_method("aws", metadata, type="ec2").login(None)[1]["nonce"] != params["nonce"]


def test_instance_role_credentials_sign_the_login_and_their_rotation_is_detected(metadata: Metadata) -> None:
    instance = make_method("aws", metadata)
    assert signing_credentials(instance.login(None)) == ("ASIA1", "of-the-role")
    assert not instance.has_new_credentials()
    metadata.responses["/latest/meta-data/iam/security-credentials/web"][1]["Token"] = "next"
    assert instance.has_new_credentials()


@pytest.mark.parametrize("kind", ["service account", "pod identity"])
def test_a_pod_in_aws_logs_in_with_credentials_that_are_replaced_before_they_expire(
    kind: str, tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests: list[dict[str, list[str]]] = []
    expirations = [1.0, 4102444800.0]  # the first credentials have expired; the second last until 2100

    def service(request: Any, body: bytes) -> object:
        requests.append(parse_qs(body.decode()) or {"token": [request.headers["Authorization"]]})
        credentials = {"AccessKeyId": f"ASIA{len(requests)}", "SecretAccessKey": "s3cret"}
        expiration = expirations[len(requests) - 1]
        if kind == "pod identity":
            return credentials | {"Token": "session", "Expiration": rfc3339(expiration)}
        assert request.headers["Accept"] == "application/json"
        result = {"Credentials": credentials | {"SessionToken": "session", "Expiration": expiration}}
        return {"AssumeRoleWithWebIdentityResponse": {"AssumeRoleWithWebIdentityResult": result}}

    (tmp_path / "token").write_text("of the pod\n")
    with serve_json(service) as address:
        for name, value in {
            "service account": {
                "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token"), "AWS_ROLE_ARN": "arn:aws:iam::1:role/web",
                "AWS_ENDPOINT_URL_STS": f"http://{address}",
            },
            "pod identity": {
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://{address}/v1/credentials",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(tmp_path / "token"),
            },
        }[kind].items():  # fmt: skip
            monkeypatch.setenv(name, value)
        pod = METHODS["aws"](role="r")
        assert signing_credentials(pod.login(None)) == ("ASIA1", "session")
        assert pod.has_new_credentials()
        assert signing_credentials(pod.login(None)) == ("ASIA2", "session")
        assert not pod.has_new_credentials()
    if kind == "service account":
        assert requests[0]["RoleArn"] == ["arn:aws:iam::1:role/web"]
        assert requests[0]["WebIdentityToken"] == ["of the pod"]
    else:
        assert requests[0]["token"] == ["of the pod"]


@pytest.mark.parametrize("credentials", [None, {"SessionToken": "session"}])
def test_an_sts_response_without_credentials_is_reported(
    credentials: object, tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    response = {"AssumeRoleWithWebIdentityResponse": {"AssumeRoleWithWebIdentityResult": {"Credentials": credentials}}}
    (tmp_path / "token").write_text("of the pod")
    with serve_json(lambda request, body: response if credentials else b"<xml/>") as address:
        monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", f"http://{address}")
        with pytest.raises(NoCredentials, match="contains no"):
            METHODS["aws"](role="r").login(None)


def test_a_pod_logs_in_to_azure_with_its_federated_token(
    metadata: Metadata, tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    forms = []

    def platform(request: Any, body: bytes) -> object:
        forms.append((request.path, parse_qs(body.decode())))
        return {"access_token": "for the pod"}

    (tmp_path / "token").write_text("of the pod\n")
    with serve_json(platform) as address:
        for name, value in {
            "AUTHORITY_HOST": f"http://{address}/", "TENANT_ID": "t", "CLIENT_ID": "c", "CLIENT_SECRET": "",
            "FEDERATED_TOKEN_FILE": str(tmp_path / "token"),
        }.items():  # fmt: skip
            monkeypatch.setenv(f"AZURE_{name}", value)
        pod = METHODS["azure"](role="r", resource="api://x", authenticate_from_environment=True)
        assert not list(pod.problems())
        assert pod.login(None) == ("login", {"role": "r", "jwt": "for the pod"})
    [(path, form)] = forms
    assert path == "/t/oauth2/v2.0/token"
    assert (form["scope"], form["client_assertion"]) == (["api://x/.default"], ["of the pod"])


def test_the_error_for_a_missing_identity_includes_the_reason(metadata: Metadata) -> None:
    with pytest.raises(NoCredentials, match=r"rejected the identity request with status 400: .*invalid_request"):
        make_method("azure", metadata, resource="x").login(None)
    metadata.responses["/metadata/identity/oauth2/token"] = ({}, ["nothing"])
    with pytest.raises(NoCredentials, match="contains no access_token"):
        make_method("azure", metadata, resource="x").login(None)

"""Which credentials are used for requests to Google Cloud."""

import asyncio
import json
from urllib.parse import parse_qs

import pytest
from caveau.clouds.gcp.api import GoogleClient
from caveau.clouds.gcp.config import GoogleConfig
from caveau.common.clock import FakeClock
from caveau.common.errors import InvalidRequest
from caveau.tests.clouds.conftest import FakeHttpClient
from caveau.tests.storage.seals.fake_kms import serve_json

TOKEN = {"access_token": "ya29.x", "expires_in": 3599}


def google(http: FakeHttpClient, *, allowed: bool = True, **options: str) -> GoogleClient:
    return GoogleClient(GoogleConfig(), FakeClock(), http, server_credentials=allowed, **options)


async def test_the_metadata_service_is_used_only_if_configured():
    http = FakeHttpClient({"computeMetadata": TOKEN, "iam.googleapis.com": {}})
    with pytest.raises(InvalidRequest, match="no Google Cloud credentials are available"):
        await google(http).request("GET", "iam", "/v1/x")
    assert not http.seen
    await google(http, metadata="metadata.google.internal").request("GET", "iam", "/v1/x")
    (_, first, _), (_, _, headers) = http.seen
    assert first.startswith("http://metadata.google.internal/computeMetadata/v1/")
    assert headers["Authorization"] == "Bearer ya29.x"


@pytest.mark.slow
@pytest.mark.parametrize("place", ["GOOGLE_APPLICATION_CREDENTIALS", "gcloud"])
def test_workload_identity_federation(place, tmp_path, monkeypatch):
    """Google's library handles such a credentials file."""
    forms = []

    def sts(request, body):
        forms.append(parse_qs(body.decode()))
        return {"access_token": "federated", "issued_token_type": "t", "token_type": "Bearer", "expires_in": 3600}

    with serve_json(sts) as address:
        config = {
            "type": "external_account", "audience": "//iam.googleapis.com/pool", "token_url": f"http://{address}/token",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "credential_source": {"file": str(tmp_path / "subject")},
        }  # fmt: skip
        (tmp_path / "subject").write_text("of the pod")
        file = tmp_path / "application_default_credentials.json"
        file.write_text(json.dumps(config))
        monkeypatch.setenv("GOOGLE_CLOUD_PROJECT", "house")
        monkeypatch.setenv(*(("CLOUDSDK_CONFIG", str(tmp_path)) if place == "gcloud" else (place, str(file))))
        http = FakeHttpClient({"iam.googleapis.com": {}})
        for _ in range(2):
            client = google(http)
            for _ in range(2):
                asyncio.run(client.request("GET", "iam", "/v1/x"))
    assert [headers["Authorization"] for _, _, headers in http.seen] == ["Bearer federated"] * 4
    assert [form["subject_token"] for form in forms] == [["of the pod"]] * 2
    with pytest.raises(InvalidRequest, match="outside the root namespace"):
        asyncio.run(google(http, allowed=False).request("GET", "iam", "/v1/x"))


async def test_what_has_priority_over_the_file_of_gcloud(tmp_path, monkeypatch):
    """A mount prefers a metadata service that the environment names. Google's tools and seals prefer the file."""
    await asyncio.to_thread((tmp_path / "application_default_credentials.json").write_text, "{}")
    monkeypatch.setenv("CLOUDSDK_CONFIG", str(tmp_path))
    monkeypatch.setenv("GCE_METADATA_HOST", "metadata")
    await google(http := FakeHttpClient({"http://metadata/": TOKEN, "iam.googleapis.com": {}})).request(
        "GET", "iam", "/v1/x"
    )
    assert len(http.seen) == 2
    with pytest.raises(InvalidRequest, match="must be the JSON key of a service account"):
        await google(http, metadata="metadata.google.internal").request("GET", "iam", "/v1/x")

"""Which endpoints may receive the server's own credentials."""

import pytest
from caveau.clouds.server_credentials import check_recipients
from caveau.common.errors import InvalidRequest


@pytest.mark.parametrize(("cloud", "url", "is_own"), [
    ("AWS", "https://iam.amazonaws.com", True),
    ("AWS", "https://vpce-0fe5b17a-29p5708s.sts.eu-west-1.vpce.amazonaws.com/", True),
    ("AWS", "https://IAM.amazonaws.com:443", True),
    ("AWS", "http://iam.amazonaws.com", False),
    ("AWS", "https://iam.amazonaws.com@example.com", False),
    ("AWS", "https://x.execute-api.us-east-1.amazonaws.com", False),
    ("AWS", "http://127.0.0.1:5000", True),  # the operator's own, see below
    ("AWS", "http://127.0.0.1:5001", False),
    ("Azure", "https://login.microsoftonline.com", True),
    ("Azure", "https://management.azure.com", True),
    ("Azure", "https://login.microsoftonline.com.example.com", False),
    ("Azure", "https://example.azurewebsites.net", False),
    ("Google Cloud", "https://iam.googleapis.com", True),
    ("Google Cloud", "https://iam-example.p.googleapis.com", True),
    ("Google Cloud", "http://iam.googleapis.com", False),
    ("Google Cloud", "https://googleapis.com.example.com", False),
])  # fmt: skip
def test_only_the_cloud_gets_them(cloud, url, is_own, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL_IAM", "http://127.0.0.1:5000/")
    if is_own:
        check_recipients(cloud, url, allowed=True)
    else:
        with pytest.raises(InvalidRequest, match=f"own credentials for {cloud} are not sent to"):
            check_recipients(cloud, url, allowed=True)
    with pytest.raises(InvalidRequest, match=f"outside the root namespace, credentials for {cloud} must be set"):
        check_recipients(cloud, url, allowed=False)

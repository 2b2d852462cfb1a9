"""Where the token of this server's pod may be sent."""

import pytest
from caveau.common.host.pod import may_send_pod_token


@pytest.mark.parametrize(("url", "outside_root"), [
    ("https://kubernetes.default.svc", True),
    ("https://kubernetes.default.svc:443/", True),
    ("https://10.96.0.1:6443", True),
    ("https://10.96.0.2:6443", False),
    ("https://10.96.0.1:10250", False),  # a kubelet, whose certificate may be of the same CA
    ("https://api.example.com", False),
    ("https://kubernetes.default.svc/.well-known/openid-configuration", True),
    ("https://10.96.0.1:6443/openid/v1/jwks", True),
    ("https://kubernetes.default.svc/api/v1/namespaces/caveau/secrets/a?", False),
    ("https://kubernetes.default.svc/openid/v1/jwks/../../../api", False),
])  # fmt: skip
def test_namespaces_use_the_token_of_the_pod_only_for_its_api_server(url, outside_root, monkeypatch):
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6443")
    assert may_send_pod_token(url, allowed=True)
    assert may_send_pod_token(url, allowed=False) == outside_root
    assert not may_send_pod_token(url.replace("https", "http"), allowed=True)

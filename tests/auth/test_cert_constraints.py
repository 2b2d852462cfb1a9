"""Name constraints, critical extensions and outdated OCSP responses."""

from base64 import b64encode
from dataclasses import replace

import pytest
from caveau.tests.auth.test_cert import CA, WEB, Identity
from caveau.tests.restrictions.certificates import ocsp_response
from caveau.tests.storage.seals.fake_kms import serve_json
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, free_port
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

pytestmark = pytest.mark.slow


def test_client_certificates(tmp_path):
    port = free_port()
    (tmp_path / "proxied.hcl").write_text(f"""listener "tcp" {{
        address = "127.0.0.1:{port}"
        tls_disable = true
        x_forwarded_for_authorized_addrs = "127.0.0.1"
        x_forwarded_for_reject_not_present = false
        x_forwarded_for_client_cert_header = "Client-Cert"
    }}""")

    def logs_in(ca, client, **settings):
        api.write("auth/cert/certs/web", {"certificate": ca.pem, **settings})
        return api.call("POST", "auth/cert/login", {}, "", Client_Cert=b64encode(client.der).decode()).ok

    with (
        caveau_server(f"-config={tmp_path}/proxied.hcl") as server,
        serve_json(ocsp_response) as responder,
    ):
        api = Api(replace(server, address=f"http://127.0.0.1:{port}"))
        api.write("sys/auth/cert", {"type": "cert"})
        for kind, malformed, harmless in (
            (x509.DNSName, ["admin.example."], ["*.web.example", "a_b.example"]),
            (x509.RFC822Name, ["admin.example", "a@admin.example."], ["a+b@web.example"]),
            (
                x509.UniformResourceIdentifier,
                ["https:admin.example", "https://admin.example./"],
                ["spiffe://web/a", "urn:a:b"],
            ),
        ):
            ca = Identity("house", ca=True, critical=[x509.NameConstraints(None, [kind("admin.example")])])
            assert not any(logs_in(ca, Identity("web", ca, names=[kind(name)])) for name in malformed)
            assert logs_in(ca, Identity("web", ca, names=[kind(name) for name in harmless]))

        unknown = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"\x05\x00")
        ca = Identity("house", ca=True, key=Ed25519PrivateKey.generate(), critical=[unknown])
        assert not logs_in(ca, Identity("web", ca))
        ca = Identity("house", ca=True, key=ca.key, extensions=[unknown], critical=[x509.InhibitAnyPolicy(0)])
        assert logs_in(ca, Identity("web", ca))

        stale = {"ocsp_enabled": True, "ocsp_fail_open": True, "ocsp_this_update_max_age": 60}
        assert logs_in(CA, WEB, **stale, ocsp_servers_override=f"http://{responder}/good")
        assert not logs_in(CA, WEB, **stale, ocsp_servers_override=f"http://{responder}/revoked")

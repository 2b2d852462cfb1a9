"""``redact_addresses`` also applies to the address that the UI reads."""

import requests
from caveau.tests.support.peers import caveau_server, free_port


def test_a_redacted_address_needs_a_token(tmp_path):
    address, config = f"127.0.0.1:{free_port()}", tmp_path / "server.hcl"
    config.write_text(f'listener "tcp" {{ address = "{address}", tls_disable = true, redact_addresses = true }}')
    with caveau_server(f"-config={config}") as server:
        url = f"http://{address}/v1/sys/internal/ui/address"
        shown, *hidden = (
            requests.get(url, headers={"X-Vault-Token": token}, timeout=120).json()["data"]["api_addr"]
            for token in (server.token, "", "invalid")
        )
    assert shown == server.address
    assert hidden == ["", ""]

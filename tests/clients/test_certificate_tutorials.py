"""Runs the commands of Vault's certificate tutorials in a shell in which ``vault`` is the ``caveau`` binary."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.tools import require, require_success

from .conftest import run

pytestmark = [pytest.mark.peer, pytest.mark.slow]

Shell = Callable[..., str]

ROOT_AND_INTERMEDIATE = """
vault secrets enable pki
vault secrets tune -max-lease-ttl=87600h pki
vault write -field=certificate pki/root/generate/internal common_name=orchard.example issuer_name=root-1 \
    ttl=87600h >root.crt
vault write pki/roles/servers allow_any_name=true
vault secrets enable -path=pki_int pki
vault secrets tune -max-lease-ttl=43800h pki_int
vault write -format=json pki_int/intermediate/generate/internal common_name="orchard.example Intermediate Authority" \
    issuer_name=orchard-intermediate | jq -r .data.csr >int.csr
vault write -format=json pki/root/sign-intermediate issuer_ref=root-1 csr=@int.csr format=pem_bundle ttl=43800h |
    jq -r .data.certificate >int.pem
vault write pki_int/intermediate/set-signed certificate=@int.pem
"""


@pytest.fixture
def shell(tmp_path: Path, environment: dict[str, str]) -> Iterator[Shell]:
    with caveau_server() as server:
        server_environment = environment | {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        yield lambda script: run(script, tmp_path, server_environment)


def test_a_certificate_authority(shell: Shell) -> None:
    shell(ROOT_AND_INTERMEDIATE)
    output = shell("""
        vault write pki_int/roles/orchard issuer_ref="$(vault read -field=default pki_int/config/issuers)" \
            allowed_domains=orchard.example allow_subdomains=true max_ttl=720h >role
        vault write -format=json pki_int/issue/orchard common_name=press.orchard.example ttl=24h >press.json
        jq -r .data.certificate press.json >press.pem
        openssl verify -CAfile root.crt -untrusted int.pem press.pem
        vault write pki_int/revoke serial_number=$(jq -r .data.serial_number press.json)
        vault write pki_int/tidy tidy_cert_store=true tidy_revoked_certs=true
    """)
    assert "press.pem: OK" in output
    assert "revocation_time_rfc3339" in output


def test_root_rotation(shell: Shell) -> None:
    """The old root cross-signs the new one and stops issuing. Clients that trust either root accept new
    certificates.
    """
    shell(ROOT_AND_INTERMEDIATE)
    output = shell("""
        vault write -field=certificate pki/root/rotate/internal common_name=orchard.example \
            issuer_name=root-2 >root-2.crt
        vault write -format=json pki/intermediate/cross-sign common_name=orchard.example \
            key_ref="$(vault read pki/issuer/root-2 | grep -i key_id | awk '{print $2}')" | jq -r .data.csr >cross.csr
        vault write -format=json pki/issuer/root-1/sign-intermediate common_name=orchard.example csr=@cross.csr |
            jq -r .data.certificate >cross.crt
        vault write pki/intermediate/set-signed certificate=@cross.crt
        vault write pki/root/replace default=root-2
        vault write pki/issuer/root-1 issuer_name=root-1 usage=read-only,crl-signing
        ! vault write pki/issuer/root-1/issue/servers common_name=press.orchard.example ttl=10m 2>refused
        grep -c "usage" refused
        vault write -field=certificate pki/issue/servers common_name=press.orchard.example ttl=10m >press.pem
        openssl verify -CAfile root-2.crt press.pem
        openssl verify -CAfile root.crt -untrusted cross.crt press.pem
    """)
    assert output.count("press.pem: OK") == 2


def test_keys_of_users_and_hosts_are_signed(shell: Shell) -> None:
    output = shell("""
        vault secrets enable -path=ssh-client-signer ssh
        vault write ssh-client-signer/config/ca generate_signing_key=true
        vault write ssh-client-signer/roles/staff - <<END
        {"algorithm_signer": "rsa-sha2-256", "allow_user_certificates": true, "allowed_users": "*", "key_type": "ca",
         "allowed_extensions": "permit-pty,permit-port-forwarding", "default_extensions": {"permit-pty": ""},
         "default_user": "ubuntu", "ttl": "30m0s"}
END
        ssh-keygen -q -t rsa -N "" -f id_rsa
        vault write -field=signed_key ssh-client-signer/sign/staff public_key=@id_rsa.pub >id_rsa-cert.pub
        ssh-keygen -Lf id_rsa-cert.pub
        vault secrets enable -path=ssh-host-signer ssh
        vault write ssh-host-signer/config/ca generate_signing_key=true
        vault secrets tune -max-lease-ttl=87600h ssh-host-signer
        vault write ssh-host-signer/roles/hosts key_type=ca algorithm_signer=rsa-sha2-256 ttl=87600h \
            allow_host_certificates=true allowed_domains=localdomain,orchard.example allow_subdomains=true
        vault write -field=signed_key ssh-host-signer/sign/hosts cert_type=host public_key=@id_rsa.pub \
            valid_principals=web.orchard.example >host-cert.pub
        ssh-keygen -Lf host-cert.pub
    """)
    output = " ".join(output.split())
    assert "Principals: ubuntu Critical Options: (none) Extensions: permit-pty" in output
    assert "Principals: web.orchard.example" in output


TWO_HOSTS_SETUP = """
ip link set lo up
mount -t tmpfs none /run
ip netns add web
ip link add inner type veth peer name outer netns web
ip addr add 10.1.1.100/24 dev inner
ip link set inner up
ip -n web addr add 10.1.1.200/24 dev outer
ip -n web link set outer up
ip -n web link set lo up
printf '127.0.0.1 localhost\\n10.1.1.200 web.orchard.example\\n' >hosts
mount --bind hosts /etc/hosts
vault server -dev -dev-listen-address 0.0.0.0:8200 -dev-root-token-id root >server.log 2>&1 &
trap 'kill $(jobs -p); wait' EXIT
export VAULT_ADDR=http://127.0.0.1:8200 VAULT_TOKEN=root
curl -sf --retry 100 --retry-delay 1 --retry-connrefused $VAULT_ADDR/v1/sys/health >health
"""
"""Sets up two hosts on one network: this one, which runs the server, and ``web``."""


def test_caddy_gets_its_certificate(tmp_path: Path, environment: dict[str, str]) -> None:
    unshare = ("unshare", "--mount", "--net")
    require("caddy", "ip")
    require_success(*unshare, "true")
    (tmp_path / "Caddyfile").write_text("""
        {
            acme_ca http://10.1.1.100:8200/v1/pki_int/acme/directory
        }
        web.orchard.example {
            respond "ripe"
        }
    """)
    output = run(f"""{TWO_HOSTS_SETUP}{ROOT_AND_INTERMEDIATE}
        for mount in pki pki_int; do
            vault write $mount/config/cluster path=http://10.1.1.100:8200/v1/$mount \
                aia_path=http://10.1.1.100:8200/v1/$mount
            vault write $mount/config/urls issuing_certificates={{{{cluster_aia_path}}}}/issuer/{{{{issuer_id}}}}/der \
                crl_distribution_points={{{{cluster_aia_path}}}}/issuer/{{{{issuer_id}}}}/crl/der \
                ocsp_servers={{{{cluster_path}}}}/ocsp enable_templating=true
        done
        vault secrets tune -passthrough-request-headers=If-Modified-Since -allowed-response-headers=Last-Modified \
            -allowed-response-headers=Location -allowed-response-headers=Replay-Nonce \
            -allowed-response-headers=Link pki_int
        vault write pki_int/config/acme enabled=true
        ip netns exec web caddy run --config Caddyfile >caddy.log 2>&1 &
        curl -sS --retry 99 --retry-delay 1 --retry-all-errors --cacert root.crt https://web.orchard.example 2>errors ||
            {{ tail -n 5 errors caddy.log; exit 1; }}
    """, tmp_path, environment, *unshare)  # fmt: skip
    assert output.endswith("ripe")

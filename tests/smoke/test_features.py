"""One ordinary use of each feature that needs no other server."""

import base64
import os
import re
import time

import jwt
import pysequoia
import pytest
from caveau.tests.server.offline.adoption.old_data import OldData, mount
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]  # The first test of each form also builds it.

FEATURES = {
    "kv": (
        """caveau kv put secret/kv a=1; caveau kv patch secret/kv b=2; echo c=3 | caveau kv import secret/kv -
        caveau kv rollback -version=2 secret/kv; caveau search kv; caveau kv get -format=yaml secret/kv""",
        r"b: .2.",
    ),
    "wrapping": (
        "caveau write cubbyhole/a b=wrapped; "
        "caveau unwrap -field=b $(caveau read -wrap-ttl=1m -field=wrapping_token cubbyhole/a)",
        "wrapped$",
    ),
    "transit": (
        """caveau secrets enable transit; caveau write -f transit/keys/signer type=ed25519
        caveau write transit/sign/signer input=aGk=
        text=$(caveau write -field=ciphertext transit/encrypt/key plaintext=aGk=)
        caveau write -field=plaintext transit/decrypt/key ciphertext=$text""",
        "aGk=$",
    ),
    "pki_and_cert_login": (
        """caveau secrets enable -path=ca pki; caveau auth enable cert
        caveau write -field=certificate ca/root/generate/internal common_name=CA key_type=ec ttl=48h >ca.pem
        caveau write ca/roles/any allow_any_name=true key_type=ec ttl=1h
        serial=$(caveau write -field=serial_number ca/issue/any common_name=bücher.example)
        caveau write ca/revoke serial_number=$serial; caveau write auth/cert/certs/ca certificate=@ca.pem
        fetch /v1/ca/crl/pem""",
        "BEGIN X509 CRL",
    ),
    "ssh": (
        """caveau secrets enable ssh; caveau write -field=public_key ssh/config/ca key_type=ed25519 >key.pub
        caveau write ssh/roles/all key_type=ca allow_user_certificates=true allowed_users=ann
        caveau write ssh/sign/all public_key=@key.pub valid_principals=ann""",
        "ssh-ed25519-cert-v01",
    ),
    "totp": (
        """caveau secrets enable totp
        caveau write totp/keys/a generate=true issuer=Shop account_name=ann | grep -c barcode
        caveau write -field=valid totp/code/a code=$(caveau read -field=code totp/code/a)""",
        "true$",
    ),
    "users_and_grants": (
        """caveau user add mia; caveau kv put secret/family/wifi a=1; caveau grant add -user=mia secret/family/
        caveau who-can secret/family/wifi | grep mia; caveau user offboard mia""",
        "mia",
    ),
    "approle_and_policies": (
        """caveau auth enable -path=apps approle; caveau kv put secret/app a=allowed
        echo 'path "secret/data/app" { capabilities = ["read"] }' | caveau policy write app -
        caveau write auth/apps/role/app token_policies=app role_id=app
        id=$(caveau write -f -field=secret_id auth/apps/role/app/secret-id)
        VAULT_TOKEN=$(caveau write -field=token auth/apps/login role_id=app secret_id=$id) caveau kv get secret/app""",
        "allowed",
    ),
    "oidc_tokens": (
        """caveau write identity/oidc/key/key allowed_client_ids='*'; caveau write identity/oidc/role/role key=key
        token=$(caveau read -field=token identity/oidc/token/role)
        caveau write -field=active identity/oidc/introspect token=$token""",
        "true$",
    ),
    "namespaces": ("caveau namespace create team; caveau secrets enable -namespace=team kv", "Enabled the kv"),
    "password_policy": (
        """printf 'length = 9\\nrule "charset" { charset = "x" }' | caveau write sys/policies/password/x policy=-
        caveau read sys/policies/password/x/generate""",
        "x{9}",
    ),
    "audit": (
        """caveau audit enable file file_path=/var/lib/caveau/audit.log; caveau kv put secret/audited a=1
        caveau kv get secret/audited; caveau audit disable file
        caveau audit report -path=secret/audited /var/lib/caveau/audit.log""",
        "admin",
    ),
    "events": (
        """caveau events subscribe 'kv-v2/*' >events & background=$!
        is_seen() { caveau kv put secret/event a=1 >/dev/null && grep data-write events; }; eventually is_seen""",
        "secret/data/event",
    ),
    "metrics": ("caveau read -format=raw sys/metrics format=prometheus", "core_unsealed"),
    "help": ("caveau path-help secret/config; caveau read -format=raw sys/internal/specs/openapi | wc -c", r"\d{6}$"),
    "web_ui": ("""fetch /ui/$(fetch /ui/ | grep -o 'index-[^"]*[.]js' | head -n 1) | wc -c""", r"\d{5}$"),
    "debug": (
        "caveau debug -duration=5s -interval=5s -metrics-interval=5s -output=a.tar.gz; tar tzf a.tar.gz",
        "index.json",
    ),
    "export_and_apply": (
        """mkdir files; echo '{"sys/mounts/applied": {"type": "kv"}}' >files/a.json; caveau apply files
        caveau export exported; grep -r applied exported""",
        "exported/.*applied",
    ),
    "machine_exec_and_sync": (
        """caveau kv put secret/nas WORD=delivered; export HOME=$PWD
        caveau machine add nas -read=secret/nas -field=join_code | caveau machine join
        caveau exec -secret=secret/nas -- env | grep WORD=delivered; caveau sync add secret/nas; cat .env""",
        "WORD=.?delivered.?$",
    ),
    "agent": (
        """caveau kv put secret/agent a=rendered; echo $VAULT_TOKEN >token
        cat >agent.hcl <<END
exit_after_auth = true
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
}
template {
  contents    = "{{ (secret \\"secret/agent\\").Data.data.a }}"
  destination = "out"
}
END
        caveau agent -config=agent.hcl; cat out""",
        "rendered$",
    ),
    "client_file": (
        "caveau kv put secret/client a=read; caveau write-client client.pyz; "
        "$python -I -S client.pyz kv get -field=a secret/client",
        "read$",
    ),
    "snapshots": (
        """caveau kv put secret/saved a=old; caveau operator raft snapshot save a.snap; caveau kv put secret/saved a=new
        caveau operator verify -config=/etc/caveau/caveau.hcl a.snap
        output=$(caveau operator raft snapshot restore a.snap 2>&1); undo=${output#* days in }
        eventually caveau kv get -field=a secret/saved; caveau operator raft snapshot restore ${undo%% *}
        eventually caveau kv get -field=a secret/saved""",
        "(?s)old.*new$",
    ),
    "scheduled_snapshots": (
        """schedule=sys/storage/raft/snapshot-auto/config/smoke
        caveau write $schedule storage_type=local path_prefix=/var/lib/caveau/smoke interval=24h
        eventually ls /var/lib/caveau/smoke/*.snap; caveau delete $schedule""",
        r"smoke/.*\.snap",
    ),
    "key_rotation_and_verify": ("caveau operator rotate; caveau operator verify", "Key Term"),
    "dev_server": (
        """caveau server -dev -dev-no-store-token -dev-root-token-id=root -dev-listen-address=127.0.0.1:8400 >log &
        background=$!; VAULT_ADDR=http://127.0.0.1:8400 VAULT_TOKEN=root; eventually caveau kv put secret/a b=c""",
        "secret/data/a",
    ),
    "lab": ("caveau lab -quick", "commit"),
    "lab_simulation": ("caveau lab -search -runs=2 -seed=1", "2"),
}


@pytest.mark.parametrize("feature", FEATURES)
def test_feature(installed, feature):
    script, expected = FEATURES[feature]
    output = installed.run(script).strip()
    assert re.search(expected, output), output


def test_jwt_login(installed):
    key = ec.generate_private_key(ec.SECP256R1())
    now = int(time.time())
    token = jwt.encode({"sub": "ann", "iat": now, "exp": now + 3600}, jwt.Key.load(key, "ES256"))
    script = f"""caveau auth enable jwt; caveau write auth/jwt/config jwt_validation_pubkeys=-
        caveau write auth/jwt/role/ann role_type=jwt user_claim=sub bound_subject=ann
        caveau write -field=token auth/jwt/login role=ann jwt={token}"""
    assert "hvs." in installed.run(
        script, key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    )


def test_pgp_key(installed):
    certificate = pysequoia.Tsk.generate("Ann <ann@example.com>").extract_certificate()
    script = "cat >key; caveau operator generate-root -init -pgp-key=key; caveau operator generate-root -cancel"
    assert certificate.fingerprint in installed.run(script, base64.b64encode(bytes(certificate)))


def test_plugin_is_started(installed):
    """A real plugin needs a compiler, so it is in test_peers.py."""
    installed.run("install -d -m 755 /var/lib/caveau/scripts")
    script = """file=/var/lib/caveau/scripts/mark; cat >$file; chmod 755 $file
        caveau plugin register -sha256=$(sha256sum $file | cut -d ' ' -f 1) secret mark || :
        caveau secrets enable mark || :; cat /var/lib/caveau/mark"""
    with installed.configured('plugin_directory = "/var/lib/caveau/scripts"'):
        assert installed.run(script, b"#!/bin/sh\necho it ran >/var/lib/caveau/mark\n").endswith("it ran\n")


def test_adopting_a_snapshot(installed, tmp_path):
    """Its copies do not fit into the /tmp of docker-compose.yml."""
    secrets = {f"logical/u1/{number}": {"a": os.urandom(50_000).hex()} for number in range(90)}
    old = OldData({"core/mounts/u1": mount("old/", "kv", "u1"), **secrets}, shares=1, threshold=1)
    script = f"""new=/var/lib/caveau/adopted; mkdir $new; cat >$new/old.snap
        printf 'storage "sqlite" {{ path = "%s" }}\\nlistener "tcp" {{ tls_disable = true }}' $new/data >new.hcl
        echo {old.keys.strip()} | caveau operator adopt -config=new.hcl $new/old.snap"""
    assert "Success!" in installed.run(script, old.snapshot(tmp_path / "old.snap").read_bytes())


def test_address_template_pid_file_and_workers(installed):
    settings = """
        pid_file         = "/var/lib/caveau/caveau.pid"
        worker_processes = 2
        listener "tcp" {
          address     = "{{ GetAllInterfaces | include \\"network\\" \\"127.0.0.0/8\\" | attr \\"address\\" }}:8300"
          tls_disable = true
        }"""
    with installed.configured(settings):
        script = "kill -0 $(cat /var/lib/caveau/caveau.pid); caveau token lookup -address=http://127.0.0.1:8300"
        assert "admin" in installed.run(script)


def test_cel(installed):
    script = "caveau auth enable -path=cel jwt; caveau write auth/cel/cel/role/a -; caveau read auth/cel/cel/role/a"
    role = """{"cel_program": {"expression": "pb.Auth{policies: [claims.sub]}"}}"""
    installed.run_with_extra(f"echo '{role}' | {{ {script}; }}", "claims.sub")


def test_charts(installed):
    installed.run_with_extra("caveau lab -figure16 -runs=2 -pictures=.; head -c 4 figure16.png", "PNG")

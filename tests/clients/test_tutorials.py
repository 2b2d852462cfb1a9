"""Runs the commands of Vault's tutorials on auth methods, identity and the agent in a shell.

Each runs once with ``caveau`` and once with the real ``bao`` as ``vault``, in its own namespace on the shared server.
"""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from caveau.tests.support.peers import Server, bao_binary, free_port

from .conftest import run

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)]

Shell = Callable[..., str]


@pytest.fixture(params=["caveau", pytest.param("bao", marks=pytest.mark.peer)])
def shell(
    request: pytest.FixtureRequest, dev_server: Server, name: str, tmp_path: Path, environment: dict[str, str]
) -> Shell:
    if request.param == "bao":
        (tmp_path / "bin" / "vault").unlink()
        (tmp_path / "bin" / "vault").symlink_to(bao_binary())
    server_environment = environment | {"VAULT_ADDR": dev_server.address, "VAULT_TOKEN": dev_server.token}
    run(f"vault namespace create {name}", tmp_path, server_environment)
    server_environment["VAULT_NAMESPACE"] = name
    run("vault secrets enable -path=secret kv-v2", tmp_path, server_environment)
    return lambda script: run(script, tmp_path, server_environment)


def test_first_steps(shell: Shell) -> None:
    """Versioned secrets, limited-use tokens and transit encryption."""
    output = shell("""
        vault kv put -mount=secret press fruit=apple
        vault kv patch -mount=secret press crates=3
        vault kv delete -mount=secret press
        vault kv undelete -mount=secret -versions=2 press
        vault kv get -mount=secret press
        vault token create -ttl=1h -use-limit=2 -policy=default -field=token >token
        VAULT_TOKEN=$(cat token) vault write cubbyhole/private mobile=1
        VAULT_TOKEN=$(cat token) vault read -field=mobile cubbyhole/private
        ! VAULT_TOKEN=$(cat token) vault read cubbyhole/private 2>refused
        vault secrets enable transit
        vault write -f transit/keys/orders
        vault write -field=ciphertext transit/encrypt/orders plaintext=$(base64 <<<"12 apples") >first
        vault write -f transit/keys/orders/rotate
        vault write -field=ciphertext transit/rewrap/orders ciphertext="$(cat first)" >second
        vault write transit/keys/orders/config min_decryption_version=2
        ! vault write transit/decrypt/orders ciphertext="$(cat first)" 2>old
        vault write -field=plaintext transit/decrypt/orders ciphertext="$(cat second)" | base64 -d
    """)
    assert "crates    3\nfruit     apple\n" in output
    assert output.endswith("12 apples\n")


def test_requests_are_limited_and_logged(shell: Shell, name: str, tmp_path: Path) -> None:
    output = shell(f"""
        unset VAULT_NAMESPACE
        vault audit enable -path={name} file file_path=$PWD/audit.log
        vault write sys/quotas/config enable_rate_limit_audit_logging=true
        vault write sys/quotas/rate-limit/{name} path={name}/secret rate=1 interval=1m
        for number in 1 2; do
            curl -s -H "X-Vault-Token: $VAULT_TOKEN" -d '{{"data": {{"fruit": "apple"}}}}' \
                $VAULT_ADDR/v1/{name}/secret/data/press$number
        done
        vault delete sys/quotas/rate-limit/{name}
        vault write sys/quotas/config enable_rate_limit_audit_logging=false
        vault audit disable {name}
    """)
    assert 'request path \\"secret/data/press2\\": rate limit quota exceeded' in output
    entries = [json.loads(line) for line in (tmp_path / "audit.log").read_text().splitlines()]
    rejected = {entry["request"]["path"] for entry in entries if "quota exceeded" in entry.get("error", "")}
    assert rejected == {"secret/data/press2"}


ORCHARD = """
vault kv put secret/orchard/press user=ada password=ripe
vault policy write press - <<END
path "secret/data/orchard/press" {
  capabilities = [ "read" ]
}
path "auth/token/create" {
  capabilities = [ "update" ]
}
END
vault auth enable approle
vault write auth/approle/role/press token_policies="press" token_ttl=1h token_max_ttl=4h
vault read -format=json auth/approle/role/press/role-id | jq -r .data.role_id >role-id
"""


def test_an_application_logs_in(shell: Shell) -> None:
    """AppRole login with a response-wrapped secret ID that is limited to two uses."""
    shell(ORCHARD)
    output = shell("""
        vault write auth/approle/role/press token_policies="press" token_ttl=1h token_max_ttl=4h secret_id_num_uses=2
        vault write -wrap-ttl=60s -force auth/approle/role/press/secret-id >wrapped
        WRAPPED=$(awk '/wrapping_token:/ {print $2}' wrapped)
        VAULT_TOKEN=$WRAPPED vault unwrap -field=secret_id >secret-id
        ! VAULT_TOKEN=$WRAPPED vault unwrap 2>again
        grep "wrapping token is not valid or does not exist" again
        vault write auth/approle/login role_id="$(cat role-id)" secret_id="$(cat secret-id)"
        TOKEN=$(vault write -field=token auth/approle/login role_id="$(cat role-id)" secret_id="$(cat secret-id)")
        ! vault write auth/approle/login role_id="$(cat role-id)" secret_id="$(cat secret-id)" 2>third
        grep "invalid role or secret ID" third
        VAULT_TOKEN=$TOKEN vault kv get -field=password secret/orchard/press
        ! VAULT_TOKEN=$TOKEN vault kv delete secret/orchard/press 2>refused
        grep "permission denied" refused
    """)
    assert 'policies                ["default" "press"]' in output
    assert "ripe" in output


def test_custom_secret_ids_and_batch_tokens(shell: Shell) -> None:
    shell(ORCHARD)
    output = shell("""
        vault write auth/approle/role/press/role-id role_id=the-press
        vault write auth/approle/role/press/custom-secret-id secret_id=pushed
        curl -s -H "X-Vault-Namespace: $VAULT_NAMESPACE" -d '{"role_id": "the-press", "secret_id": "pushed"}' \
            $VAULT_ADDR/v1/auth/approle/login | jq -r .auth.token_type
        vault write auth/approle/role/press token_policies=press token_type=batch token_ttl=60s
        vault write -field=token auth/approle/login role_id=the-press secret_id=pushed >batch
        vault token lookup "$(cat batch)" | grep -E "^(type|accessor|renewable) "
        ! vault token revoke "$(cat batch)" 2>refused
        VAULT_TOKEN=$(cat batch) vault kv get -field=user secret/orchard/press
    """)
    assert "\nservice\n" in output
    assert " ".join(output.split()).endswith("accessor n/a renewable false type batch ada")


def test_one_person_with_two_accounts(shell: Shell) -> None:
    """Both accounts get the entity's and the group's policies, whose paths are templated with her name and its
    region.
    """
    shell("""
        vault policy write own - <<END
path "secret/data/people/{{identity.entity.name}}/*" {
  capabilities = [ "create", "update", "read" ]
}
END
        vault policy write region - <<END
path "secret/data/regions/{{identity.groups.names.pickers.metadata.region}}/*" {
  capabilities = [ "create", "update", "read" ]
}
END
        vault write -format=json identity/entity name="ada" policies="own" metadata=team=harvest |
            jq -r .data.id >entity
        for place in office home; do
            vault auth enable -path="$place" userpass
            vault write auth/$place/users/ada-$place password="ripe"
            vault auth list -format=json | jq -r ".[\\"$place/\\"].accessor" >accessor
            vault write identity/entity-alias name="ada-$place" canonical_id=$(cat entity) \
                mount_accessor=$(cat accessor) custom_metadata=account="$place"
        done
        vault write identity/group name="pickers" policies="region" member_entity_ids=$(cat entity) \
            metadata=region="north"
    """)
    for mount in ("office", "home"):
        output = shell(f"""
            unset VAULT_TOKEN
            vault login -method=userpass -path={mount} username=ada-{mount} password=ripe
            vault kv put secret/people/ada/{mount} key=1
            vault kv put secret/regions/north/{mount} key=2
            vault token capabilities secret/data/people/eve/key
        """)
        assert '["own" "region"]' in output
        assert output.endswith("deny\n")


PROVIDER = """
vault auth enable userpass
vault write auth/userpass/users/ada password="ripe" token_ttl="1h"
vault write identity/entity name="ada" metadata="email=ada@orchard.example" disabled=false
ENTITY=$(vault read -field=id identity/entity/name/ada)
vault write identity/group name="pickers" member_entity_ids="$ENTITY"
vault write identity/entity-alias name="ada" canonical_id="$ENTITY" \
    mount_accessor="$(vault auth list -detailed -format json | jq -r '.["userpass/"].accessor')"
vault write identity/oidc/assignment/pickers entity_ids="$ENTITY" \
    group_ids="$(vault read -field=id identity/group/name/pickers)"
vault write identity/oidc/key/orchard allowed_client_ids="*" verification_ttl="2h" rotation_period="1h" \
    algorithm="RS256"
vault write identity/oidc/client/scales redirect_uris="$CALLBACK" assignments="pickers" key="orchard" \
    id_token_ttl="30m" access_token_ttl="1h"
vault write identity/oidc/scope/user description="Who it is" \
    template="$(echo '{"username": {{identity.entity.name}}, "email": {{identity.entity.metadata.email}}}' | base64 -)"
vault write identity/oidc/scope/groups template="$(echo '{"groups": {{identity.entity.groups.names}}}' | base64 -)"
vault read -field=client_id identity/oidc/client/scales >client-id
vault read -field=client_secret identity/oidc/client/scales >client-secret
vault write identity/oidc/provider/orchard allowed_client_ids="$(cat client-id)" scopes_supported="groups,user"
curl -s $VAULT_ADDR/v1/$VAULT_NAMESPACE/identity/oidc/provider/orchard/.well-known/openid-configuration >provider
"""


def test_single_sign_on(shell: Shell) -> None:
    """The server is both the OIDC provider and the relying party, where a provider group is mapped to a policy."""
    port = free_port()
    shell(f"CALLBACK=http://localhost:{port}/oidc/callback\n{PROVIDER}")
    output = shell(f"""
        vault auth enable oidc
        vault write auth/oidc/config oidc_discovery_url="$(jq -r .issuer provider)" oidc_client_id="$(cat client-id)" \
            oidc_client_secret="$(cat client-secret)" default_role="reader"
        vault write auth/oidc/role/reader bound_audiences="$(cat client-id)" \
            allowed_redirect_uris="http://localhost:8200/ui/vault/auth/oidc/oidc/callback" \
            allowed_redirect_uris="http://localhost:{port}/oidc/callback" \
            user_claim="username" groups_claim="groups" oidc_scopes="user,groups" token_policies="reader"
        vault write -format=json identity/group name="harvest" type="external" policies="harvest" |
            jq -r .data.id >group
        vault write identity/group-alias name="pickers" canonical_id="$(cat group)" \
            mount_accessor="$(vault auth list -format=json | jq -r '."oidc/".accessor')"
        ADA=$(vault login -token-only -method=userpass username=ada password=ripe)
        unset VAULT_TOKEN
        vault login -method=oidc port={port} skip_browser=true >shown 2>&1 &
        until grep -q "authorize?" shown; do kill -0 $! || {{ cat shown; exit 1; }}; sleep 0.1; done
        QUERY=$(grep -o "authorize?[^ ]*" shown | head -n 1)
        curl -s -H "X-Vault-Token: $ADA" $(jq -r .issuer provider)/$QUERY >allowed
        ANSWER="code=$(jq -r .code allowed)&state=$(jq -r .state allowed)"
        curl -so page "http://localhost:{port}/oidc/callback?$ANSWER" ||
            [ $? = 18 ]  # bao may end before it has sent the whole page
        wait $!
        cat shown
    """)
    assert '["default" "harvest" "reader"]' in output


def test_the_agent(shell: Shell, tmp_path: Path) -> None:
    """The agent logs in with a wrapped secret ID, writes a token and a template, and proxies requests that have no
    token.
    """
    port = free_port()
    shell(ORCHARD)
    (tmp_path / "press.tmpl").write_text(
        '{{ with secret "secret/data/orchard/press" }}{"as": "{{ .Data.data.user }}"}{{ end }}'
    )
    (tmp_path / "agent.hcl").write_text(f"""
pid_file = "./pidfile"
auto_auth {{
  method {{
    type = "approle"
    config = {{
      role_id_file_path = "role-id"
      secret_id_file_path = "wrapped-secret-id"
      secret_id_response_wrapping_path = "auth/approle/role/press/secret-id"
    }}
  }}
  sink {{
    type = "file"
    wrap_ttl = "30m"
    config = {{
      path = "wrapped-token"
    }}
  }}
}}
cache {{
  use_auto_auth_token = true
}}
listener "tcp" {{
  address = "127.0.0.1:{port}"
  tls_disable = true
}}
template {{
  source      = "press.tmpl"
  destination = "press.json"
}}
""")
    output = shell(f"""
        vault write -f -wrap-ttl=5m -field=wrapping_token auth/approle/role/press/secret-id >wrapped-secret-id
        vault agent -config=agent.hcl >agent.log 2>&1 &
        trap 'kill $!; wait' EXIT
        until [ -s press.json ] && [ -s wrapped-token ] && curl -s http://127.0.0.1:{port}/v1/sys/health >health; do
            kill -0 $! || {{ cat agent.log; exit 1; }}
            sleep 0.1
        done
        VAULT_TOKEN=$(jq -r .token wrapped-token) vault unwrap -field=token >token
        unset VAULT_TOKEN
        export VAULT_AGENT_ADDR=http://127.0.0.1:{port}
        vault kv get -field=password secret/orchard/press >password
        vault token create -field=token >first
        vault token create -field=token >second
        cmp first second
        ls wrapped-secret-id 2>&1 || true
    """)
    assert "No such file" in output
    assert json.loads((tmp_path / "press.json").read_text()) == {"as": "ada"}
    assert (tmp_path / "password").read_text() == "ripe"


def test_agent_runs_a_child_process(shell: Shell) -> None:
    output = shell("""
        vault kv put secret/orchard/press user=ada password=ripe
        echo 'env | grep ^PRESS_ | sort' >press.sh
        chmod +x press.sh
        echo -n $VAULT_TOKEN >~/.vault-token
        vault agent generate-config -type="env-template" -exec="bash ./press.sh" -path="secret/orchard/*" agent.hcl
        vault agent -config=agent.hcl 2>agent.log
    """)
    assert output.endswith("PRESS_PASSWORD=ripe\nPRESS_USER=ada\n")

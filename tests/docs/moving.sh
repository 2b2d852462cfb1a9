# What docs/moving.md does besides the commands that it shows: the old servers, and what is in them.

old_server_with_a_store() {
    mkdir old
    cat >old.hcl <<'END'
storage "raft" {
  path    = "old"
  node_id = "old"
}
listener "tcp" {
  address         = "127.0.0.1:8220"
  cluster_address = "127.0.0.1:8221"
  tls_disable     = true
}
api_addr     = "http://127.0.0.1:8220"
cluster_addr = "http://127.0.0.1:8221"
END
    bao server -config=old.hcl >old.log 2>&1 &
    echo $! >old.pid
    export VAULT_ADDR=http://127.0.0.1:8220
    until bao operator init -key-shares=3 -key-threshold=2 >unseal-keys 2>/dev/null; do sleep 0.2; done
    for i in 1 2; do bao operator unseal $(sed -n "s/^Unseal Key $i: //p" unseal-keys); done
    export VAULT_TOKEN=$(sed -n 's/^Initial Root Token: //p' unseal-keys)
    until bao secrets enable -path=secret -version=2 kv; do sleep 0.2; done
    until bao kv put -mount=secret ann/db password=p11; do sleep 0.2; done
    bao auth enable userpass
    bao write auth/userpass/users/ann password=correct-horse token_ttl=1h
}

start_caveau() {
    caveau server -config=/etc/caveau/caveau.hcl >caveau.log 2>&1 &
    echo $! >caveau.pid
    export VAULT_ADDR=http://127.0.0.1:8210
    until caveau status >/dev/null; [ $? != 1 ]; do sleep 0.2; done
}

remove_caveau() {
    kill $(cat caveau.pid)
    while kill -0 $(cat caveau.pid) 2>/dev/null; do sleep 0.1; done
    rm -r /var/lib/caveau/*
    unset VAULT_ADDR VAULT_TOKEN
}

initialize_caveau() {
    caveau operator init -key-shares=1 -key-threshold=1 >made
    caveau operator unseal $(sed -n 's/^Unseal Key 1: //p' made)
}

old_server_with_everything() {
    bao server -dev -dev-no-store-token -dev-listen-address=127.0.0.1:8200 >old.log 2>&1 &
    until grep -q "Development mode should NOT" old.log; do sleep 0.2; done
    export BAO_ADDR=http://127.0.0.1:8200 BAO_TOKEN=$(sed -n 's/^Root Token: //p' old.log)
    until bao read secret/config; do sleep 0.2; done # OpenBao sets up a KV v2 mount in the background.
    bao secrets enable -version=1 -path=legacy kv
    bao secrets enable transit
    bao secrets enable pki
    bao secrets enable database
    bao write database/config/shop plugin_name=postgresql-database-plugin allowed_roles=ro username=admin password=x verify_connection=false connection_url=postgresql://{{username}}:{{password}}@127.0.0.1:8213/shop
    bao write database/roles/ro db_name=shop creation_statements="CREATE ROLE x" default_ttl=1h
    bao secrets enable rabbitmq
    bao write rabbitmq/config/connection connection_uri=http://127.0.0.1:8214 username=admin password=x verify_connection=false
    bao write rabbitmq/config/lease ttl=1h max_ttl=2h
    bao write rabbitmq/roles/web tags=management vhosts='{"/": {"read": ".*"}}'
    bao secrets enable ssh
    bao write ssh/config/ca key_type=ec
    bao write ssh/issuers/import/other key_type=ed25519
    bao write ssh/roles/admins key_type=ca allow_user_certificates=true allowed_users=ann
    bao read -field=public_key ssh/config/ca >ca.pub
    bao auth enable userpass
    bao auth enable approle
    accessor=$(bao auth list -format=json | jq -r '."userpass/".accessor')
    ann=$(bao write -field=id identity/entity name=ann metadata=team=red)
    bao write identity/entity-alias name=ann canonical_id=$ann mount_accessor=$accessor
    inner=$(bao write -field=id identity/group name=inner member_entity_ids=$ann)
    bao write identity/group name=admins policies=app member_group_ids=$inner
    echo "path \"secret/data/{{identity.entity.aliases.$accessor.name}}/*\" { capabilities = [\"read\"] }" | bao policy write app -
    bao write secret/config max_versions=20 cas_required=true
    for i in $(seq 0 11); do bao kv put -mount=secret -cas=$i ann/db password=p$i; done
    bao kv destroy -mount=secret -versions=2 ann/db
    bao kv metadata put -mount=secret -delete-version-after=24h ann/db
    bao kv metadata put -mount=secret -custom-metadata=owner=ann "$ann/a name"
    bao kv put -mount=legacy x a=b
    bao write -f transit/keys/app
    bao write -field=ciphertext transit/encrypt/app plaintext=aGVsbG8= >ciphertext
    bao write -field=certificate pki/root/generate/internal common_name=Root issuer_name=first >root.pem
    bao write pki/roles/web allow_any_name=true max_ttl=24h
    bao write -field=serial_number pki/issue/web common_name=a.example.com >serial
    bao write pki/revoke serial_number=@serial
    bao write auth/userpass/users/ann password=correct-horse token_ttl=1h
    bao write auth/approle/role/web token_policies=app
    bao write auth/approle/role/web/role-id role_id=web-role
    bao auth enable kubernetes
    bao write auth/kubernetes/config kubernetes_host=https://127.0.0.1:8212 kubernetes_ca_cert=@root.pem disable_local_ca_jwt=true
    bao write auth/kubernetes/role/web bound_service_account_names=web bound_service_account_namespaces=web
    bao secrets enable -path=k8s kubernetes
    bao write k8s/config kubernetes_host=https://127.0.0.1:8212 kubernetes_ca_cert=@root.pem service_account_jwt=x
    bao write k8s/roles/web allowed_kubernetes_namespaces=web service_account_name=web token_default_ttl=1h
    bao write sys/quotas/rate-limit/all rate=500
    bao write auth/token/roles/ci allowed_policies=app period=24h
    unset BAO_ADDR BAO_TOKEN
}

everything_is_copied() {
    caveau read auth/kubernetes/config && caveau read auth/kubernetes/role/web &&
    [ "$(caveau write -field=plaintext transit/decrypt/app ciphertext=@ciphertext)" = aGVsbG8= ] &&
    [ "$(caveau read -field=exportable transit/keys/app)" = false ] &&
    [ "$(VAULT_ADDR=http://127.0.0.1:8200 VAULT_TOKEN=$VAULT_FROM_TOKEN caveau read -field=exportable transit/keys/app)" = false ] &&
    [ "$(caveau read -field=revocation_time pki/cert/$(cat serial))" != 0 ] &&
    caveau read -format=json secret/metadata/ann/db | jq -e '.data | .delete_version_after == "24h0m0s" and
      .versions["12"].deletion_time == "" and .versions["2"].destroyed' &&
    [ "$(caveau kv get -mount=secret -version=3 -field=password ann/db)" = p2 ] &&
    [ "$(caveau read -field=a legacy/x)" = b ] &&
    caveau write auth/approle/login role_id=web-role secret_id=@secret-id &&
    caveau write -field=certificate pki/issue/web common_name=b.example.com >b.pem && openssl verify -CAfile root.pem b.pem &&
    [ "$(caveau read -format=json database/config/shop | jq -r .data.connection_details.username)" = admin ] &&
    caveau read database/roles/ro &&
    caveau write rabbitmq/config/connection username_template='{{random 20}}' verify_connection=false &&
    [ "$(caveau read -field=ttl rabbitmq/config/lease)" = 3600 ] && caveau read rabbitmq/roles/web &&
    [ "$(caveau read -field=public_key ssh/config/ca)" = "$(cat ca.pub)" ] && caveau read ssh/roles/admins &&
    caveau read k8s/config && caveau read k8s/roles/web &&
    caveau read sys/quotas/rate-limit/all && [ "$(caveau read -field=token_period auth/token/roles/ci)" = 86400 ] &&
    caveau read -format=json identity/entity/name/ann | jq -e '.data.group_ids | length == 2'
}

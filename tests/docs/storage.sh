# What docs/storage.md does besides the commands that it shows: a server that moves from sqlite to raft.

start() {
    caveau server -config=$1 >server.log 2>&1 &
    export VAULT_ADDR=http://127.0.0.1:8200
    until caveau status >/dev/null; [ $? != 1 ]; do sleep 0.2; done
}

unseal() {
    caveau operator unseal $(sed -n 's/^Unseal Key 1: //p' made) >/dev/null
}

old_server() {
    cat >old.hcl <<'END'
storage "sqlite" {
  path = "/var/lib/caveau/caveau.db"
}
listener "tcp" {
  address     = "127.0.0.1:8200"
  tls_disable = true
}
END
    start old.hcl
    caveau operator init -key-shares=1 -key-threshold=1 >made && unseal
    export VAULT_TOKEN=$(sed -n 's/^Initial Root Token: //p' made)
    caveau write cubbyhole/first password=hunter2
}

new_server_has_the_secret() {
    cat >new.hcl <<'END'
storage "raft" {
  path    = "/var/lib/caveau/raft"
  node_id = "node1"
}
listener "tcp" {
  address         = "127.0.0.1:8200"
  cluster_address = "127.0.0.1:8201"
  tls_disable     = true
}
END
    start new.hcl
    unseal
    until caveau read -field=password cubbyhole/first 2>/dev/null; do sleep 0.2; done
}

# The server of docs/seal.md, which its readers set up as docs/server.md describes.

launch_server() {
    caveau server -config=caveau.hcl >server.log 2>&1 &
    until caveau status >status; [ $? != 1 ]; do sleep 0.2; done
}

start_server() {
    cat >caveau.hcl <<END
storage "sqlite" {
  path = "data"
}
listener "tcp" {
  address     = "127.0.0.1:8200"
  tls_disable = true
}
END
    export VAULT_ADDR=http://127.0.0.1:8200
    launch_server
    caveau operator init -key-shares=3 -key-threshold=2 -format=json >init.json
    KEY_1=$(jq -r '.unseal_keys_b64[0]' init.json) KEY_2=$(jq -r '.unseal_keys_b64[1]' init.json)
    echo "$KEY_1" | caveau operator unseal - &&
        echo "$KEY_2" | caveau operator unseal - &&
        jq -r .root_token init.json | caveau login -
}

restart_server() {
    kill $! && wait $! && launch_server
}

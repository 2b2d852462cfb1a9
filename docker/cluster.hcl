# For docker compose --profile cluster: three nodes that find each other. Clients use plain HTTP, which is possible
# only on the host's loopback address and in the containers' network. Between the nodes there is always TLS.
storage "raft" {
  path = "/var/lib/caveau"
  retry_join {
    auto_join        = "caveau-cluster"
    auto_join_scheme = "http"
  }
}

# A node that starts again is unsealed by the others. If all were down, unseal one of them.
seal "peer" {}

listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = true
}

# generate-root and rekey require a token. If nobody can log in: see "Generate a root token" in docs/seal.md.
enable_unauthenticated_access = []

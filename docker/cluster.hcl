# For docker compose --profile cluster: three nodes that join automatically. Clients use plain HTTP, which is exposed
# only on the host's loopback address and the container network. Traffic between nodes always uses TLS.
storage "raft" {
  path = "/var/lib/caveau"
  retry_join {
    auto_join        = "caveau-cluster"
    auto_join_scheme = "http"
  }
}

# A restarted node is unsealed by its peers. If all nodes were down, unseal one of them manually.
seal "peer" {}

listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = true
}

# For docker compose --profile postgresql: servers that share a PostgreSQL database. Clients and the database connection
# use no TLS, and are exposed only on the host's loopback address and the container network. Traffic between the servers
# always uses TLS.
storage "postgresql" {
  connection_url = "postgres://caveau@postgres/caveau?sslmode=disable&passfile=/run/postgres/pgpass"
  ha_enabled     = true
}

listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = true
}

ui = true

# Auto-unseal: unseals each server after every start.
seal "static" {
  current_key_id = "compose"
  current_key    = "file:///run/caveau/unseal.key"
}

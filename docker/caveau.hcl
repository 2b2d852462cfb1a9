# For docker compose, which makes the server reachable only on the host's loopback address. For any other access,
# give the listener a certificate (docs/server.md) and remove tls_disable.
storage "raft" {
  path = "/var/lib/caveau"
}

listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = true
}

api_addr = "http://127.0.0.1:8200"
ui       = true

# Notifications go to CAVEAU_NOTIFY_URLS, if that is set. The container's hostname would mean nothing to their reader.
notify {
  server_name = "Docker Compose"
}

# Auto-unseal: unseals the server after every start.
seal "static" {
  current_key_id = "compose"
  current_key    = "file:///run/caveau/unseal.key"
}

# Initial setup of a new server: see docs/server.md, "Automatic initialization".
initial_recovery_key_file = "/run/caveau/recovery.key"

initialize "first" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data = {
      policy = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"patch\", \"delete\", \"list\", \"scan\", \"subscribe\", \"sudo\"] subscribe_event_types = [\"*\"] }"
    }
  }
  request "passwords" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "admin" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_source = "file", eval_type = "string", path = "/run/caveau/admin.password" }
      token_policies = ["admin"]

      # The policy "default" lets people only read their own entity, and not change its name or metadata.
      token_no_default_policy = true
    }
  }
  request "secrets" {
    operation = "update"
    path      = "sys/mounts/secret"
    data      = { type = "kv", options = { version = "2" } }
  }
}

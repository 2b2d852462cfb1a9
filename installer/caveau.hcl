# Written by caveau setup. You may change it: docs/configuration.md lists all settings.
# After a change, run "$restart".
storage "raft" {
  path = $data
}

# Auto-unseal: unseals the server after every start.
seal "static" {
  current_key_id = "1"
  current_key    = $key
}

listener "tcp" {
$listener}

${proxy_listeners}# The address of this node. Links, OIDC and passkeys use the public address, which is stored with the data.
# To change both, run "caveau setup -new-name=NAME".
api_addr = $address
ui       = true

# Initial setup of a new server. If nobody can log in, see docs/home.md, "Forgotten password or lost phone".
initialize "setup" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data      = { policy = "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"patch\", \"delete\", \"list\", \"scan\", \"subscribe\", \"sudo\"] subscribe_event_types = [\"*\"] }" }
  }
  request "passwords" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass", config = { listing_visibility = "unauth" } }
  }
  request "admin" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_source = "file", eval_type = "string", path = $password }
      token_policies = ["admin"]

      # The policy "default" lets people only read their own entity, and not change its name or metadata.
      token_no_default_policy = true
    }
  }
  # OIDC applications receive the entity's name as the username. A login would create an entity with a random name.
  request "entity" {
    operation = "update"
    path      = "identity/entity"
    data      = { name = "admin" }
  }
  request "userpass" {
    operation = "read"
    path      = "sys/auth/userpass"
  }
  request "alias" {
    operation = "update"
    path      = "identity/entity-alias"
    data = {
      name = "admin"
      canonical_id = {
        eval_source     = "response"
        eval_type       = "string"
        initialize_name = "setup"
        response_name   = "entity"
        field_selector  = ["data", "id"]
      }
      mount_accessor = {
        eval_source     = "response"
        eval_type       = "string"
        initialize_name = "setup"
        response_name   = "userpass"
        field_selector  = ["data", "accessor"]
      }
    }
  }
  request "secrets" {
    operation = "update"
    path      = "sys/mounts/secret"
    data      = { type = "kv", options = { version = "2" } }
  }
  request "certificates" {
    operation = "update"
    path      = "sys/mounts/pki"
    data      = { type = "pki", config = { max_lease_ttl = "87600h" } }
  }
  request "authority" {
    operation = "update"
    path      = "pki/root/generate/internal"
    data = {
      common_name = "Home CA"
      key_type    = "ec"
      ttl         = "87600h"

      # Backdated, so that devices accept the certificate even if this machine's clock was hours ahead during setup.
      not_before_duration = "24h"

      # Name constraints: devices trust the CA only for these names, their subdomains, and these addresses.
      permitted_dns_domains = [$domains]
      permitted_ip_ranges   = [$networks]
    }
  }
  request "address" {
    operation = "update"
    path      = "sys/config/address"
    data = {
      address     = $address
      other_names = [$names]
      metadata    = { $metadata }
    }
  }
  request "tidy" {
    operation = "update"
    path      = "pki/config/auto-tidy"
    data      = { enabled = true, tidy_cert_store = true, tidy_revoked_certs = true, safety_buffer = "720h" }
  }
  request "snapshots" {
    operation = "update"
    path      = "sys/storage/raft/snapshot-auto/config/daily"
    data      = { storage_type = "local", path_prefix = $snapshots, interval = "24h", retain = 14, keep_latest = true }
  }
}

# An object of each kind that people describe. None of them needs another server.
sys/policies/acl/shop: {policy: 'path "shop/data/*" { capabilities = ["read"] }'}
sys/policies/password/long: {policy: "length = 24\nrule \"charset\" { charset = \"abcdefgh\" }"}
sys/quotas/rate-limit/all: {rate: 10000, interval: 1m}
sys/quotas/lease-count/all: {max_leases: 100000}
sys/events/webhooks/chat: {url: "http://NOWHERE/events", event_types: ["kv-v2/data-*"], enabled: false}
sys/config/cors: {allowed_origins: "https://example.com", enabled: true}
sys/config/auditing/request-headers/x-team: {hmac: true}
sys/config/ui/headers/X-Team: {values: [home]}
sys/audit/file: {type: file, description: all, options: {file_path: AUDIT}}
sys/storage/raft/snapshot-auto/config/daily:
  storage_type: local
  path_prefix: SNAPSHOTS
  interval: 24h
  retain: 14

sys/mounts/shop: {type: kv-v2, description: The shop, config: {max_lease_ttl: 24h}}
shop/config: {max_versions: 5, delete_version_after: 720h}
shop/db: {user: app, password: correct horse, ports: [5432, 5433], tls: true}
shop/metadata/db: {max_versions: 3, custom_metadata: {owner: web}}
sys/mounts/old: {type: kv, options: {version: 1}}
old/a/b: {c: "0123", d: no}

sys/mounts/transit: {type: transit}
transit/keys/app: {type: ed25519}
transit/keys/app/config: {deletion_allowed: true, auto_rotate_period: 720h}
sys/mounts/totp: {type: totp}
totp/keys/ann: {url: "otpauth://totp/Home:ann?secret=Y64VEVMBTSXCYIWRSHRNDZW62MPGVU2G&issuer=Home"}

sys/mounts/pki: {type: pki, config: {max_lease_ttl: 87600h}}
pki/config/urls: {issuing_certificates: "https://vault.example.com/v1/pki/ca"}
pki/root/generate/internal: {common_name: Home CA, issuer_name: home, key_type: ec, ttl: 87600h}
pki/roles/web: {allowed_domains: example.com, allow_subdomains: true, max_ttl: 720h, key_type: ec, key_bits: 256}
pki/config/acme: {enabled: false}
pki/config/expiry: {enabled: true}
pki/config/auto-tidy: {enabled: true, tidy_cert_store: true, interval_duration: 12h}

sys/mounts/ssh: {type: ssh}
ssh/config/ca: {generate_signing_key: true, key_type: ed25519}
ssh/roles/admin:
  key_type: ca
  allow_user_certificates: true
  allowed_users: "root,admin"
  default_extensions: {permit-pty: ""}
  ttl: 30m

sys/mounts/ldap: {type: ldap}
ldap/config: {url: "ldap://NOWHERE", binddn: "cn=vault,dc=example,dc=com", bindpass: hunter2, userattr: uid}
ldap/role/shop/web:
  creation_ldif: "dn: uid={{.Username}},dc=example,dc=com\nobjectClass: account\n"
  deletion_ldif: "dn: uid={{.Username}},dc=example,dc=com\nchangetype: delete\n"
  default_ttl: 1h
sys/mounts/aws: {type: aws}
aws/config/root: {access_key: AKIAIOSFODNN7EXAMPLE, secret_key: wJalrXUtnFEMI, region: eu-central-1}
aws/config/lease: {lease: 30m, lease_max: 12h}
aws/roles/deploy:
  credential_type: iam_user
  policy_document: '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}'
sys/mounts/azure: {type: azure}
azure/config: {tenant_id: shop, client_id: caveau, client_secret: s3cret}
sys/mounts/gcp: {type: gcp}
gcp/config: {ttl: 30m, max_ttl: 12h}
sys/mounts/consul: {type: consul}
consul/config/access: {address: NOWHERE, token: 5f0cb1a1-5f7b-4c43-a3b5-7a6d7b0e1c7d}
consul/roles/shop: {consul_policies: [shop], service_identities: ["web:dc1,dc2", api], ttl: 1h}
sys/mounts/nomad: {type: nomad}
nomad/config/access: {address: "http://NOWHERE", token: 5f0cb1a1-5f7b-4c43-a3b5-7a6d7b0e1c7d}
nomad/config/lease: {ttl: 1h, max_ttl: 24h}
nomad/role/deploy: {policies: [submit-jobs], global: true}
sys/mounts/kubernetes: {type: kubernetes}
kubernetes/config: {kubernetes_host: "https://NOWHERE", service_account_jwt: hunter2, disable_local_ca_jwt: true}
kubernetes/roles/deploy: {allowed_kubernetes_namespaces: shop, service_account_name: deploy, token_default_ttl: 1h}
sys/mounts/rabbitmq: {type: rabbitmq}
rabbitmq/config/lease: {ttl: 1h, max_ttl: 24h}
rabbitmq/roles/app: {vhosts: '{"/": {"write": ".*", "read": ".*"}}', tags: management}
sys/mounts/database: {type: database}
database/config/shop:
  plugin_name: postgresql-database-plugin
  root_rotation_statements: ["ALTER ROLE x"]
  connection_url: postgresql://{{username}}:{{password}}@NOWHERE/shop
  username: vault
  password: hunter2
  allowed_roles: [app]
  verify_connection: false
database/roles/app:
  db_name: shop
  creation_statements: ['CREATE ROLE "{{name}}" WITH LOGIN PASSWORD ''{{password}}'' VALID UNTIL ''{{expiration}}'';']
  default_ttl: 1h
  max_ttl: 24h

sys/auth/userpass: {type: userpass, config: {listing_visibility: unauth}}
auth/userpass/users/ann: {password: hunter2, token_policies: shop, token_ttl: 1h}
auth/userpass/users/ben: {password: hunter2}
sys/auth/approle: {type: approle}
auth/approle/role/ci: {token_policies: [shop], secret_id_ttl: 24h, token_num_uses: 5, token_bound_cidrs: 10.0.0.0/8}
auth/approle/role/ci/role-id: {role_id: ci}
sys/auth/ldap: {type: ldap}
auth/ldap/config:
  url: ldap://NOWHERE
  binddn: cn=vault,dc=example,dc=com
  bindpass: hunter2
  userdn: ou=people,dc=example,dc=com
  groupdn: ou=groups,dc=example,dc=com
auth/ldap/groups/web: {policies: shop}
auth/ldap/users/ann: {policies: [shop], groups: web}
sys/auth/jwt: {type: jwt}
auth/jwt/config:
  bound_issuer: https://example.com
  jwt_validation_pubkeys: PUBLIC_KEY
  default_role: ci
auth/jwt/role/ci:
  role_type: jwt
  user_claim: sub
  bound_audiences: vault
  bound_claims: {project: shop}
  token_policies: shop
  token_ttl: 10m
sys/auth/kubernetes: {type: kubernetes}
auth/kubernetes/config: {kubernetes_host: "https://NOWHERE", disable_local_ca_jwt: true, disable_iss_validation: false}
auth/kubernetes/role/web:
  bound_service_account_names: web
  bound_service_account_namespaces: [default]
  audience: vault
  token_policies: shop
sys/auth/github: {type: github}
auth/github/config: {organization: example, organization_id: 1}
auth/github/map/teams/web: {value: shop}
sys/auth/cert: {type: cert}
auth/cert/certs/web: {certificate: CERTIFICATE, allowed_common_names: web.example.com, token_policies: shop}
sys/auth/aws: {type: aws}
auth/aws/config/client: {iam_server_id_header_value: vault.example.com}
auth/aws/role/web:
  auth_type: iam
  bound_iam_principal_arn: arn:aws:iam::123456789012:role/web
  resolve_aws_unique_ids: false
  token_policies: shop
sys/auth/radius: {type: radius}
auth/radius/config: {host: 127.0.0.1, secret: hunter2}
auth/radius/users/ann: {policies: shop}
auth/token/roles/ci: {allowed_policies: shop, orphan: true, token_period: 1h}

identity/entity/name/ann: {metadata: {team: web}, policies: shop}
identity/entity-alias:
  - {name: ann, canonical_id: "${identity/entity/name/ann.id}", mount_accessor: "${sys/auth/userpass.accessor}"}
  - {name: ci, canonical_id: "${identity/entity/name/machine-ci.id}", mount_accessor: "${sys/auth/approle.accessor}"}
identity/entity/name/machine-ci: {metadata: {team: web}}
identity/certificate-name/shop.example.com: {machine: ci, pki_mount: pki}
identity/group/name/admins: {policies: [shop], member_entity_ids: ["${identity/entity/name/ann.id}"]}
identity/group/name/web: {type: external, policies: [shop]}
identity/group-alias:
  - {name: web, canonical_id: "${identity/group/name/web.id}", mount_accessor: "${sys/auth/ldap.accessor}"}
identity/mfa/method/totp:
  - {method_name: phone, issuer: Home, period: 30}
identity/mfa/login-enforcement/people:
  mfa_method_ids: ["${identity/mfa/method/totp/phone.id}"]
  auth_method_types: [userpass]
identity/passkey/config: {origins: ["https://vault.example.com"]}
identity/oidc/config: {issuer: "https://vault.example.com"}
identity/oidc/key/web: {allowed_client_ids: "*", rotation_period: 24h, verification_ttl: 24h}
identity/oidc/role/web: {key: web, ttl: 1h}
identity/oidc/scope/email: {template: '{"email": {{identity.entity.metadata.email}}}'}
identity/oidc/assignment/people: {entity_ids: ["${identity/entity/name/ann.id}"], group_ids: []}
identity/oidc/client/grafana:
  redirect_uris: https://grafana.example.com/login
  assignments: people
  display_name: Charts
  icon: iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNgAAAAAgABSK+kcQAAAABJRU5ErkJggg==
identity/oidc/client/prometheus:
  {protected_address: 'https://prometheus.example.com', assignments: people, public_paths: [/api/*], require_mfa: true, login_ttl: 12h}
identity/oidc/client/lan: {protected_address: 'https://*.example.com', assignments: people}
identity/oidc/provider/home: {allowed_client_ids: ["${identity/oidc/client/grafana.client_id}"], scopes_supported: email}

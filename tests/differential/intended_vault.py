"""The table of Caveau's intended differences from Vault, with the reason for each.

Error messages are not compared. The rows of ``intended.py`` whose reason does not mention Vault also apply.
"""

from .intended import INTENDED, Intended

_ANY = r"status|body|type .*|keys .*|value .*|header .*"

VAULT = (
    Intended(
        "Caveau's responses also include the fields that OpenBao added, and Caveau's own version. Vault's "
        "responses lack these fields.",
        aspect="keys .*",
        theirs="absent",
    ),
    Intended(
        "Caveau returns a 4xx status for invalid input. Vault returns 500 or closes the connection.",
        aspect="status|body|header .*|type errors",
        theirs="500|0|absent|RemoteDisconnected.*|.*list",
        ours="|4..|application/json|no-store|max-age=31536000; includeSubDomains|.*errors.*|.*list",
    ),
    Intended(
        "Like OpenBao, Caveau can list folders recursively with the `SCAN` method, and has a `scan` capability. "
        "Vault has neither.",
        request=r"(\w+ )?SCAN .*|.*[?&]scan=true.*|.* sys/(capabilities-self|internal/ui/resultant-acl).*",
        aspect=_ANY,
    ),
    Intended(
        "Like OpenBao, Caveau paginates lists with the `after` and `limit` parameters. Vault does not support "
        "these parameters.",
        request=r".*\b(after|limit)=.*",
        aspect=_ANY,
    ),
    Intended(
        "Like OpenBao, Caveau supports versions, expiration, check-and-set and `PATCH` for policies. Vault does not.",
        request=r"(POST|PUT) sys/polic(y|ies/acl)/[evwx]-\$n .*|(\w+ )?PATCH sys/policies/acl/.*",
        aspect="status|body|type errors",
    ),
    Intended(
        "Vault has a built-in `agent-registry/` mount for AI agents. Only Vault Enterprise uses this mount, so "
        "Caveau omits it.",
        request=r".*GET sys/(mounts|internal/ui/mounts).*|GET /v1/sys/%6dounts",
        aspect="keys .*agent-registry/",
    ),
    Intended(
        "Like OpenBao, Caveau's transit engine supports soft deletion of keys, additional export formats and key "
        "agreement. Vault's engine does not.",
        request=r".*\$transit/(keys.*|(byok-)?export/.*|derive-key/.*|datakey/.*|encrypt/(k|r) .*)",
        aspect=r"status|type (warnings|errors|data)|body|value (mount_type|data\.(keys\.1|keys\[\]|latest_version))"
        r"|keys data\.(?!certificate).*",
    ),
    Intended(
        "Like OpenBao, Caveau supports several issuers in one SSH mount. Vault supports one CA key per mount.",
        request=r".*\$ssh/(config/ca|public_key|issuer.*).*",
        aspect="status|body|type errors|header Content-Type",
    ),
    Intended(
        "Like OpenBao, Caveau's OIDC provider supports the `client_credentials` grant. Vault's provider does not.",
        request=r".*identity/oidc/(client|provider).*",
        aspect=r"status|body|keys .*|value (error.*|grant_types_supported\[\])",
    ),
    Intended(
        "If a JSON object contains the same key twice, Caveau uses the last value (see RFC 8259, section 4). Vault "
        "returns 500.",
        request=r'POST \$kv1/\w+ \{"a": 1, "a": 2\}',
        aspect="status|body",
    ),
    Intended(
        "Caveau ignores the body of a `GET` or `LIST` request. Vault returns 500 if the body of a `GET` request is "
        "invalid JSON.",
        request=r"(GET|LIST) \$kv1(/[bc])?( .*)?",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "Caveau returns 404 for an unknown URL. Vault redirects the client, usually to the web UI.",
        request="GET /(foo|v1|v2/sys/health|V1/sys/mounts)",
        aspect="status|header .*|body",
    ),
    Intended(
        "If a path contains double slashes or `..` segments, Caveau redirects the client to the normalized path. "
        "Vault returns 400.",
        request=r"GET /v1/(/|.*(//|\.\.)).*",
        aspect="status|header .*|body",
    ),
    Intended(
        "Caveau's standbys serve reads, so Caveau validates and honours the consistency headers. Vault ignores an "
        "invalid `X-Vault-Index`, and by default rejects `X-Vault-Inconsistent: forward-active-node`.",
        request=r".* \| X-Vault-(Index|Inconsistent): .*",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "If the user or PKI issuer in the path does not exist, Caveau returns 404. Vault returns a different status.",
        request=r"(\w+ )?POST (auth/up-\$n/users/al/\w+ |\$pki/issuer/.*/(resign-crls|sign-revocation-list)).*",
        aspect="status|body",
        ours="404|.*errors.*",
    ),
    Intended(
        "If a path does not support the HTTP method, Caveau returns 405 even to a caller without permission. Vault "
        "returns 403 to such a caller.",
        request=r".*(HEAD|OPTIONS|DELETE|GET) .*",
        aspect="status",
        ours="405",
        theirs="403",
    ),
    Intended(
        "Caveau omits the tidy settings that have an effect only in Vault Enterprise. Vault returns these settings.",
        request=r".*\$pki/(config/auto-tidy|tidy-status|tidy-cancel).*",
        aspect=r"keys data\.(revocation_queue_deleted_count"
        r"|(cross_revoked_cert|cert_metadata|cmpv2_nonce)_\w+|tidy_(cert_metadata|cmpv2_nonce_store))",
        ours="absent",
    ),
    Intended(
        "Caveau omits the `rotation_policy` field, because rotation policies exist only in Vault Enterprise.",
        request=r"GET \$database/config/.*",
        aspect=r"keys data\.rotation_policy",
        ours="absent",
    ),
    Intended(
        "Caveau has no license to reload, and its list of experimental features is empty. Vault accepts the reload "
        "request, and lists several experimental features.",
        request=r"POST sys/config/reload/license .*|GET sys/experiments",
        aspect=r"status|body|type data\.available",
    ),
    Intended(
        "Caveau rejects a request for an unknown namespace. This check starts when you create the server's first "
        "namespace. Vault's community edition ignores the namespace header. In Caveau, `sys/internal/ui/namespaces` "
        "lists only the namespace of the caller's token.",
        request=r"(\w+ )?GET (\$kv1/a \| X-Vault-Namespace: none|sys/internal/ui/namespaces)",
        aspect=r"status|type .*|keys .*",
    ),
    Intended(
        "Caveau closes the connection after it rejects a `CONNECT` request. Vault keeps the connection open.",
        request="CONNECT .*",
        aspect="header Connection",
        ours="close",
    ),
    Intended(
        "Like OpenBao, Caveau's JWT auth method supports CEL roles, and lets clients poll for the result of an "
        "OIDC login. Vault supports neither.",
        request=r"(\w+ )?\w+ \$jwt/(cel/.*|oidc/poll.*)",
        aspect="status",
    ),
    Intended(
        "Caveau returns `null` for `last_auto_tidy_finished` until the first automatic tidy has run. Vault always "
        "returns a value.",
        request=r".*\$pki/tidy-(status|cancel).*",
        aspect=r"type data\.last_auto_tidy_finished",
        ours="null",
    ),
    Intended(
        "Like OpenBao, Caveau lets a role with `key_type=any` issue certificates. Vault lets such a role only sign "
        "CSRs.",
        request=r"POST \$pki/issue/kind .*",
        aspect="status|type .*|keys .*",
        theirs="400|list|absent|null",
    ),
    Intended(
        "When Caveau generates a batch of HMACs, the results have no `valid` field, because nothing is verified. "
        "Vault returns `valid=false`.",
        request=r"POST \$transit/hmac/.*",
        aspect=r"keys data\.batch_results\[\]\.valid",
        ours="absent",
    ),
    Intended(
        "Caveau always rejects a certificate with an unknown critical extension, so it omits Vault's "
        "`unsupported_critical_cert_extensions` setting.",
        request=r"GET auth/jwt-\$n/config",
        aspect=r"keys data\.unsupported_critical_cert_extensions",
        ours="absent",
    ),
    Intended(
        "Like OpenBao, Caveau can list KV secrets together with their metadata. Vault cannot.",
        request=r"(\w+ )?LIST \$kv2/detailed-metadata.*",
        aspect="status|type .*|keys .*|value mount_type",
    ),
    Intended(
        "If you undelete a KV version that is not deleted, Caveau changes nothing. Vault records the operation in "
        "`last_updated_by`.",
        request=r"GET \$kv2/metadata/a",
        aspect=r"value data\.last_updated_by\.operation",
        theirs="undelete",
    ),
    Intended(
        "By default, Caveau does not limit the size of CRLs. Vault publishes only the first 100,000 revocations.",
        request=r".*\$pki/config/crl.*",
        aspect=r"value data\.max_crl_entries",
        ours="-1",
    ),
    Intended(
        "If a CSR requests a CA certificate, Caveau's `sign-verbatim` issues a leaf certificate and returns a "
        "warning. Vault returns 400.",
        request=r"POST \$pki/sign-verbatim .*cacsr.*",
        aspect="status|type .*|keys .*|body",
        theirs="400|list|absent|null|.*errors.*",
    ),
    Intended(
        "Ed25519 has a fixed hash function, so Caveau ignores `hash_algorithm` for Ed25519 keys. Vault returns 400 "
        "for some values, such as an unknown algorithm.",
        request=r"POST \$transit/sign/ed .*hash_algorithm.*",
        aspect="status|type .*|keys .*",
        theirs="400|list|absent|null",
    ),
    Intended(
        "Caveau returns `[]` for an empty list and `{}` for an empty map. Vault sometimes returns `null`.",
        aspect="type .*",
        ours="empty list|object",
        theirs="null",
    ),
    Intended(
        "Like OpenBao, Caveau's PKI engine supports ML-DSA keys. Vault's engine does not.",
        request=r"\w+ \$pki/(issuers/generate/root/exported .*mldsa.*|issuer/dsa)",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "If a request supplies a nonce that the transit key does not use, Caveau ignores the nonce and returns a "
        "warning. Vault returns 400.",
        request=r"POST \$transit/(en|de)crypt/\w+ .*nonce.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "Caveau rejects a signing request that has an unknown algorithm or a digest of the wrong length. Vault "
        "accepts some of these requests.",
        request=r"POST \$transit/sign/.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "Caveau generates at most 131,072 random bytes per request, and rejects an unknown entropy source in the "
        "`source` parameter. Vault accepts both a larger size and an unknown source.",
        request=r"POST (sys/tools|\$transit)/random .*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "Like OpenBao, Caveau supports `token_strictly_bind_ip`, which binds a token to the IP address of the "
        "login request. Vault ignores this parameter.",
        request=r"POST .*token_strictly_bind_ip.*|GET auth/up-\$n/users/al",
        aspect="status|body|type errors",
    ),
    Intended(
        "Like OpenBao, Caveau has PKI role parameters that restrict IP SANs and validity periods, and rejects "
        "invalid values for them. Vault ignores these parameters.",
        request=r"POST \$pki/roles/\w+ .*(_cidr|_bound).*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "Caveau can list the policies whose names start with a given prefix. Vault returns 405.",
        request=r"(\w+ )?LIST sys/policy/.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "Caveau's `sys/raw` supports only gzip compression. Vault also accepts `compression_type=lz4`.",
        request="POST sys/raw/.*lz4.*",
        aspect="status|body",
    ),
    Intended(
        "Caveau accepts `inheritable=true` in a quota for a single path, although the flag has no effect there. "
        "Vault rejects the request.",
        request=r"(POST|GET) sys/quotas/rate-limit/q-\$n.*",
        aspect=_ANY,
    ),
    Intended(
        "After a mount is upgraded from KV v1 to KV v2, Caveau reports no author (in fields such as `created_by`) "
        "for the secrets that existed before the upgrade. Vault reports `kv_upgrade` as the author.",
        request=r"GET \$kv1/metadata/a",
        aspect=r"type data\..*_by",
    ),
    Intended(
        "Caveau returns a normal response to a request that updates an entity alias through the legacy path "
        "`identity/alias`. Vault can close the connection instead.",
        request=r"POST identity/(entity-)?alias/id/.*",
        aspect="status|body|header .*",
    ),
    Intended(
        "Caveau words its warnings differently from Vault, and returns warnings in more cases.",
        aspect=r"value warnings\[\]|type warnings",
    ),
    Intended(
        "Caveau omits the PKI and entity alias fields that belong to Vault Enterprise features. Vault returns "
        "these fields.",
        request=r".*(\$pki/(config/(crl|auto-tidy)|tidy-status)|identity/(\w+-)?(alias|persona)/id/).*",
        aspect="keys .*",
        ours="absent",
    ),
    Intended(
        "If `signature_bits`, `role_cache_size` or `max_crl_entries` is not set, Caveau returns the default that "
        "is in effect. The returned value can differ from Vault's.",
        request=r".*(\$pki/(config/crl|roles/.*)|\$?cert.*/config)( .*)?",
        aspect=r"value data\.(max_crl_entries|signature_bits|role_cache_size)",
    ),
    Intended(
        "If a CSR requests a CA certificate, Caveau's `sign-verbatim` issues a leaf certificate. Vault returns 400.",
        request=r"POST \$pki/sign-verbatim .*",
        aspect="status|type .*|keys .*",
        ours="200|no errors|absent|string|object",
    ),
    Intended(
        "Caveau accepts a request to cancel a rekey even if the request has no body. Vault returns 400.",
        request=r"(\w+ )?DELETE sys/rekey/init.*",
        aspect="status|body",
        theirs="400|.*EOF.*",
    ),
    Intended(
        "When Caveau generates a batch of HMACs, the results have no `valid` field, because nothing is verified. "
        "Vault returns `valid=false`.",
        request=r"POST \$transit/hmac/.*",
        aspect=r"keys data\.batch_results\[\]\.valid",
        ours="absent",
    ),
    Intended(
        "Caveau does not count a login request without a password towards the user lockout. Vault counts such "
        "requests, and returns 403 once the user is locked out.",
        request=r".* \$userpass/login/.*",
        aspect="status|keys .*|type .*",
        theirs="403|absent|.*list",
    ),
    Intended(
        "Caveau returns the public keys for its identity tokens with `Cache-Control: no-store`. Vault allows "
        "clients to cache these keys.",
        request=r".*identity/oidc/\.well-known/keys.*",
        aspect="header Cache-Control",
    ),
    Intended(
        "In Caveau, `enabled=false` disables automatic rotation of the encryption key. Vault continues to report "
        "`enabled=true`.",
        request="GET sys/rotate/config",
        aspect=r"value data\.enabled",
    ),
    Intended(
        "Caveau returns a warning for `prehashed=true` with an Ed25519 key, and for an invalid "
        "`kubernetes_ca_cert`. Vault rejects both requests. Caveau accepts them because OpenBao does.",
        request=r'POST (\$transit/sign/ed .*"prehashed": true|auth/k8s-\$n/config .*"kubernetes_ca_cert": "x").*',
        aspect=_ANY,
    ),
    Intended(
        "Caveau stores a Kubernetes auth configuration that has an invalid `kubernetes_ca_cert`, so a later read "
        "returns that configuration. Vault keeps the previous configuration.",
        request=r"GET auth/k8s-\$n/config",
        aspect=r"(type|value) data\.(kubernetes_ca_cert|issuer|disable_\w+|pem_keys|token_reviewer_jwt_set)",
    ),
)
ALL = (*(row for row in INTENDED if "Vault" not in row.reason), *VAULT)
"""All rows that can explain a difference from Vault."""

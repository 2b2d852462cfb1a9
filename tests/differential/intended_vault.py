"""The table of Caveau's intended differences from Vault, with the reason for each.

Error messages are not compared. The rows of ``intended.py`` whose reason does not mention Vault also apply.
"""

from __future__ import annotations

from .intended import INTENDED, Intended

_ANY = r"status|body|type .*|keys .*|value .*|header .*"

VAULT = (
    Intended(
        "responses also include the fields that OpenBao added, and Caveau's version",
        aspect="keys .*",
        theirs="absent",
    ),
    Intended(
        "invalid input returns a 4xx status; Vault returns 500 or closes the connection",
        aspect="status|body|header .*|type errors",
        theirs="500|0|absent|RemoteDisconnected.*|.*list",
        ours="|4..|application/json|no-store|max-age=31536000; includeSubDomains|.*errors.*|.*list",
    ),
    Intended(
        "folders can be listed recursively (SCAN), as in OpenBao",
        request=r"(\w+ )?SCAN .*|.*[?&]scan=true.*|.* sys/(capabilities-self|internal/ui/resultant-acl).*",
        aspect=_ANY,
    ),
    Intended(
        "lists support pagination (after, limit), as in OpenBao",
        request=r".*\b(after|limit)=.*",
        aspect=_ANY,
    ),
    Intended(
        "policies support versions, expiration and check-and-set, as in OpenBao",
        request=r"(POST|PUT) sys/polic(y|ies/acl)/[evwx]-\$n .*|(\w+ )?PATCH sys/policies/acl/.*",
        aspect="status|body|type errors",
    ),
    Intended(
        "Vault has a policy and a mount for AI agents, which only Vault Enterprise uses",
        request=r".*GET sys/(mounts|internal/ui/mounts).*|GET /v1/sys/%6dounts",
        aspect="keys .*agent-registry/",
    ),
    Intended(
        "transit keys support soft deletion, several export formats and key agreement, as in OpenBao",
        request=r".*\$transit/(keys.*|(byok-)?export/.*|derive-key/.*|datakey/.*|encrypt/(k|r) .*)",
        aspect=r"status|type (warnings|errors|data)|body|value (mount_type|data\.(keys\.1|keys\[\]|latest_version))"
        r"|keys data\.(?!certificate).*",
    ),
    Intended(
        "an SSH mount can have several issuers, as in OpenBao",
        request=r".*\$ssh/(config/ca|public_key|issuer.*).*",
        aspect="status|body|type errors|header Content-Type",
    ),
    Intended(
        "the OIDC provider supports the client_credentials grant, as in OpenBao",
        request=r".*identity/oidc/(client|provider).*",
        aspect=r"status|body|keys .*|value (error.*|grant_types_supported\[\])",
    ),
    Intended(
        "duplicate keys in a JSON object are accepted, and the last value is used (RFC 8259, section 4)",
        request=r'POST \$kv1/\w+ \{"a": 1, "a": 2\}',
        aspect="status|body",
    ),
    Intended(
        "a request body is ignored if the operation does not use one",
        request=r"(GET|LIST) \$kv1(/[bc])?( .*)?",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "an unknown URL returns 404 instead of the web UI",
        request="GET /(foo|v1|v2/sys/health|V1/sys/mounts)",
        aspect="status|header .*|body",
    ),
    Intended(
        "a path with double slashes or dot segments is redirected to its normalized form",
        request=r"GET /v1/(/|.*(//|\.\.)).*",
        aspect="status|header .*|body",
    ),
    Intended(
        "consistency headers are validated, because standbys serve reads",
        request=r".* \| X-Vault-(Index|Inconsistent): .*",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "a user or object that does not exist returns 404",
        request=r"(\w+ )?POST (auth/up-\$n/users/al/\w+ |\$pki/issuer/.*/(resign-crls|sign-revocation-list)).*",
        aspect="status|body",
        ours="404|.*errors.*",
    ),
    Intended(
        "an unsupported operation is reported as unsupported, regardless of the caller's permissions",
        request=r".*(HEAD|OPTIONS|DELETE|GET) .*",
        aspect="status",
        ours="405",
        theirs="403",
    ),
    Intended(
        "settings that only affect Vault Enterprise are not implemented",
        request=r".*\$pki/(config/crl|config/auto-tidy|tidy-status|tidy-cancel).*",
        aspect=r"keys data\.(cross_cluster_revocation|unified_crl\w*|revocation_queue_\w+|cross_revoked_cert_\w+"
        r"|cert_metadata_\w+|cmpv2_nonce_\w+|tidy_(cert_metadata|cmpv2_nonce_store|revocation_queue|cross_\w+))",
        ours="absent",
    ),
    Intended(
        "rotation policies exist only in Vault Enterprise",
        request=r"GET \$database/config/.*",
        aspect=r"keys data\.rotation_policy",
        ours="absent",
    ),
    Intended(
        "Caveau has no license to reload and no experiments to enable",
        request=r"POST sys/config/reload/license .*|GET sys/experiments",
        aspect=r"status|body|type data\.available",
    ),
    Intended(
        "Caveau supports namespaces, so it rejects an unknown namespace, and shows a token only its own namespace",
        request=r"(\w+ )?GET (\$kv1/a \| X-Vault-Namespace: none|sys/internal/ui/namespaces)",
        aspect=r"status|type .*|keys .*",
    ),
    Intended(
        "the connection is closed after a CONNECT request",
        request="CONNECT .*",
        aspect="header Connection",
        ours="close",
    ),
    Intended(
        "JWT auth supports CEL roles and polling for the result of a login, as in OpenBao",
        request=r"(\w+ )?\w+ \$jwt/(cel/.*|oidc/poll.*)",
        aspect="status",
    ),
    Intended(
        "last_auto_tidy_finished is null until the first automatic tidy",
        request=r".*\$pki/tidy-(status|cancel).*",
        aspect=r"type data\.last_auto_tidy_finished",
        ours="null",
    ),
    Intended(
        "a role without a key type can also issue certificates, as in OpenBao",
        request=r"POST \$pki/issue/kind .*",
        aspect="status|type .*|keys .*",
        theirs="400|list|absent|null",
    ),
    Intended(
        'the response that generates an HMAC has no "valid" field',
        request=r"POST \$transit/hmac/.*",
        aspect=r"keys data\.batch_results\[\]\.valid",
        ours="absent",
    ),
    Intended(
        "a certificate with an unknown critical extension is always rejected, regardless of the settings",
        request=r"GET auth/jwt-\$n/config",
        aspect=r"keys data\.unsupported_critical_cert_extensions",
        ours="absent",
    ),
    Intended(
        "secrets can be listed with their metadata, as in OpenBao",
        request=r"(\w+ )?LIST \$kv2/detailed-metadata.*",
        aspect="status|type .*|keys .*|value mount_type",
    ),
    Intended(
        "undeleting a version that is not deleted changes nothing",
        request=r"GET \$kv2/metadata/a",
        aspect=r"value data\.last_updated_by\.operation",
        theirs="undelete",
    ),
    Intended(
        "CRLs have no size limit by default; Vault publishes only the first 100,000 revocations",
        request=r".*\$pki/config/crl.*",
        aspect=r"value data\.max_crl_entries",
        ours="-1",
    ),
    Intended(
        "sign-verbatim issues a leaf certificate, with a warning, if the CSR requests a CA certificate",
        request=r"POST \$pki/sign-verbatim .*cacsr.*",
        aspect="status|type .*|keys .*|body",
        theirs="400|list|absent|null|.*errors.*",
    ),
    Intended(
        "Ed25519 keys always use their own hash function and ignore hash_algorithm",
        request=r"POST \$transit/sign/ed .*hash_algorithm.*",
        aspect="status|type .*|keys .*",
        theirs="400|list|absent|null",
    ),
    Intended(
        "an empty list is returned as a list, and an empty map as a map",
        aspect="type .*",
        ours="empty list|object",
        theirs="null",
    ),
    Intended(
        "ML-DSA keys are supported, as in OpenBao",
        request=r"\w+ \$pki/(issuers/generate/root/exported .*mldsa.*|issuer/dsa)",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "a nonce that the key does not use is ignored, with a warning",
        request=r"POST \$transit/(en|de)crypt/\w+ .*nonce.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "an unknown algorithm or a digest of the wrong length is rejected",
        request=r"POST \$transit/sign/.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "a request can generate at most 131072 random bytes, and must name a valid source",
        request=r"POST (sys/tools|\$transit)/random .*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "tokens can be bound to the IP address of the login request, as in OpenBao",
        request=r"POST .*token_strictly_bind_ip.*|GET auth/up-\$n/users/al",
        aspect="status|body|type errors",
    ),
    Intended(
        "roles can restrict IP addresses and validity periods, as in OpenBao, so invalid restrictions are rejected",
        request=r"POST \$pki/roles/\w+ .*(_cidr|_bound).*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "policies can be listed by prefix",
        request=r"(\w+ )?LIST sys/policy/.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "sys/raw supports only gzip compression",
        request="POST sys/raw/.*lz4.*",
        aspect="status|body",
    ),
    Intended(
        "a quota for a single path accepts the inheritable flag, which has no effect there",
        request=r"(POST|GET) sys/quotas/rate-limit/q-\$n.*",
        aspect=_ANY,
    ),
    Intended(
        "versions that were written before the upgrade to KV v2 have no author",
        request=r"GET \$kv1/metadata/a",
        aspect=r"type data\..*_by",
    ),
    Intended(
        "an alias can be updated through its legacy path; Vault closes the connection",
        request=r"POST identity/(entity-)?alias/id/.*",
        aspect="status|body|header .*",
    ),
    Intended(
        "warnings are worded differently, and Caveau returns more of them",
        aspect=r"value warnings\[\]|type warnings",
    ),
    Intended(
        "settings and counters for Vault Enterprise features are omitted",
        request=r".*(\$pki/(config/(crl|auto-tidy)|tidy-status)|identity/(\w+-)?(alias|persona)/id/).*",
        aspect="keys .*",
        ours="absent",
    ),
    Intended(
        "the effective defaults are returned, and a CRL has no size limit unless one is configured",
        request=r".*(\$pki/(config/crl|roles/.*)|\$?cert.*/config)( .*)?",
        aspect=r"value data\.(max_crl_entries|signature_bits|role_cache_size)",
    ),
    Intended(
        "sign-verbatim issues a leaf certificate if the CSR requests a CA certificate",
        request=r"POST \$pki/sign-verbatim .*",
        aspect="status|type .*|keys .*",
        ours="200|no errors|absent|string|object",
    ),
    Intended(
        "a request that cancels a rekey needs no body",
        request=r"(\w+ )?DELETE sys/rekey/init.*",
        aspect="status|body",
        theirs="400|.*EOF.*",
    ),
    Intended(
        'the response that generates an HMAC has no "valid" field',
        request=r"POST \$transit/hmac/.*",
        aspect=r"keys data\.batch_results\[\]\.valid",
        ours="absent",
    ),
    Intended(
        "a login without a password does not count towards the user lockout",
        request=r".* \$userpass/login/.*",
        aspect="status|keys .*|type .*",
        theirs="403|absent|.*list",
    ),
    Intended(
        "responses with the identity provider's keys are never cached",
        request=r".*identity/oidc/\.well-known/keys.*",
        aspect="header Cache-Control",
    ),
    Intended(
        "automatic rotation of the encryption key can be disabled",
        request="GET sys/rotate/config",
        aspect=r"value data\.enabled",
    ),
    Intended(
        "requests that worked with an earlier release of Caveau succeed with a warning; Vault rejects them",
        request=r'POST (\$transit/sign/ed .*"prehashed": true|auth/k8s-\$n/config .*"kubernetes_ca_cert": "x").*',
        aspect=_ANY,
    ),
    Intended(
        "a configuration with an invalid kubernetes_ca_cert is stored, with a warning",
        request=r"GET auth/k8s-\$n/config",
        aspect=r"(type|value) data\.(kubernetes_ca_cert|issuer|disable_\w+|pem_keys|token_reviewer_jwt_set)",
    ),
)
ALL = (*(row for row in INTENDED if "Vault" not in row.reason), *VAULT)
"""All rows that can explain a difference from Vault."""

"""The table of Caveau's intended differences from Vault, with the reason for each.

Error messages are not compared. The rows of ``intended.py`` whose reason does not mention Vault also apply.
"""

from __future__ import annotations

from .intended import INTENDED, Intended

_ANY = r"status|body|type .*|keys .*|value .*|header .*"

VAULT = (
    Intended(
        "answers also have the fields that OpenBao has added, and Caveau's own version",
        aspect="keys .*",
        theirs="absent",
    ),
    Intended(
        "invalid input is answered with a 4xx status; Vault answers 500 or closes the connection",
        aspect="status|body|header .*|type errors",
        theirs="500|0|absent|RemoteDisconnected.*|.*list",
        ours="|4..|application/json|no-store|max-age=31536000; includeSubDomains|.*errors.*|.*list",
    ),
    Intended(
        "folders can be listed with everything below them (SCAN), as in OpenBao",
        request=r"(\w+ )?SCAN .*|.*[?&]scan=true.*|.* sys/(capabilities-self|internal/ui/resultant-acl).*",
        aspect=_ANY,
    ),
    Intended(
        "long lists can be read in pages (after, limit), as in OpenBao",
        request=r".*\b(after|limit)=.*",
        aspect=_ANY,
    ),
    Intended(
        "policies can have versions and an end, and check-and-set, as in OpenBao",
        request=r"(POST|PUT) sys/polic(y|ies/acl)/[evwx]-\$n .*|(\w+ )?PATCH sys/policies/acl/.*",
        aspect="status|body|type errors",
    ),
    Intended(
        "Vault has a policy and a mount for AI agents, of which only its Enterprise edition makes use",
        request=r".*GET sys/(mounts|internal/ui/mounts).*|GET /v1/sys/%6dounts",
        aspect="keys .*agent-registry/",
    ),
    Intended(
        "keys of transit can be deleted and restored, exported in several formats, and agree on others, as in OpenBao",
        request=r".*\$transit/(keys.*|(byok-)?export/.*|derive-key/.*|datakey/.*|encrypt/(k|r) .*)",
        aspect=r"status|type (warnings|errors|data)|body|value (mount_type|data\.(keys\.1|keys\[\]|latest_version))"
        r"|keys data\.(?!certificate).*",
    ),
    Intended(
        "several keys can sign SSH certificates, as in OpenBao",
        request=r".*\$ssh/(config/ca|public_key|issuer.*).*",
        aspect="status|body|type errors|header Content-Type",
    ),
    Intended(
        "applications can log in to the OpenID provider without a user (client_credentials), as in OpenBao",
        request=r".*identity/oidc/(client|provider).*",
        aspect=r"status|body|keys .*|value (error.*|grant_types_supported\[\])",
    ),
    Intended(
        "a JSON object may have the same key twice: the last one counts (RFC 8259, section 4)",
        request=r'POST \$kv1/\w+ \{"a": 1, "a": 2\}',
        aspect="status|body",
    ),
    Intended(
        "a body that has no meaning is ignored",
        request=r"(GET|LIST) \$kv1(/[bc])?( .*)?",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "an unknown page is answered with 404, and not with that of the web interface",
        request="GET /(foo|v1|v2/sys/health|V1/sys/mounts)",
        aspect="status|header .*|body",
    ),
    Intended(
        "clients are redirected to the usual form of a path",
        request=r"GET /v1/(/|.*(//|\.\.)).*",
        aspect="status|header .*|body",
    ),
    Intended(
        "a header for consistent reads is checked, because standbys answer reads",
        request=r".* \| X-Vault-(Index|Inconsistent): .*",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "users and objects that do not exist are answered with 404",
        request=r"(\w+ )?POST (auth/up-\$n/users/al/\w+ |\$pki/issuer/.*/(resign-crls|sign-revocation-list)).*",
        aspect="status|body",
        ours="404|.*errors.*",
    ),
    Intended(
        "an operation that does not exist is refused as such, whoever asks",
        request=r".*(HEAD|OPTIONS|DELETE|GET) .*",
        aspect="status",
        ours="405",
        theirs="403",
    ),
    Intended(
        "settings that only have an effect in Vault Enterprise do not exist",
        request=r".*\$pki/(config/crl|config/auto-tidy|tidy-status|tidy-cancel).*",
        aspect=r"keys data\.(cross_cluster_revocation|unified_crl\w*|revocation_queue_\w+|cross_revoked_cert_\w+"
        r"|cert_metadata_\w+|cmpv2_nonce_\w+|tidy_(cert_metadata|cmpv2_nonce_store|revocation_queue|cross_\w+))",
        ours="absent",
    ),
    Intended(
        "policies for the rotation of passwords exist only in Vault Enterprise",
        request=r"GET \$database/config/.*",
        aspect=r"keys data\.rotation_policy",
        ours="absent",
    ),
    Intended(
        "there is no license to load again, and there are no experiments to enable",
        request=r"POST sys/config/reload/license .*|GET sys/experiments",
        aspect=r"status|body|type data\.available",
    ),
    Intended(
        "a server that has namespaces refuses the name of one that does not exist, and shows a token only its own",
        request=r"(\w+ )?GET (\$kv1/a \| X-Vault-Namespace: none|sys/internal/ui/namespaces)",
        aspect=r"status|type .*|keys .*",
    ),
    Intended(
        "the connection ends after a request for a tunnel (CONNECT)",
        request="CONNECT .*",
        aspect="header Connection",
        ours="close",
    ),
    Intended(
        "programs in CEL can decide about logins, and clients can ask whether a login is complete, as in OpenBao",
        request=r"(\w+ )?\w+ \$jwt/(cel/.*|oidc/poll.*)",
        aspect="status",
    ),
    Intended(
        "if nothing has been tidied automatically yet, there is no time of it",
        request=r".*\$pki/tidy-(status|cancel).*",
        aspect=r"type data\.last_auto_tidy_finished",
        ours="null",
    ),
    Intended(
        "a role without a type of key also issues certificates, as in OpenBao",
        request=r"POST \$pki/issue/kind .*",
        aspect="status|type .*|keys .*",
        theirs="400|list|absent|null",
    ),
    Intended(
        "a new HMAC does not say whether it is valid",
        request=r"POST \$transit/hmac/.*",
        aspect=r"keys data\.batch_results\[\]\.valid",
        ours="absent",
    ),
    Intended(
        "no certificate with an unknown critical extension is accepted, whatever the settings",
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
        "CRLs have no limit of entries by default: in Vault, revocations are not published from the 100,001st on",
        request=r".*\$pki/config/crl.*",
        aspect=r"value data\.max_crl_entries",
        ours="-1",
    ),
    Intended(
        "a request for the certificate of an authority gets that of a server, with a warning",
        request=r"POST \$pki/sign-verbatim .*cacsr.*",
        aspect="status|type .*|keys .*|body",
        theirs="400|list|absent|null|.*errors.*",
    ),
    Intended(
        "Ed25519 keys always use their own hash, whatever hash_algorithm says",
        request=r"POST \$transit/sign/ed .*hash_algorithm.*",
        aspect="status|type .*|keys .*",
        theirs="400|list|absent|null",
    ),
    Intended(
        "an empty list or mapping is returned as such",
        aspect="type .*",
        ours="empty list|object",
        theirs="null",
    ),
    Intended(
        "keys of the type ML-DSA are supported, as in OpenBao",
        request=r"\w+ \$pki/(issuers/generate/root/exported .*mldsa.*|issuer/dsa)",
        aspect="status|type errors|keys .*",
    ),
    Intended(
        "a nonce that the key does not use is ignored, with a warning",
        request=r"POST \$transit/(en|de)crypt/\w+ .*nonce.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "an unknown algorithm, and a digest of the wrong length, are refused",
        request=r"POST \$transit/sign/.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "at most 131072 random bytes are generated at a time, and only from a source that exists",
        request=r"POST (sys/tools|\$transit)/random .*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "tokens can be bound to the address of the login, as in OpenBao",
        request=r"POST .*token_strictly_bind_ip.*|GET auth/up-\$n/users/al",
        aspect="status|body|type errors",
    ),
    Intended(
        "roles can limit addresses and times, as in OpenBao, so wrong limits are refused",
        request=r"POST \$pki/roles/\w+ .*(_cidr|_bound).*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "policies can be listed by folders",
        request=r"(\w+ )?LIST sys/policy/.*",
        aspect="status|type .*|keys .*",
    ),
    Intended(
        "sys/raw compresses only with gzip",
        request="POST sys/raw/.*lz4.*",
        aspect="status|body",
    ),
    Intended(
        "a quota for one path can be inheritable, which has no effect",
        request=r"(POST|GET) sys/quotas/rate-limit/q-\$n.*",
        aspect=_ANY,
    ),
    Intended(
        "versions of a time when the mount had no versions have no author",
        request=r"GET \$kv1/metadata/a",
        aspect=r"type data\..*_by",
    ),
    Intended(
        "a change of an alias by its older path works; Vault closes the connection",
        request=r"POST identity/(entity-)?alias/id/.*",
        aspect="status|body|header .*",
    ),
    Intended(
        "warnings have words of their own, and there are more of them",
        aspect=r"value warnings\[\]|type warnings",
    ),
    Intended(
        "settings and counts of what only Vault Enterprise does are not shown",
        request=r".*(\$pki/(config/(crl|auto-tidy)|tidy-status)|identity/(\w+-)?(alias|persona)/id/).*",
        aspect="keys .*",
        ours="absent",
    ),
    Intended(
        "defaults are shown as they apply, and a revocation list has no limit unless it is configured",
        request=r".*(\$pki/(config/crl|roles/.*)|\$?cert.*/config)( .*)?",
        aspect=r"value data\.(max_crl_entries|signature_bits|role_cache_size)",
    ),
    Intended(
        "a request for an authority's certificate gets one that is none from sign-verbatim",
        request=r"POST \$pki/sign-verbatim .*",
        aspect="status|type .*|keys .*",
        ours="200|no errors|absent|string|object",
    ),
    Intended(
        "a request that cancels something needs no body",
        request=r"(\w+ )?DELETE sys/rekey/init.*",
        aspect="status|body",
        theirs="400|.*EOF.*",
    ),
    Intended(
        "a new HMAC is neither valid nor invalid",
        request=r"POST \$transit/hmac/.*",
        aspect=r"keys data\.batch_results\[\]\.valid",
        ours="absent",
    ),
    Intended(
        "a login without a password is no guess, and does not count towards the lockout",
        request=r".* \$userpass/login/.*",
        aspect="status|keys .*|type .*",
        theirs="403|absent|.*list",
    ),
    Intended(
        "keys of the identity provider are never taken from a cache",
        request=r".*identity/oidc/\.well-known/keys.*",
        aspect="header Cache-Control",
    ),
    Intended(
        "the automatic rotation of the encryption key can be disabled",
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

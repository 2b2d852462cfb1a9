"""The table of Caveau's intended differences from OpenBao, with the reason for each.

A row that no longer matches any difference fails the test, so stale rows cannot hide new differences. Two differences
affect every response and are normalized before this table is consulted: version numbers, and token prefixes (``hvs.``
and ``hvb.`` in Caveau, ``s.`` and ``b.`` in OpenBao).
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from .compare import Difference


@dataclass(frozen=True, slots=True)
class Intended:
    """An intended difference: regular expressions for a `Difference` and for the request or command that caused it."""

    reason: str
    aspect: str
    request: str = ".*"
    ours: str = ".*"
    theirs: str = ".*"

    def explains(self, request: str, difference: Difference) -> bool:
        """Return whether all patterns of this row match ``difference`` and ``request``."""
        return all(
            re.fullmatch(pattern, text, re.DOTALL)
            for pattern, text in (
                (self.aspect, difference.aspect),
                (self.request, request),
                (self.ours, difference.ours),
                (self.theirs, difference.theirs),
            )
        )


INTENDED = (
    Intended(
        "Vault's responses include the mount type; OpenBao removed this field",
        aspect="keys mount_type",
        ours="string",
        theirs="absent",
    ),
    Intended(
        'as in Vault, the error includes "invalid token", which makes Vault Agent authenticate again',
        aspect="error|stderr",
        ours=r".*permission denied\s.*invalid token\s*",
        theirs=r".*permission denied\s*",
    ),
    Intended(
        "as in Vault, sys/policy shows only the name and text of a policy; sys/policies/acl also shows the rest",
        request=".* sys/policy/.*",
        ours="absent",
        aspect=r"keys (data\.)?(allow_(slashes|wildcards)_in_identity_templates|cas_required|modified"
        r"|version|expiration)",
    ),
    Intended(
        "as in Vault, audit devices can be enabled through the API; OpenBao requires a configuration setting for this",
        aspect="error",
        request="(POST|PUT) sys/audit/.*",
        theirs="cannot enable audit device via API;.*",
    ),
    Intended(
        "as in Vault, there is a second list of paths that are exempt from rate limits",
        request=r"(nosudo )?GET sys/quotas/config",
        aspect=r"keys data\.absolute_rate_limit_exempt_paths",
    ),
    Intended(
        "as in Vault, the identity engine may redirect clients with a Location header",
        request=r".*sys/(internal/ui/)?mounts.*",
        aspect=r"keys (data\.)?(secret\.)?(identity/\.)?config\.allowed_response_headers",
    ),
    Intended(
        "as in Vault, the UI endpoint returns a mount's effective TTLs, even if they were not set explicitly",
        request=r".*sys/internal/ui/mounts.*",
        aspect=r"value data\..*config\.(default|max)_lease_ttl",
    ),
    Intended(
        "as in Vault, the response includes the namespace that the listener is restricted to, which is always the "
        "root in Caveau",
        request=r".*sys/internal/ui/resultant-acl.*",
        aspect=r"keys data\.chroot_namespace",
    ),
    Intended(
        "as in Vault, audit entries include the user agent and the correlation ID by default",
        request=r"GET sys/config/auditing/request-headers.*",
        aspect=r"keys (data\.)?headers\.(user-agent|(x-)?correlation-id)",
    ),
    Intended(
        "as in Vault, this path lists experimental features; the list is empty",
        request=r"GET sys/experiments",
        aspect=r"status|error",
    ),
    Intended(
        "as in Vault, client counting is supported",
        request=r"GET sys/internal/counters/(activity|config)",
        aspect="status|error",
        theirs="404|.*unsupported path.*",
    ),
    Intended(
        "as in Vault, the UI endpoints for mounts and policies return more fields, and the effective TTLs",
        request=r".*(sys/(mounts|internal/ui/(mounts|resultant-acl))|%6dounts).*",
        aspect=r"keys .*|value .*_lease_ttl",
        theirs="absent|0",
    ),
    Intended(
        "as in Vault, updating an entity returns a response body",
        request=r"(\w+ )?(POST|PUT) identity/(entity|persona).*",
        aspect="status|body",
        ours=r"200|\{.*",
        theirs="204|",
    ),
    Intended(
        "as in Vault, policies of entities and groups are shown as they were written",
        request="GET identity/(entity|group)/.*",
        aspect=r"value data\.policies\[\]",
    ),
    Intended(
        "as in Vault, an operation that does not exist returns 405",
        request="(anon )?(OPTIONS .*|(GET|DELETE) identity/mfa/method.*)",
        aspect="status|error",
        ours="405|unsupported operation",
    ),
    Intended(
        "as in Vault, a caller without permission to orphan tokens gets 403",
        request="(nosudo|weak) (POST|PUT) auth/token/revoke-orphan.*",
        aspect="status|error",
    ),
    Intended(
        "as in Vault, a code of the wrong length is reported as invalid instead of causing an error",
        request=r"POST \$totp/code/a .*",
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "as in Vault, an encrypt request can also create an RSA key",
        request=r"(POST \$transit/encrypt|GET \$transit/keys)/u\d.*",
        aspect="status|error",
    ),
    Intended(
        "as in Vault, patching a secret that does not exist fails, regardless of the patch's content",
        request=r"(\w+ )?PATCH \$kv2/metadata/.*",
        aspect="status",
        ours="404",
    ),
    Intended(
        "as in Vault, an invalid CA certificate is rejected",
        request=r"(POST|GET) auth/k8s-\$n/config.*",
        aspect=r"status|body|(type|value) data\..*",
    ),
    Intended(
        "as in Vault, a rate limit quota reports how it groups requests",
        request=".*sys/quotas/rate-limit/.*",
        aspect=r"keys data\.(group_by|secondary_rate)",
        theirs="absent",
    ),
    Intended(
        "Vault has no limit of 1000 strings in a request; Caveau limits nesting depth and size instead",
        request=r"POST \$kv1/a \$strings_1001",
        aspect="status|error|header .*|keys .*|body",
    ),
    Intended(
        "a one-time password is as long as a token, and the prefix `hvs.` makes Caveau's tokens two characters longer",
        aspect=r"value (data\.)?otp_length",
        ours="28",
        theirs="26|0",
    ),
    Intended(
        "the build date uses Vault's field name instead of OpenBao's", aspect=r"(keys|value) (.*\.)?(build|commit)_date"
    ),
    Intended(
        "Vault's health response has more fields, for editions, performance standbys and replication",
        request=".*sys/health.*",
        aspect="keys (performance_standby|enterprise|echo_duration_ms|clock_skew_ms|replication_primary_canary_age_ms)",
        theirs="absent",
    ),
    Intended(
        "Vault returns all fields about the leader even if there is no leader",
        request=".*sys/leader.*",
        aspect="keys (is_self|active_time|leader_(cluster_)?address|performance_standby(_last_remote_wal)?)",
        theirs="absent",
    ),
    Intended(
        "Caveau's own version is reported in addition to Vault's",
        aspect=r"keys (.*\.)?caveau_versions?",
        theirs="absent",
    ),
    Intended(
        "a permission error also names the missing policy rule",
        aspect="error",
        ours=r"(.*permission denied)\s+Your (policies have|rule for) .*",
        theirs=r".*permission denied\s+",
    ),
    Intended(
        "a policy rule for a path that the mounted engine does not serve causes a warning",
        request="(POST|PUT|PATCH) sys/polic.*",
        aspect="status|body|type warnings",
        ours=r"200|list|.*has no effect, because .*",
        theirs="204||null",
    ),
    Intended(
        "the authentication scheme is case-insensitive (RFC 9110)",
        request=r".* \| Authorization: bearer root",
        aspect="status|error|keys .*|body|type errors",
    ),
    Intended(
        "the message contains the name of the MFA method, not its ID",
        request=".*sys/mfa/validate .*",
        aspect="error",
        theirs=".*MFA secret for method ID .*",
    ),
    Intended("OpenBao's response contains raw Go formatting", aspect="error", theirs=r".*%!w\(.*"),
    Intended(
        "the number of entries encrypted since the last rotation differs from server to server",
        aspect=r"value (data\.)?encryptions",
    ),
    Intended("the storage backends have different names", aspect="value storage_type"),
    Intended(
        "unused parameters cause a warning, even if the response is otherwise empty",
        request=r"(\w+ )?(POST|PUT|PATCH) .*",
        aspect="status|body",
        ours=r'200|\{"auth":null,"data":null,.*"warnings":\["Endpoint (ignored|replaced) .*',
        theirs="204|",
    ),
    Intended(
        "a name in the body that repeats the name in the path causes no warning",
        request=r'(\w+ )?(POST|PUT|PATCH) .*"\w*name".*',
        aspect="type warnings",
        ours="null",
        theirs="list",
    ),
    # Tokens, KV and the cubbyhole.
    Intended(
        "OpenBao repeats errors from Go libraries; Caveau's message explains what to send instead",
        aspect="error",
        ours=r".*(error converting input for field|error parsing|validation failed: expected).*",
        theirs=r".*(strconv\.|unconvertible type|time: \w+ |cannot provide negative value '"
        r"|requested wrap ttl|key pair at ).*",
    ),
    Intended(
        "Caveau's message about a role's CIDR blocks does not mention UNIX sockets",
        aspect="error",
        ours=".* neither an IPv4 or IPv6 address .*",
        theirs=".* or a UNIX Socket",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request=r".*cubbyhole.*|GET \$kv2/data/a/|PATCH \$kv2/.*",
        aspect="status",
        ours="2..|4..",
        theirs="500",
    ),
    Intended(
        "a secret's path never ends in a slash, so such a path is not found",
        request=r"GET \$kv2/data/a/",
        aspect="type errors",
        ours="empty list",
        theirs="list",
    ),
    Intended(
        "a number in custom metadata is stored as a string by both patch and write; OpenBao returns 500",
        request=r'PATCH \$kv2/metadata/a \{"custom_metadata": \{"x": 1\}\} .*',
        aspect="body",
        ours="",
        theirs=".*cannot unmarshal number.*",
    ),
    Intended(
        "the media type of a patch may include a charset (RFC 9110); OpenBao returns 500, and therefore has one "
        "version fewer",
        request=r"PATCH \$kv2/data/a .*",
        aspect=r"error|value data\.version",
        ours="no errors|7",
        theirs=".*resource does not exist.*|6",
    ),
    Intended(
        "in a merge patch, null removes members of objects, but not elements of arrays (RFC 7386)",
        request=r"GET \$kv2/data/a",
        aspect=r"keys data\.data\.l\[\]\.a",
        ours="null",
        theirs="absent",
    ),
    Intended(
        "OpenBao converts a negative version limit to a number above four billion",
        request=r'POST \$kv2/(config|metadata/a) \{"max_versions": -.*',
        aspect="status|body",
    ),
    Intended(
        "OpenBao returns the large number that it stored for a negative version limit",
        request=r"GET \$kv2/(config|metadata/a)",
        aspect=r"value data\.(max_versions|current_metadata_version)",
        theirs="42949672..|3",
    ),
    Intended(
        "as in Vault, a secret's metadata records who created and deleted each version",
        request=r".*(\$kv\d|apps-\$n)/(detailed-)?metadata.*",
        aspect=r"keys data\.(.*\.)?(created|deleted|last_updated)_by",
        theirs="absent",
    ),
    Intended(
        "the message names the custom metadata field only once, and shortens its name to the allowed length",
        request=r"POST \$kv2/metadata/a .*",
        aspect="error",
        ours=".*(length of key|unprintable).*",
    ),
    Intended(
        "the hint states that it applies to the CLI",
        aspect=r"value warnings\[\]",
        ours="Invalid path .* On the command line, use .*",
    ),
    Intended(
        "OpenBao's warning names version 0 instead of the version it upgrades to",
        aspect=r"value warnings\[\]",
        ours=".*to version 2\\..*",
        theirs=".*to version 0\\..*",
    ),
    Intended(
        "in OpenBao, a warning turns the 404 for an empty list into a 200 without keys",
        request=".*(LIST|list=true).*no_such_parameter.*|LIST .*no_such_parameter=1",
        aspect="status|error",
        ours=r"404|\[\]",
        theirs="200|no errors",
    ),
    Intended(
        "custom token IDs are hashed like all others, so the warning about them does not apply",
        request=r'POST auth/token/create.*"id": .*',
        aspect=r"(type|value) warnings(\[\])?",
    ),
    Intended(
        "token_no_default_policy applies to every role; OpenBao ignores it if the role has no policy lists",
        request=r"POST auth/token/create/p-\$n .*",
        aspect=r"value auth\.(token_)?policies\[\]",
    ),
    Intended(
        "without the default policy (see the row above), this token cannot look itself up",
        request="periodic GET auth/token/lookup-self",
        aspect="status|error",
        ours=".*permission denied.*|403",
    ),
    Intended(
        "the role's explicit max TTL is stored in the token, and does not change when the role's value is raised",
        request="t GET auth/token/lookup-self",
        aspect=r"value data\.explicit_max_ttl",
        theirs="0",
    ),
    Intended(
        "a batch token can have a period; OpenBao accepts that only if the request also has an explicit_max_ttl of 0",
        request=r'POST auth/token/create .*"batch".*"period".*',
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "a role's explicit max TTL also limits its batch tokens",
        request=r'POST auth/token/create/r-\$n \{"type": "batch"\}',
        aspect=r"value (auth\.lease_duration|warnings\[\])",
    ),
    Intended(
        'the warning says "the server\'s logs" instead of naming a product',
        request="POST (auth|sys)/.*/tidy.*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "the help does not contain the caller's own token",
        request=r"GET auth/token/\w+-self\?help=1",
        aspect="keys id",
        ours="absent",
        theirs="string",
    ),
    # Logins.
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request=r".* ((auth/(ar|up)-\$n|\$approle|\$userpass)/.*|auth/jwt-\$n/cel/.*|auth/token/renew-self)",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "if a role does not exist, all paths below it return 404",
        request=r"(\w+ )?(LIST|GET) (auth/ar-\$n/role/none|\$approle/role/zq-\$n)/secret-id.*",
        aspect="status",
        ours="404",
        theirs="400",
    ),
    Intended(
        "errors about addresses, passwords, IDs and metadata have the same text on all paths",
        request=r"POST auth/(ar|up)-\$n/.*",
        aspect="error",
        ours=".*(neither an IPv4 or IPv6|the limit of bcrypt|role_id is empty|key=value pairs"
        "|cannot be greater than 'token_max_ttl').*",
    ),
    Intended(
        "bind-secret-ID works like the role's other settings; OpenBao documents this path but does not serve it",
        request=r".* (auth/ar-\$n/role/r|\$approle/role/zq-\$n)/bind-secret-id.*",
        aspect=".*",
        ours="2..||bool|no errors|empty list",
    ),
    Intended(
        "an empty list is returned as a list",
        request=r"GET auth/ar-\$n/role/r/token-bound-cidrs",
        aspect="type data.token_bound_cidrs",
        ours="empty list",
    ),
    Intended(
        "a value that was set with a legacy parameter name is also returned under that name; OpenBao omits it",
        request=r"GET auth/ar-\$n/role/r/bound-cidr-list",
        aspect="type data.bound_cidr_list",
        ours="list",
    ),
    Intended(
        "a login requires POST or PUT; GET only returns help",
        request=r".*(GET|DELETE|LIST|SCAN) (auth/ar-\$n|\$approle)/login.*",
        aspect="status|error",
        ours="unsupported operation|no errors|200",
    ),
    Intended(
        "a path cannot end in a slash, for both writes and deletes",
        request=r"DELETE \$approle/role/zq-\$n/secret-id(-accessor)?/destroy/",
        aspect="status|error",
        ours="404|.*unsupported path.*",
    ),
    Intended(
        "if the role of a token has been deleted, the error is the same as for a deleted user",
        request="t POST auth/token/renew-self",
        aspect="error",
        ours=".* the role of this token has been deleted, so the token cannot be renewed.*",
    ),
    Intended(
        "a renewal returns the token's remaining number of uses instead of the initial number",
        request="t POST auth/token/renew-self.*",
        aspect=r"value auth\.num_uses",
    ),
    Intended(
        "the error about an invalid lockout setting includes its value",
        request=r"POST sys/auth/lo-\$n/tune .*",
        aspect="error",
        ours="invalid user_lockout_config: .*",
    ),
    # HTTP and JSON.
    Intended(
        "each JSON parser has its own error messages",
        aspect="error",
        ours="failed to decode JSON input: .*",
        theirs="(failed to decode|refused) JSON input.*",
    ),
    Intended(
        "numbers can be sent as strings on all paths, including sys/init, rekey and unseal",
        aspect="error|status",
        request=r".*POST sys/(init|unseal|rekey/init|generate-root/attempt) \{.*",
        theirs=r".*json: cannot unmarshal .* into Go struct field .*|400",
    ),
    Intended(
        "a request must contain a single JSON document; OpenBao ignores everything after the first",
        request=r"(POST|GET) \$kv1/two.*",
        aspect="status|body|error",
    ),
    Intended(
        "an unpaired surrogate is not a valid character (RFC 8259, section 8.2); OpenBao replaces it",
        request=r"(POST|GET) \$kv1/half.*",
        aspect="status|body|error",
    ),
    Intended(
        "an integer is accepted in any JSON notation",
        request=r'POST sys/tools/random \{"bytes": 4\.0\}',
        aspect="status|error",
    ),
    Intended(
        "a path with unprintable characters gets a normal error response that explains the rejection",
        request=r"GET /v1/secret/(%00|data/a%0Ab|data/a%C2%A0b)",
        aspect="body|header .*",
        theirs="|absent",
    ),
    Intended(
        "a request that is too large gets a normal error response, which names the setting",
        request=r"POST \$kv1/a \$over_32_megabytes",
        aspect="header .*|error|body",
    ),
    Intended("a path must be valid UTF-8", request="GET /v1/secret/data/%FF%FE", aspect="status|type errors"),
    Intended(
        "Go's router redirects /v1/sys to /v1/sys/, and does not find sys/ if the slash is escaped",
        request="GET /v1/sys(%2fmounts)?",
        aspect=".*",
    ),
    Intended(
        "a 405 response lists the allowed methods (RFC 9110, section 15.5.6)",
        aspect="header Allow",
        theirs="absent",
    ),
    Intended(
        "an invalid header is rejected on every path",
        request=r"GET sys/seal-status \| X-Vault-Wrap-TTL: abc",
        aspect="status|error",
    ),
    Intended(
        "a sealed server does not parse bodies that it cannot use",
        request="POST sys/mounts/x bad",
        aspect="status|error",
        ours="503|Vault is sealed",
    ),
    Intended(
        "the servers match trailing slashes differently, so one reports an unknown path and the other an "
        "unsupported operation",
        request=r"(\w+ )?(LIST|SCAN) .*",
        aspect="status|error|type errors",
        ours="404|405|.*unsupported (path|operation).*",
        theirs="404|405|.*unsupported (path|operation).*",
    ),
    # System backend.
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500 or closes the connection",
        request=".* sys/.*",
        aspect="status|error",
        ours="4..|permission denied",
        theirs="500|client token empty",
    ),
    Intended(
        "an unsupported operation is reported as unsupported; OpenBao checks the wrapping token first",
        request=r"(weak )?(DELETE|LIST|SCAN|HEAD|GET) sys/wrapping/\w+(/|\?help=1)?",
        aspect="status|error",
        theirs=r"400|.*wrapping token is not valid or does not exist.*",
    ),
    Intended(
        "a client without permission is denied, even if no other node could become active",
        request=r"(\w+ )?(POST|HEAD) sys/step-down",
        aspect="status|body",
        ours="403|.*permission denied.*",
    ),
    Intended(
        "an approved request is executed only once; OpenBao repeats it each time the token is unwrapped",
        request="w POST sys/wrapping/unwrap",
        aspect="status|error",
        ours=r"400|\['wrapping token is not valid or does not exist'\]",
        theirs="200|no errors",
    ),
    Intended(
        "as in Vault, a control group factor can name its groups by ID alone, and applies to all capabilities if "
        "it lists none",
        request=r"POST sys/policies/acl/p-\$n .*control_group.*",
        aspect="status|body",
        ours="204|",
        theirs="400|.*missing (approving groups|controlled capabilities).*",
    ),
    Intended(
        "an MFA method with missing settings is rejected; OpenBao reports success but does not create the method",
        request=r"(\w+ )?(POST|PUT) identity/mfa/method/\w+/0{8}-.*",
        aspect="status|body",
        ours="400|.*(is empty|must be set).*",
        theirs="204|",
    ),
    Intended(
        "generating and destroying TOTP secrets requires POST or PUT; with other HTTP methods, the last path "
        "segment is a method ID",
        request=r"(\w+ )?(GET|DELETE|HEAD|PATCH|LIST|SCAN) identity/mfa/method/totp/(admin-\w+|generate)",
        aspect="status|body|type errors",
        ours="204|404|405|empty list|",
    ),
    Intended(
        "Vault still supports the legacy lease paths",
        request=r"(GET|POST) sys/re(new|voke).*",
        aspect="status|error|body",
        theirs="404|.*unsupported path.*",
    ),
    Intended(
        "a storage entry must have a key; OpenBao accepts an empty key, and crashes",
        request="(POST|PUT) sys/raw/?( .*)?",
        aspect="status|body|error",
    ),
    Intended(
        "locking and unlocking need POST or PUT",
        request="(GET|DELETE|HEAD) sys/namespaces/api-lock/.*",
        aspect="status|error|type errors",
        ours="4..|namespace name cannot contain /|list",
    ),
    Intended(
        "errors about a missing namespace or the root namespace take precedence over errors about the key",
        request="nosudo (POST|PUT) sys/namespaces/api-lock/unlock.*",
        aspect="error",
    ),
    Intended(
        "an invalid HTTP status is rejected; OpenBao closes the connection",
        request=r"GET sys/health\?activecode=0",
        aspect=".*",
    ),
    Intended(
        "all unknown paths below unauthenticated paths return the same error, without an error count",
        request="(GET|DELETE) (sys/(replication/status|internal/ui/mounts/)|identity/oidc/provider/.*)",
        aspect="error",
        ours="unsupported operation|.*unsupported path.*",
        theirs=".*unsupported (path|operation).*",
    ),
    Intended(
        "an empty list is returned as a list",
        request=".*(LIST|GET) sys/policy/.*",
        aspect=r"(keys|type) (data\.)?(keys|policies)",
        ours="empty list",
    ),
    Intended(
        "each server has its own descriptions of its operations",
        request=r"GET sys/health\?help=1",
        aspect=r"(keys|value) openapi\.(paths|components)\..*",
    ),
    Intended(
        "the API descriptions that clients use include sys/generate-root, so it is an alias of "
        "sys/generate-root/attempt; OpenBao documents it but does not serve it",
        request=r"(\w+ )?\w+ sys/generate-root(\?.*|/)?( .*)?",
        aspect=".*",
    ),
    Intended(
        "key shares are accepted only with POST or PUT; OpenBao does not check the method",
        request=r"(\w+ )?(GET|LIST|SCAN|DELETE|HEAD|PATCH) sys/(rekey|generate-root)/update.*",
        aspect="status|error|type errors",
        ours=r"405|.*unsupported (path|operation).*|empty list",
    ),
    Intended(
        "Caveau uses Vault's message; OpenBao changed it because its operation also exists for individual namespaces",
        aspect="error",
        ours="root generation already in progress|no rekey configuration found"
        "|rekey already in progress|incorrect nonce supplied; .*|'key' must be specified.*"
        "|invalid key: key is shorter.*",
        theirs=".*(for this namespace|rotation|nonce is required|key is shorter).*",
    ),
    Intended(
        "each HCL parser has its own error messages",
        aspect="error",
        ours="failed to parse policy: .*",
        theirs="failed to parse policy: .*",
    ),
    Intended(
        "as in Vault, a slash in the value of a template is accepted",
        request=r".*sys/policies/.*",
        aspect=r"value data\.(.*\.)?allow_slashes_in_identity_templates",
        ours="True",
    ),
    Intended(
        "an incomplete policy is rejected",
        request=r'POST sys/policies/acl/p-\$n \{"policy": "\{\\"path\\": "\}|GET sys/policies/acl/p-\$n',
        aspect=r"status|body|value data\.version",
    ),
    Intended(
        "each HCL parser has its own error messages",
        aspect="error",
        ours=r"1 error occurred:\n\t\* (invalid password policy|passwords must be).*",
        theirs=r"1 error occurred:\n\t\* (invalid password policy).*",
    ),
    Intended(
        "if a policy requires check-and-set, this also applies to patches",
        request=r"PATCH sys/policies/acl/y-\$n .*",
        aspect="status|error",
        ours=r"400|\['check-and-set parameter required.*",
    ),
    Intended(
        "OpenBao lists the root policy under every prefix",
        request=r"(\w+ )?(LIST|GET) sys/policies/detailed/acl/.*",
        aspect="status|error",
        ours=r"404|\[\]",
    ),
    Intended("an empty path is invalid", request=r'.*sys/capabilities-self \{"paths": \[""\]\}', aspect="error"),
    Intended(
        "a name cannot end in a slash",
        request=r"(GET|DELETE) sys/(policies/password|plugins/catalog|remount/status|loggers)/(.*/)?",
        aspect="status|error|body|type errors",
    ),
    Intended(
        "this field belongs to OpenBao's own mechanism for installing plugins",
        request=".*sys/plugins/catalog/.*",
        aspect=r"keys data\.declarative",
        ours="absent",
    ),
    Intended(
        "Vault's messages about encodings always put the given value in quotes",
        aspect="error",
        ours="unsupported encoding format .*",
        theirs="unsupported encoding format .*",
    ),
    Intended(
        "as in Vault, the source of entropy must be platform, seal or all",
        request=r'POST sys/tools/random \{"source": "none"\}',
        aspect="status|error",
    ),
    Intended(
        "OpenBao's message does not name the unknown version",
        aspect="error",
        ours="unsupported KV version .*",
        theirs="nil backend of type .*",
    ),
    Intended(
        "a TTL cannot be negative",
        request=r'POST sys/mounts/\$kv1/tune \{"max_lease_ttl": "-1h"\}',
        aspect="status|body",
    ),
    Intended(
        "each server has its own help texts, which include its product name",
        aspect=r"value (help|openapi\.info\..*|warnings\[\])",
        request=r".*\?help=.*|POST sys/remount .*",
    ),
    Intended(
        "a wrapping token can be both the parameter and the token of a request; OpenBao counts this as two uses, "
        "and returns 500",
        request=r"w2 POST sys/wrapping/unwrap \{.*",
        aspect="status|error",
        theirs=r"500|.*error decrementing wrapping token's use-count.*",
    ),
    Intended(
        "a wrapping token's TTL cannot exceed the max TTL of auth/token",
        request=r".* \| X-Vault-Wrap-TTL: 9{7,}",
        aspect=r"value wrap_info\.ttl",
        ours="2764800",
    ),
    Intended(
        "OpenBao stores this policy, which also allows a wrapping token to revoke itself",
        request="GET sys/policies/acl/response-wrapping",
        aspect=r"value data\.(policy|version)|keys data\.modified",
    ),
    Intended(
        "the messages are the same as those of sys/rekey and sys/rekey-recovery-key",
        request=r"(\w+ )?(POST|PUT) sys/(rotate/(root|recovery)|rekey-recovery-key)/.*"
        r"|(\w+ )?(GET|DELETE) sys/rotate/recovery/verify.*",
        aspect="error",
        ours=r".*(rekey|this generation operation).*",
    ),
    Intended(
        "only encrypted shares can be backed up, whichever path is used",
        request=r'POST sys/rotate/root/init .*"backup": true\}',
        aspect="status|error",
        ours=r"400|\['cannot request a backup .*",
    ),
    Intended(
        "progress is the number of shares submitted so far, as in sys/rekey/verify",
        request="GET sys/rotate/root/verify",
        aspect=r"value data\.progress",
    ),
    Intended(
        "the message does not mention the size of the AES key, which is an internal detail of the seal",
        request="POST sys/unseal .*",
        aspect="error",
        theirs=".*invalid key size.*",
    ),
    Intended(
        "as in Vault, the provider announces that it supports PKCE (RFC 8414), and lists every grant type "
        "that it accepts",
        r"(keys code_challenge_methods_supported|value grant_types_supported\[\])",
        r".*GET identity/oidc/provider/.*",
    ),
    Intended(
        "each parser has its own messages for templates that are invalid JSON or contain policy directives",
        "error",
        r"POST identity/oidc/(role|scope)/.*",
        "error parsing template.*",
        "error parsing template.*",
    ),
    Intended(
        "userinfo accepts only access tokens, and returns that error for any other token, regardless of its policies",
        r"(status|header WWW-Authenticate|value error(_description)?)",
        r"weak .*identity/oidc/provider/[^/]+/userinfo.*",
    ),
    Intended(
        "each library has its own messages for invalid tokens",
        r"value error",
        r".*identity/oidc/introspect.*",
        "error parsing token.*",
        "error parsing token.*",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request="POST identity/.*",
        aspect="status",
        ours="400",
        theirs="500",
    ),
    Intended(
        "the error does not repeat the rejected value",
        request="POST identity/entity.*",
        aspect="error",
        ours=".*failed to load metadata pair.*",
    ),
    Intended(
        "an empty value always has the same type, whether it was never set or was cleared",
        request=".* identity/.*",
        aspect=r"type data\..*(metadata|member_entity_ids|merged_from_canonical_ids)",
    ),
    Intended(
        "as in Vault, generated names do not end in the name of the namespace",
        request=".* identity/.*",
        aspect=r"value data\.(.*\.)?name",
        ours=r"(entity|group)_<hex>",
        theirs=r"(entity|group)_<hex>\.root",
    ),
    Intended(
        "the modify_index of a group counts changes to the group itself, not members added by a login or a merge",
        request="GET identity/group/.*",
        aspect=r"value data\.modify_index",
    ),
    Intended(
        "numbers can be sent as strings on all paths, and an invalid number causes the usual error",
        request="POST sys/leases/lookup .*",
        aspect="error",
        theirs="invalid lease ID",
    ),
    Intended(
        "if there are no warnings, the field is null on every path",
        request=".*GET sys/loggers.*",
        aspect="type warnings",
        ours="null",
        theirs="empty list",
    ),
    Intended(
        "from an address that is not allowed to log in, correct and incorrect passwords and secret IDs get the "
        "same response",
        request=r"anon POST auth/(ar|up)-\$n/login.*",
        aspect="status|error",
        ours="400|invalid (role or secret ID|username or password)",
        theirs="403|permission denied|.*CIDR restrictions on the secret ID",
    ),
    Intended(
        "server-wide operations are rejected with the same message, whether the namespace is in the path or in the"
        " header",
        aspect="error",
        request=r"(anon )?(GET|POST) \$n/sys/.*",
        ours="operation unavailable in namespaces",
        theirs="operation only available in root namespace",
    ),
    Intended(
        "the response is the same whether the namespace is in the path or in the header; with the path, OpenBao "
        "omits the top-level copies of the fields",
        aspect="keys .*",
        request=r"(GET|POST) \$n/(sub/)?sys/(mounts|auth|capabilities).*",
        theirs="absent",
    ),
    Intended(
        "OpenBao's message contains the name of a Go type",
        aspect="error",
        request="PATCH sys/namespaces/.*",
        theirs=".*json.Number",
    ),
    Intended(
        "as in Vault, a token is not recognized in namespaces outside its own",
        aspect="error",
        request="t GET kv/a",
        ours="permission denied",
    ),
    Intended(
        "if a new mount's path conflicts with a namespace, the error names the namespace instead of a mount inside it",
        aspect="error",
        request=r"POST sys/mounts/\$n.*",
        ours=".*by the namespace.*",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request="DELETE identity/mfa/method/.*",
        aspect="status|error",
        theirs="500|.*still used by an enforcement configuration.*",
    ),
    Intended(
        "the error does not repeat invalid settings of an MFA method, because they may be secret",
        aspect="error",
        request="POST identity/mfa/method/(okta|pingid) .*",
    ),
    # Transit.
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500 or closes the connection",
        request=r".*\$transit/.*",
        aspect="status",
        ours="4..",
        theirs="500|0",
    ),
    Intended(
        "all engines use the same messages about external keys",
        request=r"POST \$transit/.*",
        aspect="error",
        ours="failed to get external key: .*",
        theirs=".*failed to fetch external key: .*",
    ),
    Intended(
        "all operations use the same messages for invalid batches and batch items",
        request=r"(POST|PUT) \$transit/.*batch_input.*",
        aspect="error|status",
        ours="(failed to parse batch input|Field validation failed).*|.*failed to parse batch input.*|400",
        theirs=".*failed to parse batch input.*|no errors|200",
    ),
    Intended(
        "if one item has a value of the wrong type, only this item fails",
        request=r"POST \$transit/(encrypt|decrypt|rewrap)/b .*key_version.*",
        aspect="status|error|body",
        theirs=".*got unconvertible type.*|500",
    ),
    Intended(
        "invalid base64 and unexpected associated data cause the same message on all paths",
        request=r"POST \$transit/.*associated_data.*",
        aspect="error",
        ours="illegal base64 data at input byte .*|'associated_data' provided for non-AEAD.*",
    ),
    Intended(
        "the message does not name the cipher",
        request=r"POST \$transit/decrypt/x?chacha20poly1305 .*",
        aspect="error",
        ours="cipher: message authentication failed",
    ),
    Intended(
        "the warning does not mention the history of Vault",
        request=r"POST \$transit/keys/k/config .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "each library has its own messages for invalid keys and wrong key types",
        request=r"POST \$transit/keys/\w+/import(_version)? .*",
        aspect="error",
        ours="(error parsing (asymmetric|public) key|invalid key type: expected|invalid key size).*",
    ),
    Intended(
        "if a key cannot be unwrapped, the message explains what to check",
        request=r"POST \$transit/keys/\w+/import(_version)? .*",
        aspect="error",
        ours="the key cannot be unwrapped: .*",
    ),
    Intended(
        "the wrapping key is omitted from the key list; OpenBao lists the folder that contains it",
        request=r"LIST \$transit/keys\?after=a",
        aspect="status|.* data.*|error",
    ),
    Intended(
        "imported keys also rotate at most once an hour",
        request=r"POST \$transit/keys/minute/import .*",
        aspect="status|body",
        ours=".*at least an hour.*|400",
    ),
    Intended(
        "if a version has no private key, the message is the same for all operations",
        request=r"POST \$transit/.*",
        aspect="error",
        ours="this version of the key has no private key",
    ),
    Intended(
        "OpenBao's message has a spelling mistake",
        request=r"GET \$transit/byok-export/k/k",
        aspect="error",
        theirs=r".*\(requring message signing\).*",
    ),
    Intended(
        "the message about an invalid backup is Caveau's own, and does not quote the backup",
        request=r"POST \$transit/restore.*",
        aspect="error",
        ours="the backup cannot be read|a key's name has .*",
    ),
    Intended(
        'a single error about a signature or certificate is reported without the line "1 error occurred"',
        aspect="error",
        request=r"(POST|PUT) \$transit/(sign|verify|hmac|derive-key|keys/[^/]+/set-certificate).*",
        theirs="1 error occurred:.*",
    ),
    Intended(
        "the message names the unknown hash function; OpenBao's contains raw Go formatting",
        aspect="error",
        request=r"POST \$transit/hmac/.*",
        ours='invalid hash algorithm "zq"',
        theirs=r"unsupported algorithm '\\x00'",
    ),
    Intended(
        "errors about HMAC versions have the same text as those about signature versions",
        aspect=r"error|value data\.batch_results\[\]\.error",
        request=r"POST \$transit/(hmac|verify)/.*",
        theirs="key version does not exist.*|cannot (verify|generate) HMAC: .*|invalid HMAC to verify: no prefix",
    ),
    Intended(
        "an invalid HMAC in a batch has valid=false; OpenBao omits the field",
        aspect=r"keys data\.batch_results\[\]\.valid",
        request=r"POST \$transit/verify/.*",
        ours="bool",
        theirs="absent",
    ),
    Intended(
        "a warning reports that Ed25519 signs a digest as ordinary data, or that a CA certificate is invalid",
        request=r'POST (\$transit/sign/ed .*"prehashed": true|auth/k8s-\$n/config .*"kubernetes_ca_cert": "x").*',
        aspect=r"status|body|type warnings",
    ),
    Intended(
        "a mount of the type generic has a deprecation status, like other built-in engines",
        request=r"GET sys/mounts/g-\$n",
        aspect=r"keys (data\.)?deprecation_status",
    ),
    Intended(
        "an item of a batch must be an object",
        aspect="status|error",
        request=r'POST \$transit/(sign|verify|hmac)/\w+ \{"batch_input": \[null\]\}',
        ours="400|.*expected a map.*",
    ),
    Intended(
        "as in Vault, key derivation works the same way for imported keys as for generated keys",
        aspect=r"keys data\.kdf_mode|value data\.kdf",
        request=r"GET \$transit/keys/d",
    ),
    Intended(
        "the response also includes the chain under this field name, as in Vault",
        aspect=r"keys data\.certificate-chain",
        request=r"(POST|PUT) \$transit/keys/\w+/set-certificate .*",
    ),
    Intended(
        "if a certificate belongs to another key, the message is the same for all types of keys",
        aspect="error",
        request=r"POST \$transit/keys/\w+/set-certificate .*",
        theirs=".*could not validate key match.*",
    ),
    # PKI.
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request=r".*\$pki/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "messages about invalid settings, keys, requests and revocation lists are Caveau's own, and explain what "
        "to change",
        request=r".*\$pki/.*",
        aspect="error",
        theirs=".*(unknown key type|csr contains no data|external_key_ref|allowed_other_sans|role requires keys of type"
        "|private key does not match|given expiry|ocsp_expiry|decoding crl|failed (parsing|to)|serial number or"
        " certificate to revoke|beyond the expiration of the CA).*",
    ),
    Intended(
        "messages about errors in CEL programs are Caveau's own",
        request=r".*POST (\$pki|auth/jwt-\$n)/cel/.*",
        aspect="error",
        ours=".*CEL program.*",
    ),
    Intended(
        "certificates from CEL roles come with their chain, like all others",
        request=r"POST \$pki/cel/issue/.*",
        aspect=r"keys data\.ca_chain",
        theirs="absent",
    ),
    Intended(
        "all unknown paths and operations below unauthenticated paths return the same error, without an error count",
        request=r".*\$pki/.*",
        aspect="error",
        ours=".*unsupported (path|operation).*",
        theirs=".*unsupported (path|operation).*",
    ),
    Intended(
        "the issuer list is unauthenticated, so HEAD is rejected in the same way for every caller",
        request=r"weak HEAD \$pki/issuers",
        aspect="status",
        ours="405",
    ),
    Intended(
        "an invalid serial number is treated like an unknown one",
        request=r"(\w+ )?\w+ \$pki/cert/zq-\$n.*",
        aspect="status|error|body|type errors|header Content-Type",
    ),
    Intended(
        "an empty list is returned as a list",
        request=r"PATCH \$pki/issuer/.*",
        aspect=r"type data\.\w+_distribution_points",
        ours="empty list",
    ),
    Intended(
        "an empty list is returned as a list",
        request=r"GET \$kubernetes/role/s",
        aspect=r"type data\.bound_service_account_namespaces",
        ours="empty list",
    ),
    Intended(
        "an empty list is returned as a list, and an empty map as a map",
        request=r"GET auth/(jwt-\$n/role/r|cert-\$n/certs/web)",
        aspect=r"type data\.\w+",
        ours="empty list|object",
        theirs="null",
    ),
    Intended(
        "as in Vault, roles and users can set metadata on the entity aliases that their logins create",
        request=r".*(auth/|\$(approle|userpass|jwt|kubernetes|cert|ldap|radius)).*",
        aspect=r"keys data\.alias_metadata",
        theirs="absent",
    ),
    Intended(
        "as in Vault, these settings are shown, with their default if they are not set",
        request=r"(\w+ )?GET (\$database/(config|static-roles)|auth/(cert|jwt)-\$n|\$(cert|jwt|ldap)).*",
        aspect=r"keys data\.((disable_automated_)?rotation(_period|_schedule|_window)?|skip_\w*import_rotation"
        r"|verify_connection|role_cache_size|enable_metadata_on_failures|ocsp_max_retries|ocsp_this_update_max_age|jwks_pairs)",
        theirs="absent",
    ),
    Intended(
        "as in Vault, a certificate role can restrict the certificate's organization",
        request=r"GET auth/cert-\$n/certs/.*",
        aspect=r"keys data\.allowed_organizations",
        theirs="absent",
    ),
    Intended(
        "an unset value is returned as its default instead of 0",
        request=r".*\$?cert.*/config.*",
        aspect=r"value data\.ocsp_cache_size",
        ours="100",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500, or quotes Go's libraries",
        request=r"POST auth/cert-\$n/crls/one .*",
        aspect="status|error",
        ours="400|failed to parse CRL: .*|the CRL cannot be fetched: .*",
    ),
    Intended(
        "the message uses the product name Vault, as in Vault",
        request=r".* \$jwt/oidc/(callback|poll).*",
        aspect="error",
        ours="Vault login failed.*",
        theirs="OpenBao login failed.*",
    ),
    Intended(
        "the message lists only the key sources that Caveau supports",
        request=r".*(POST|PUT) (auth/jwt-\$n|\$jwt)/config.*",
        aspect="error",
        ours="exactly one of .*",
    ),
    Intended(
        "the message explains why the keys cannot be fetched, without quoting Go's libraries",
        request=r"POST auth/jwt-\$n/config .*",
        aspect="error",
        ours="error checking .* URL: .*",
    ),
    Intended(
        "a user whose token has no groups claim belongs to no group, and list claims can be mapped to metadata",
        request=r'anon POST auth/jwt-\$n/login \{"role": "(ungrouped|lists)".*',
        aspect="status|error|body",
    ),
    Intended(
        "each library has its own message for a malformed token",
        request=r"anon POST auth/jwt-\$n/login .*",
        aspect="error",
        ours="error validating token: .*",
    ),
    Intended(
        "as in Vault, there is a warning if a role accepts tokens for any audience",
        request=r"(\w+ )?(POST|PUT) \$kubernetes/role/.*",
        aspect="status|body",
        ours="200|.*tokens that service accounts have requested for other services.*",
        theirs="204|",
    ),
    Intended(
        "as in Vault, service account annotations can become alias metadata",
        request=r".*(auth/k8s-\$n|\$kubernetes)/config.*",
        aspect=r"keys data\.use_annotations_as_alias_metadata",
    ),
    Intended(
        "as in Vault, the API server's certificate can come from a public CA",
        request=r"POST auth/k8s-\$n/config .*disable_local_ca_jwt.*",
        aspect="status|body",
        ours="204.*|None|",
    ),
    Intended(
        "the message names the setting, not only the file that is missing",
        request=r"POST auth/k8s-\$n/config .*",
        aspect="error",
        ours="kubernetes_ca_cert must be given outside a pod: .*",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request=r".* \$kubesecrets/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "a configuration update does not have to repeat the address",
        request=r'POST \$kubesecrets/config \{"disable_local_ca_jwt": true\}',
        aspect="status|body",
        ours="204|",
    ),
    Intended(
        "messages explain what is wrong in a template, a selector or rules",
        request=r"POST \$kubesecrets/roles/r .*",
        aspect="error",
        ours="(unable to initialize username template|failed to parse '.*' as .* object): .*",
    ),
    Intended(
        "messages include the status code that the API server returned",
        request=r"POST \$kubesecrets/creds/.*",
        aspect="error",
        ours=".*the API server returned 4.*",
    ),
    Intended(
        "the message only states that the namespace is missing",
        request=r"POST \$kubesecrets/creds/web \{\}",
        aspect="error",
        ours="'kubernetes_namespace' is required .*",
    ),
    Intended(
        "a lease can be shorter than 10 minutes, the minimum for tokens of Kubernetes; OpenBao returns 500",
        request=r'POST \$kubesecrets/creds/web .*"ttl": "1m".*',
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "the warning uses the product name Vault, as in Vault",
        request=r"POST \$kubesecrets/creds/.*",
        aspect=r"value warnings\[\]",
        ours=".*Vault's max lease ttl.*",
    ),
    Intended(
        "a path cannot end in a slash",
        request=r"GET \$kubesecrets/check/",
        aspect="status|error",
        ours="404|.*unsupported path.*",
    ),
    Intended(
        "when a role's key type changes, key_bits is reset to the default for the new type",
        request=r".* \$pki/roles/a.*",
        aspect=r"value data\.key_bits",
        ours="0",
        theirs="256",
    ),
    Intended(
        "as in Vault, a response with a certificate includes the ID of the signing key",
        request=r".*\$pki/.*",
        aspect=r"keys data\.authority_key_id",
        theirs="absent",
    ),
    Intended(
        "as in Vault, an issuer always reports whether its URLs are templates",
        request=r".*\$pki/issuer/.*",
        aspect=r"keys data\.enable_aia_url_templating",
        theirs="absent",
    ),
    Intended(
        "as in Vault, an automatic tidy that became due during downtime starts a few minutes after startup",
        request=r".*\$pki/(config/auto-tidy|tidy-status).*",
        aspect=r"keys data\.(\w+_startup_backoff_duration|last_auto_tidy_finished)",
        theirs="absent",
    ),
    Intended(
        "as in Vault, a role reports the default hash size",
        request=r".*\$pki/roles/.*",
        aspect=r"value data\.signature_bits",
        ours="256",
    ),
    Intended(
        "as in Vault, an intermediate CA certificate expires no later than its issuer",
        request=r"POST \$pki/root/sign-intermediate .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "as in Vault, a role specifies whether the serial number in a CSR is used",
        request=r".*\$pki/roles/.*",
        aspect=r"keys data\.serial_number_source",
        theirs="absent",
    ),
    Intended(
        "as in Vault, the size of CRLs can be limited",
        request=r".*\$pki/config/crl.*",
        aspect=r"keys data\.max_crl_entries",
        theirs="absent",
    ),
    Intended(
        "the warning about RSA-PSS does not mention the library",
        request=r"PATCH \$pki/issuer/.*",
        aspect=r"value warnings\[\]",
        ours="This issuer signs CRLs with RSA-PSS.*",
    ),
    Intended(
        "there is a warning for every field that the role ignores, including ip_sans",
        request=r"POST \$pki/sign/any .*ip_sans.*",
        aspect=r"value warnings\[\]",
        ours="3 items",
    ),
    Intended(
        "private_key_format also applies to the key in a pem_bundle",
        request=r"POST \$pki/issue/.*pem_bundle.*",
        aspect=r"value data\.certificate",
        ours="<PRIVATE KEY>.*",
    ),
    Intended(
        "every response has a request ID",
        request=r".*(POST|PUT) \$pki/tidy.*",
        aspect="value request_id",
        theirs="",
    ),
    Intended(
        "the warning about unrecognized parameters comes first, and is returned in addition to other warnings",
        request=r".*\$pki/.*no_such_parameter.*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        'there is a warning if the new root is not named "next", which is the name that root/replace looks for',
        request=r"POST \$pki/root/rotate/internal .*newer.*",
        aspect=r"value warnings\[\]",
        ours="2 items",
    ),
    Intended(
        "there is a warning if the path setting does not point to the mount",
        request=r"POST \$pki/config/cluster .*",
        aspect="type warnings",
        ours="list",
    ),
    Intended(
        "while ACME is disabled, its paths report this in ACME's error format",
        request=r".*\$pki/.*acme/.*",
        aspect="status|error|body|type errors|header Content-Type",
        ours=r"200|404|405|application/problem\+json|no errors|.*ACME is turned off.*",
    ),
    Intended(
        "allowed_addresses is a Caveau setting that limits the addresses that ACME validation connects to",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.allowed_addresses",
        theirs="absent",
    ),
    Intended(
        "as in Vault, the networks in which ACME validates names can be limited",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.challenge_\w+_ip_ranges",
        theirs="absent",
    ),
    Intended(
        "as in Vault, max_ttl limits the lifetime of ACME certificates",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.max_ttl",
        theirs="absent",
    ),
    Intended(
        "ACME errors include their status (RFC 7807), and their text is Caveau's own",
        request=r".*\$pki/.*acme/.*",
        aspect="keys status|value detail",
    ),
    Intended(
        "ACME Renewal Information is supported (RFC 9773)",
        request=r".*\$pki/.*acme/directory.*",
        aspect="keys renewalInfo",
    ),
    Intended(
        "unknown requests below an ACME directory are rejected in the format that ACME clients expect",
        request=r".*POST \$pki/acme/directory .*",
        aspect="status|error|header Content-Type",
    ),
    Intended(
        "every response has a content type",
        request=r".* \$pki/acme/new-nonce",
        aspect="header Content-Type",
    ),
    Intended(
        "messages about the settings of ACME say what to change",
        request=r"POST \$pki/config/acme.*",
        aspect="error",
    ),
    Intended(
        "deleting an EAB key returns an empty response",
        request=r"DELETE \$pki/eab/\$id",
        aspect="status|body",
        ours="204|",
    ),
    Intended(
        "the ID of an EAB key in the path can be any name, as in Vault",
        request=r".*\$pki/eab/.*",
        aspect="status|error|body",
        theirs="404|405|.*unsupported path.*",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request=r"(\w+ )?\w+ \$(database|rabbitmq)/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "messages about invalid settings are Caveau's own, and explain what to change",
        request=r"POST \$database/(config|roles|rotate-root|static-roles)/.*",
        aspect="error",
    ),
    Intended(
        "the settings of a plugin are not reported as unrecognized",
        request=r"POST \$database/config/b .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "messages about invalid settings and RabbitMQ errors do not quote Go's libraries",
        request=r"\w+ \$rabbitmq/(config/connection|roles/a|creds/(r|lost))( .*)?",
        aspect="error",
        theirs="(1 error occurred|failed to unmarshal).*",
    ),
    Intended(
        "invalid input returns a 4xx status; OpenBao returns 500",
        request=r"(\w+ )?\w+ \$ssh/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "messages about invalid keys, roles and addresses are Caveau's own, and explain what to change",
        request=r"(\w+ )?POST \$ssh/(config|roles|sign|creds|lookup).*",
        aspect="error",
        theirs="(?!no errors).*",
    ),
    Intended(
        "as in Vault, a second CA key does not replace the key that hosts already trust",
        request=r'POST \$ssh/config/ca \{"key_type": "ed25519"\}',
        aspect="status|error|body",
        ours="400|keys are already configured.*|.*",
    ),
    Intended(
        "a certificate without principals is valid for every user, so it requires allow_empty_principals, even if "
        "allowed_users is *",
        request=r'POST \$ssh/sign/r \{"public_key": "\$ssh_public"\}',
        aspect="status|error",
        ours="400|.*globally-valid.*",
    ),
    Intended(
        "a host certificate request without principals gets all names that the role allows; OpenBao rejects it",
        request=r'POST \$ssh/sign/r \{"public_key": "\$ssh_public", "cert_type": "host"\}',
        aspect="status|error|body",
        ours="200|no errors|.*",
    ),
    Intended(
        "a client can replace the default critical options of a role, such as force-command, only if"
        " allowed_critical_options names them",
        request=r"POST \$ssh/sign/r .*force-command.*",
        aspect="status|error",
        ours="400|.*not on allowed list.*",
    ),
    Intended(
        "exclude_cidr_list also applies to roles in config/zeroaddress",
        request=r'POST \$ssh/creds/o \{"ip": "10.1.0.1"\}',
        aspect="status|error",
        ours="400|.*does not belong to role.*",
    ),
    Intended(
        "an empty list is returned as a list",
        request=r"POST \$ssh/lookup .*",
        aspect=r"type data\.roles",
    ),
    Intended(
        "only otpauth://totp/ URLs can be imported; OpenBao accepts others, whose codes would be wrong",
        request=r'POST \$totp/keys/a \{"url": "otpauth://hotp/.*',
        aspect="status|body",
        ours="400|.*does not begin with otpauth://totp/.*",
    ),
    Intended(
        "the message explains what is wrong with a key or its URL",
        request=r"POST \$totp/keys/a .*",
        aspect="error",
        theirs="invalid key value: .*|an error occurred while parsing .*",
    ),
)

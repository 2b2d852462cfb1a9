"""The table of Caveau's intended differences from OpenBao, with the reason for each.

A row that no longer matches any difference fails the test, so stale rows cannot hide new differences. Two differences
affect every response and are normalized before this table is consulted: version numbers, and token prefixes (``hvs.``
and ``hvb.`` in Caveau, ``s.`` and ``b.`` in OpenBao).

A row also applies to the comparison with Vault unless its reason contains the word "Vault".
"""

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
        "Like Vault, Caveau includes `mount_type` in responses. OpenBao removed this field.",
        aspect="keys mount_type",
        ours="string",
        theirs="absent",
    ),
    Intended(
        'Like Vault, Caveau adds "invalid token" to the "permission denied" error if the token is invalid. Vault '
        "Agent relies on this text to authenticate again. OpenBao omits the text.",
        aspect="error|stderr",
        ours=r".*permission denied\s.*invalid token\s*",
        theirs=r".*permission denied\s*",
    ),
    Intended(
        "Like Vault, Caveau returns only a policy's name and text from `sys/policy`. OpenBao also returns fields "
        "such as `version` and `expiration`, which Caveau returns from `sys/policies/acl`.",
        request=".* sys/policy/.*",
        ours="absent",
        aspect=r"keys (data\.)?(allow_(slashes|wildcards)_in_identity_templates|cas_required|modified"
        r"|version|expiration)",
    ),
    Intended(
        "Like Vault, Caveau lets you enable audit devices through the API. OpenBao allows this only if a server "
        "setting is turned on.",
        aspect="error",
        request="(POST|PUT) sys/audit/.*",
        theirs="cannot enable audit device via API;.*",
    ),
    Intended(
        "Like Vault, Caveau has `absolute_rate_limit_exempt_paths`, which exempts paths from rate limits. Each "
        "path includes its namespace. OpenBao lacks this setting.",
        request=r"(nosudo )?GET sys/quotas/config",
        aspect=r"keys data\.absolute_rate_limit_exempt_paths",
    ),
    Intended(
        "Like Vault, Caveau lists `Location` in the identity mount's `allowed_response_headers`, so that the "
        "engine can redirect clients. OpenBao omits this field.",
        request=r".*sys/(internal/ui/)?mounts.*",
        aspect=r"keys (data\.)?(secret\.)?(identity/\.)?config\.allowed_response_headers",
    ),
    Intended(
        "Like Vault, Caveau returns a mount's effective TTLs from `sys/internal/ui/mounts`. OpenBao returns only "
        "TTLs that were set explicitly.",
        request=r".*sys/internal/ui/mounts.*",
        aspect=r"value data\..*config\.(default|max)_lease_ttl",
    ),
    Intended(
        "Like Vault, Caveau returns the `chroot_namespace` field, and OpenBao does not. In Caveau, the field "
        "always refers to the root namespace.",
        request=r".*sys/internal/ui/resultant-acl.*",
        aspect=r"keys data\.chroot_namespace",
    ),
    Intended(
        "Like Vault, Caveau audits the `User-Agent` header and the correlation ID headers by default. OpenBao does "
        "not.",
        request=r"GET sys/config/auditing/request-headers.*",
        aspect=r"keys (data\.)?headers\.(user-agent|(x-)?correlation-id)",
    ),
    Intended(
        "Like Vault, Caveau serves `sys/experiments`, although its list of experimental features is empty. OpenBao "
        "does not serve this path.",
        request=r"GET sys/experiments",
        aspect=r"status|error",
    ),
    Intended(
        "Like Vault, Caveau supports client counting. OpenBao returns 404.",
        request=r"GET sys/internal/counters/(activity|config)",
        aspect="status|error",
        theirs="404|.*unsupported path.*",
    ),
    Intended(
        "Like Vault, Caveau returns additional fields and the effective TTLs from the endpoints that the web UI "
        "uses for mounts and policies. OpenBao omits these fields, and returns 0 for an unset TTL.",
        request=r".*(sys/(mounts|internal/ui/(mounts|resultant-acl))|%6dounts).*",
        aspect=r"keys .*|value .*_lease_ttl",
        theirs="absent|0",
    ),
    Intended(
        "Like Vault, Caveau returns 200 with a response body when you update an entity. OpenBao returns 204.",
        request=r"(\w+ )?(POST|PUT) identity/(entity|persona).*",
        aspect="status|body",
        ours=r"200|\{.*",
        theirs="204|",
    ),
    Intended(
        "Like Vault, Caveau preserves the case and order of the policy names on an entity or group. OpenBao "
        "converts the names to lower case and sorts them.",
        request="GET identity/(entity|group)/.*",
        aspect=r"value data\.policies\[\]",
    ),
    Intended(
        "Like Vault, Caveau returns 405 if a path does not support the HTTP method. OpenBao responds differently "
        "to these requests.",
        request="(anon )?(OPTIONS .*|(GET|DELETE) identity/mfa/method.*)",
        aspect="status|error",
        ours="405|unsupported operation",
    ),
    Intended(
        "Like Vault, Caveau returns 403 if the caller lacks permission to use `revoke-orphan`. OpenBao returns a "
        "different error.",
        request="(nosudo|weak) (POST|PUT) auth/token/revoke-orphan.*",
        aspect="status|error",
    ),
    Intended(
        "Like Vault, Caveau returns 200 with `valid=false` for a TOTP code of the wrong length. OpenBao returns an "
        "error.",
        request=r"POST \$totp/code/a .*",
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "An encrypt request can create a missing transit key (upsert). Like Vault, Caveau accepts an RSA `type` for "
        "the new key. OpenBao does not.",
        request=r"(POST \$transit/encrypt|GET \$transit/keys)/u\d.*",
        aspect="status|error",
    ),
    Intended(
        "Like Vault, Caveau returns 404 for any patch to the metadata of a secret that does not exist. OpenBao's "
        "status depends on the content of the patch.",
        request=r"(\w+ )?PATCH \$kv2/metadata/.*",
        aspect="status",
        ours="404",
    ),
    Intended(
        "Caveau stores an invalid `kubernetes_ca_cert` and returns a warning. OpenBao stores the value without a "
        "warning, and Vault rejects it.",
        request=r"(POST|GET) auth/k8s-\$n/config.*",
        aspect=r"status|body|(type|value) data\..*",
    ),
    Intended(
        "Like Vault, Caveau returns `group_by` and `secondary_rate` for a rate limit quota. OpenBao lacks these "
        "fields.",
        request=".*sys/quotas/rate-limit/.*",
        aspect=r"keys data\.(group_by|secondary_rate)",
        theirs="absent",
    ),
    Intended(
        "OpenBao rejects a request body that contains more than 1,000 strings. Like Vault, Caveau has no such "
        "limit. Caveau limits the nesting depth and the size of the body instead.",
        request=r"POST \$kv1/a \$strings_1001",
        aspect="status|error|header .*|keys .*|body",
    ),
    Intended(
        "The one-time password (OTP) for root token generation has the same length as a token. Caveau's tokens "
        "start with `hvs.` and OpenBao's with `s.`, so Caveau's OTP has 28 characters instead of 26.",
        aspect=r"value (data\.)?otp_length",
        ours="28",
        theirs="26|0",
    ),
    Intended(
        "Like Vault, Caveau returns the field `build_date`. OpenBao returns `commit_date` instead.",
        aspect=r"(keys|value) (.*\.)?(build|commit)_date",
    ),
    Intended(
        "Like Vault, Caveau returns health fields about the edition, performance standbys and replication. OpenBao "
        "omits these fields.",
        request=".*sys/health.*",
        aspect="keys (performance_standby|enterprise|echo_duration_ms|clock_skew_ms|replication_primary_canary_age_ms)",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau returns all `sys/leader` fields even if there is no active node. OpenBao omits some of "
        "the fields.",
        request=".*sys/leader.*",
        aspect="keys (is_self|active_time|leader_(cluster_)?address|performance_standby(_last_remote_wal)?)",
        theirs="absent",
    ),
    Intended(
        "Caveau reports a Vault version in `version`, so it adds a field for its own version. OpenBao has no such "
        "field.",
        aspect=r"keys (.*\.)?caveau_versions?",
        theirs="absent",
    ),
    Intended(
        "`sys/health` has an ID by which a restored copy tells its own nodes from those of its original.",
        aspect=r"keys (.*\.)?caveau_instance_id",
        theirs="absent",
    ),
    Intended(
        "Caveau's \"permission denied\" error also names the policy rule that the caller lacks. OpenBao's error does "
        "not.",
        aspect="error",
        ours=r"(.*permission denied)\s+Your (policies have|rule for) .*",
        theirs=r".*permission denied\s+",
    ),
    Intended(
        "Caveau returns a warning if a policy has a rule for a path that the mounted engine does not serve. "
        "OpenBao returns no warning.",
        request="(POST|PUT|PATCH) sys/polic.*",
        aspect="status|body|type warnings",
        ours=r"200|list|.*has no effect, because .*",
        theirs="204||null",
    ),
    Intended(
        "Caveau accepts `bearer` in lower case in the `Authorization` header, because the scheme is "
        "case-insensitive (RFC 9110). OpenBao does not.",
        request=r".* \| Authorization: bearer root",
        aspect="status|error|keys .*|body|type errors",
    ),
    Intended(
        "If an entity has no secret for an MFA method, Caveau's error contains the name of the MFA method. "
        "OpenBao's error contains the ID.",
        request=".*sys/mfa/validate .*",
        aspect="error",
        theirs=".*MFA secret for method ID .*",
    ),
    Intended(
        "Some of OpenBao's error messages contain `%!w(`, which results from a formatting bug. Caveau's messages "
        "do not contain this text.",
        aspect="error",
        theirs=r".*%!w\(.*",
    ),
    Intended(
        "The `encryptions` field counts the storage entries that were encrypted since the last key rotation. "
        "Caveau and OpenBao write different numbers of entries.",
        aspect=r"value (data\.)?encryptions",
    ),
    Intended("Caveau and OpenBao have different names for their storage backends.", aspect="value storage_type"),
    Intended(
        "If a write request has parameters that the endpoint does not use, Caveau always returns a warning. "
        "OpenBao omits the warning if the response would otherwise be an empty 204.",
        request=r"(\w+ )?(POST|PUT|PATCH) .*",
        aspect="status|body",
        ours=r'200|\{"auth":null,"data":null,.*"warnings":\["Endpoint (ignored|replaced) .*',
        theirs="204|",
    ),
    Intended(
        "If a request has the same name in both its path and its body, OpenBao returns a warning. Caveau does not.",
        request=r'(\w+ )?(POST|PUT|PATCH) .*"\w*name".*',
        aspect="type warnings",
        ours="null",
        theirs="list",
    ),
    # Tokens, KV and the cubbyhole.
    Intended(
        "If a parameter cannot be parsed, Caveau's error describes the expected value. OpenBao passes on the error "
        "from a Go library.",
        aspect="error",
        ours=r".*(error converting input for field|error parsing|validation failed: expected).*",
        theirs=r".*(strconv\.|unconvertible type|time: \w+ |cannot provide negative value '"
        r"|requested wrap ttl|key pair at ).*",
    ),
    Intended(
        "If a role has an invalid CIDR block, OpenBao's error mentions UNIX sockets. Caveau's error mentions only "
        "IPv4 and IPv6 addresses.",
        aspect="error",
        ours=".* neither an IPv4 or IPv6 address .*",
        theirs=".* or a UNIX Socket",
    ),
    Intended(
        "OpenBao returns 500 for these KV and cubbyhole requests. Caveau returns a 4xx status if the input is "
        "invalid, and otherwise processes the request.",
        request=r".*cubbyhole.*|GET \$kv2/data/a/|PATCH \$kv2/.*",
        aspect="status",
        ours="2..|4..",
        theirs="500",
    ),
    Intended(
        "A secret's path cannot end in a slash, so Caveau returns the usual 404 with an empty error list for such "
        "a path. OpenBao returns an error message.",
        request=r"GET \$kv2/data/a/",
        aspect="type errors",
        ours="empty list",
        theirs="list",
    ),
    Intended(
        "If a patch sets custom metadata to a number, Caveau stores the number as a string, just as it does for a "
        "write. OpenBao returns 500.",
        request=r'PATCH \$kv2/metadata/a \{"custom_metadata": \{"x": 1\}\} .*',
        aspect="body",
        ours="",
        theirs=".*cannot unmarshal number.*",
    ),
    Intended(
        "Caveau accepts a `charset` parameter in the `Content-Type` of a patch (RFC 9110). OpenBao returns 500 and "
        "creates no version, so later version numbers also differ.",
        request=r"PATCH \$kv2/data/a .*",
        aspect=r"error|value data\.version",
        ours="no errors|7",
        theirs=".*resource does not exist.*|6",
    ),
    Intended(
        "In a JSON merge patch, Caveau keeps `null` values that are inside an array, as RFC 7386 specifies. "
        "OpenBao removes them from objects in the array.",
        request=r"GET \$kv2/data/a",
        aspect=r"keys data\.data\.l\[\]\.a",
        ours="null",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau records in a secret's metadata who created and deleted each version. OpenBao does not.",
        request=r".*(\$kv\d|apps-\$n)/(detailed-)?metadata.*",
        aspect=r"keys data\.(.*\.)?(created|deleted|last_updated)_by",
        theirs="absent",
    ),
    Intended(
        "If a custom metadata key is too long or contains unprintable characters, Caveau's error quotes the key "
        "only once, and truncates a long key. OpenBao's error quotes the whole key.",
        request=r"POST \$kv2/metadata/a .*",
        aspect="error",
        ours=".*(length of key|unprintable).*",
    ),
    Intended(
        "If a request uses a KV v1 path on a KV v2 mount, both servers return a warning that suggests a CLI "
        "command. Caveau's warning suggests `caveau kv`, and is worded differently.",
        aspect=r"value warnings\[\]",
        ours="Invalid path .* On the command line, use .*",
    ),
    Intended(
        "When a KV mount is upgraded, Caveau's warning reports an upgrade \"to version 2\". OpenBao's warning "
        'incorrectly reports "to version 0".',
        aspect=r"value warnings\[\]",
        ours=".*to version 2\\..*",
        theirs=".*to version 0\\..*",
    ),
    Intended(
        "Caveau returns 404 for an empty list, even if the request has an unknown parameter. In that case, OpenBao "
        "returns 200 with a warning and no keys.",
        request=".*(LIST|list=true).*no_such_parameter.*|LIST .*no_such_parameter=1",
        aspect="status|error",
        ours=r"404|\[\]",
        theirs="200|no errors",
    ),
    Intended(
        "OpenBao warns that a token with a custom ID is hashed with a weaker algorithm. Caveau hashes all token "
        "IDs in the same way, so it omits this warning.",
        request=r'POST auth/token/create.*"id": .*',
        aspect=r"(type|value) warnings(\[\])?",
    ),
    Intended(
        "Caveau applies `token_no_default_policy` to every token role. OpenBao ignores the setting if the role has "
        "neither allowed nor disallowed policies.",
        request=r"POST auth/token/create/p-\$n .*",
        aspect=r"value auth\.(token_)?policies\[\]",
    ),
    Intended(
        "In Caveau, a token from a role with `token_no_default_policy` lacks the `default` policy, so "
        "`lookup-self` returns 403. OpenBao ignores the setting for the tested role, and allows the request.",
        request="periodic GET auth/token/lookup-self",
        aspect="status|error",
        ours=".*permission denied.*|403",
    ),
    Intended(
        "Caveau copies a token role's explicit max TTL into each new token, so raising the role's limit does not "
        "extend existing tokens. OpenBao reports an `explicit_max_ttl` of 0 for such tokens.",
        request="t GET auth/token/lookup-self",
        aspect=r"value data\.explicit_max_ttl",
        theirs="0",
    ),
    Intended(
        "Batch tokens cannot be renewed, so Caveau treats their `period` as a limit on the TTL. OpenBao accepts "
        "a `period` for a batch token only if the request also sets `explicit_max_ttl` to 0.",
        request=r'POST auth/token/create .*"batch".*"period".*',
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "Caveau applies a token role's explicit max TTL to batch tokens too. OpenBao does not.",
        request=r'POST auth/token/create/r-\$n \{"type": "batch"\}',
        aspect=r"value (auth\.lease_duration|warnings\[\])",
    ),
    Intended(
        "Caveau's warning about a tidy operation refers to \"the server's logs\". OpenBao's warning contains a "
        "product name.",
        request="POST (auth|sys)/.*/tidy.*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "OpenBao's help response for these paths contains the caller's token in an `id` field. Caveau omits the token.",
        request=r"GET auth/token/\w+-self\?help=1",
        aspect="keys id",
        ours="absent",
        theirs="string",
    ),
    # Logins.
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500.",
        request=r".* ((auth/(ar|up)-\$n|\$approle|\$userpass)/.*|auth/jwt-\$n/cel/.*|auth/token/renew-self)",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "If an AppRole role does not exist, Caveau returns 404 for the role's secret ID paths. OpenBao returns 400.",
        request=r"(\w+ )?(LIST|GET) (auth/ar-\$n/role/none|\$approle/role/zq-\$n)/secret-id.*",
        aspect="status",
        ours="404",
        theirs="400",
    ),
    Intended(
        "Caveau words its AppRole and userpass errors differently from OpenBao for invalid CIDR blocks, passwords, "
        "role IDs, metadata and TTLs. In Caveau, each error has the same text on every path.",
        request=r"POST auth/(ar|up)-\$n/.*",
        aspect="error",
        ours=".*(neither an IPv4 or IPv6|the limit of bcrypt|role_id is empty|key=value pairs"
        "|cannot be greater than 'token_max_ttl').*",
    ),
    Intended(
        "Caveau serves an AppRole role's `bind-secret-id` path like the paths for the role's other settings. "
        "OpenBao documents this path but does not serve it.",
        request=r".* (auth/ar-\$n/role/r|\$approle/role/zq-\$n)/bind-secret-id.*",
        aspect=".*",
        ours="2..||bool|no errors|empty list",
    ),
    Intended(
        "Caveau returns `[]` for an empty list. OpenBao returns `null`.",
        request=r"GET auth/ar-\$n/role/r/token-bound-cidrs",
        aspect="type data.token_bound_cidrs",
        ours="empty list",
    ),
    Intended(
        "If a value was set with the legacy parameter `bound_cidr_list`, Caveau also returns the value under that "
        "name. OpenBao does not.",
        request=r"GET auth/ar-\$n/role/r/bound-cidr-list",
        aspect="type data.bound_cidr_list",
        ours="list",
    ),
    Intended(
        "Caveau accepts an AppRole login only with `POST` or `PUT`. With other HTTP methods, Caveau returns "
        '"unsupported operation", or the help text if that was requested. OpenBao responds differently.',
        request=r".*(GET|DELETE|LIST|SCAN) (auth/ar-\$n|\$approle)/login.*",
        aspect="status|error",
        ours="unsupported operation|no errors|200",
    ),
    Intended(
        "Caveau returns 404 if the path of a request to destroy a secret ID ends in a slash. OpenBao accepts this "
        "path in a `DELETE` request.",
        request=r"DELETE \$approle/role/zq-\$n/secret-id(-accessor)?/destroy/",
        aspect="status|error",
        ours="404|.*unsupported path.*",
    ),
    Intended(
        "When a token is renewed, Caveau returns the remaining number of uses in `num_uses`. OpenBao returns the "
        "initial number.",
        request="t POST auth/token/renew-self.*",
        aspect=r"value auth\.num_uses",
    ),
    Intended(
        "If `user_lockout_config` is invalid, Caveau's error includes the invalid value. OpenBao words the error "
        "differently.",
        request=r"POST sys/auth/lo-\$n/tune .*",
        aspect="error",
        ours="invalid user_lockout_config: .*",
    ),
    Intended(
        "Caveau reports whether a mount has case-sensitive aliases, a setting that OpenBao added in 2.7.3.",
        aspect=r"keys .*\.case_sensitive_alias",
        theirs="absent",
    ),
    # HTTP and JSON.
    Intended(
        "Caveau and OpenBao use different JSON parsers, so their errors for invalid JSON differ.",
        aspect="error",
        ours="failed to decode JSON input: .*",
        theirs="(failed to decode|refused) JSON input.*",
    ),
    Intended(
        "Caveau accepts numbers that are sent as strings on all paths. OpenBao returns 400 for such strings on the "
        "init, unseal, rekey and generate-root paths.",
        aspect="error|status",
        request=r".*POST sys/(init|unseal|rekey/init|generate-root/attempt) \{.*",
        theirs=r".*json: cannot unmarshal .* into Go struct field .*|400",
    ),
    Intended(
        "Caveau rejects a request body that contains more than one JSON document. OpenBao ignores everything after "
        "the first document.",
        request=r"(POST|GET) \$kv1/two.*",
        aspect="status|body|error",
    ),
    Intended(
        "Caveau rejects a JSON string that contains an unpaired UTF-16 surrogate (see RFC 8259, section 8.2). "
        "OpenBao replaces the surrogate with another character.",
        request=r"(POST|GET) \$kv1/half.*",
        aspect="status|body|error",
    ),
    Intended(
        "Caveau accepts an integer in any JSON notation, such as `4.0`. OpenBao rejects `4.0`.",
        request=r'POST sys/tools/random \{"bytes": 4\.0\}',
        aspect="status|error",
    ),
    Intended(
        "If a path contains unprintable characters, Caveau returns a JSON error that explains the rejection. "
        "OpenBao returns an empty body.",
        request=r"GET /v1/secret/(%00|data/a%0Ab|data/a%C2%A0b)",
        aspect="body|header .*",
        theirs="|absent",
    ),
    Intended(
        "If a request is too large, Caveau returns a JSON error that names the setting for the size limit. "
        "OpenBao's response has a different body and headers.",
        request=r"POST \$kv1/a \$over_32_megabytes",
        aspect="header .*|error|body",
    ),
    Intended(
        "Caveau rejects a path that is not valid UTF-8. OpenBao looks up the path as usual.",
        request="GET /v1/secret/data/%FF%FE",
        aspect="status|type errors",
    ),
    Intended(
        "OpenBao redirects `/v1/sys` to `/v1/sys/`, and Caveau returns 404. Both servers list the mounts at "
        "`/v1/sys%2fmounts`, but only Caveau repeats the fields of `data` at the top level of that response.",
        request="GET /v1/sys(%2fmounts)?",
        aspect=".*",
    ),
    Intended(
        "Caveau's 405 responses list the allowed methods in an `Allow` header (RFC 9110, section 15.5.6). OpenBao "
        "omits the header.",
        aspect="header Allow",
        theirs="absent",
    ),
    Intended(
        "Caveau rejects an invalid response wrapping TTL header on every path. OpenBao ignores the header on "
        "`sys/seal-status`.",
        request=r"GET sys/seal-status \| X-Vault-Wrap-TTL: abc",
        aspect="status|error",
    ),
    Intended(
        "If the server is sealed and a request has an invalid body, Caveau returns 503 without parsing the body. "
        "OpenBao reports the invalid body.",
        request="POST sys/mounts/x bad",
        aspect="status|error",
        ours="503|Vault is sealed",
    ),
    Intended(
        "If a path cannot be listed, both servers return 404 (unsupported path) or 405 (unsupported operation). "
        "They do not always choose the same status, because they match trailing slashes differently.",
        request=r"(\w+ )?(LIST|SCAN) .*",
        aspect="status|error|type errors",
        ours="404|405|.*unsupported (path|operation).*",
        theirs="404|405|.*unsupported (path|operation).*",
    ),
    # System backend.
    Intended(
        "Caveau returns a 4xx status for invalid input or a missing token. OpenBao returns 500 or closes the "
        "connection.",
        request=".* sys/.*",
        aspect="status|error",
        ours="4..|permission denied",
        theirs="500|client token empty",
    ),
    Intended(
        "If a `sys/wrapping` path does not support the HTTP method, Caveau reports an unsupported operation. "
        "OpenBao checks the wrapping token first, and returns 400.",
        request=r"(weak )?(DELETE|LIST|SCAN|HEAD|GET) sys/wrapping/\w+(/|\?help=1)?",
        aspect="status|error",
        theirs=r"400|.*wrapping token is not valid or does not exist.*",
    ),
    Intended(
        "Caveau returns 403 if the caller lacks permission for `sys/step-down`. OpenBao skips the permission check "
        "if no other node could become active.",
        request=r"(\w+ )?(POST|HEAD) sys/step-down",
        aspect="status|body",
        ours="403|.*permission denied.*",
    ),
    Intended(
        "After a control group approves a request, Caveau executes it only once. OpenBao lets the client unwrap the "
        "control group's wrapping token repeatedly, and executes the request each time.",
        request="w POST sys/wrapping/unwrap",
        aspect="status|error",
        ours=r"400|\['wrapping token is not valid or does not exist'\]",
        theirs="200|no errors",
    ),
    Intended(
        "Like Vault, Caveau accepts a control group factor that identifies its groups only by ID. Caveau also "
        "accepts a factor without `controlled_capabilities`, and applies that factor to all capabilities. OpenBao "
        "rejects both.",
        request=r"POST sys/policies/acl/p-\$n .*control_group.*",
        aspect="status|body",
        ours="204|",
        theirs="400|.*missing (approving groups|controlled capabilities).*",
    ),
    Intended(
        "Caveau rejects an MFA method that lacks required settings. OpenBao reports success but does not create "
        "the MFA method.",
        request=r"(\w+ )?(POST|PUT) identity/mfa/method/\w+/0{8}-.*",
        aspect="status|body",
        ours="400|.*(is empty|must be set).*",
        theirs="204|",
    ),
    Intended(
        "Caveau generates and destroys TOTP secrets only for `POST` and `PUT` requests. In other requests, Caveau "
        "treats the last path segment, such as `generate`, as the ID of an MFA method. OpenBao does not.",
        request=r"(\w+ )?(GET|DELETE|HEAD|PATCH|LIST|SCAN) identity/mfa/method/totp/(admin-\w+|generate)",
        aspect="status|body|type errors",
        ours="204|404|405|empty list|",
    ),
    Intended(
        "Like Vault, Caveau serves the legacy lease paths `sys/renew` and `sys/revoke*`. OpenBao returns 404.",
        request=r"(GET|POST) sys/re(new|voke).*",
        aspect="status|error|body",
        theirs="404|.*unsupported path.*",
    ),
    Intended(
        "Caveau rejects a write to `sys/raw` without a storage key. OpenBao accepts the empty storage key, and "
        "crashes.",
        request="(POST|PUT) sys/raw/?( .*)?",
        aspect="status|body|error",
    ),
    Intended(
        "Caveau locks and unlocks a namespace only for `POST` and `PUT` requests. For other HTTP methods, Caveau "
        "and OpenBao return different responses.",
        request="(GET|DELETE|HEAD) sys/namespaces/api-lock/.*",
        aspect="status|error|type errors",
        ours="4..|namespace name cannot contain /|list",
    ),
    Intended(
        "If a request tries to unlock the root namespace or a namespace that does not exist, Caveau reports that "
        "problem first. OpenBao first reports a problem with the unlock key.",
        request="nosudo (POST|PUT) sys/namespaces/api-lock/unlock.*",
        aspect="error",
    ),
    Intended(
        "Caveau rejects an invalid HTTP status code in the `activecode` parameter. OpenBao closes the connection.",
        request=r"GET sys/health\?activecode=0",
        aspect=".*",
    ),
    Intended(
        'Both servers reject these requests with "unsupported path" or "unsupported operation". The servers do not '
        'always choose the same message, and OpenBao can add the prefix "1 error occurred".',
        request="(GET|DELETE) (sys/(replication/status|internal/ui/mounts/)|identity/oidc/provider/.*)",
        aspect="error",
        ours="unsupported operation|.*unsupported path.*",
        theirs=".*unsupported (path|operation).*",
    ),
    Intended(
        "Caveau returns `[]` for an empty list of policies. OpenBao omits the field or returns `null`.",
        request=".*(LIST|GET) sys/policy/.*",
        aspect=r"(keys|type) (data\.)?(keys|policies)",
        ours="empty list",
    ),
    Intended(
        "Caveau and OpenBao have different OpenAPI descriptions for `sys/health`.",
        request=r"GET sys/health\?help=1",
        aspect=r"(keys|value) openapi\.(paths|components)\..*",
    ),
    Intended(
        "Caveau serves `sys/generate-root` as an alias of `sys/generate-root/attempt`, because clients that are "
        "generated from an OpenAPI document can call this path. OpenBao documents the path but does not serve it.",
        request=r"(\w+ )?\w+ sys/generate-root(\?.*|/)?( .*)?",
        aspect=".*",
    ),
    Intended(
        "Caveau accepts key shares only in `POST` and `PUT` requests. OpenBao does not check the HTTP method.",
        request=r"(\w+ )?(GET|LIST|SCAN|DELETE|HEAD|PATCH) sys/(rekey|generate-root)/update.*",
        aspect="status|error|type errors",
        ours=r"405|.*unsupported (path|operation).*|empty list",
    ),
    Intended(
        "Caveau uses Vault's error messages for root token generation and rekeying. OpenBao reworded these "
        "messages, because it also supports these operations for individual namespaces.",
        aspect="error",
        ours="root generation already in progress|no rekey configuration found"
        "|rekey already in progress|incorrect nonce supplied; .*|'key' must be specified.*"
        "|invalid key: key is shorter.*",
        theirs=".*(for this namespace|rotation|nonce is required|key is shorter).*",
    ),
    Intended(
        "Caveau and OpenBao use different HCL parsers, so their errors for an invalid ACL policy differ.",
        aspect="error",
        ours="failed to parse policy: .*",
        theirs="failed to parse policy: .*",
    ),
    Intended(
        "Like Vault, Caveau by default allows slashes in the identity values that it substitutes into a templated "
        "policy. In OpenBao, `allow_slashes_in_identity_templates` defaults to false.",
        request=r".*sys/policies/.*",
        aspect=r"value data\.(.*\.)?allow_slashes_in_identity_templates",
        ours="True",
    ),
    Intended(
        "Caveau rejects a policy whose JSON text is truncated. OpenBao stores the policy.",
        request=r'POST sys/policies/acl/p-\$n \{"policy": "\{\\"path\\": "\}|GET sys/policies/acl/p-\$n',
        aspect=r"status|body|value data\.version",
    ),
    Intended(
        "Caveau and OpenBao use different HCL parsers, so their errors for an invalid password policy differ.",
        aspect="error",
        ours=r"1 error occurred:\n\t\* (invalid password policy|passwords must be).*",
        theirs=r"1 error occurred:\n\t\* (invalid password policy).*",
    ),
    Intended(
        "If a policy requires check-and-set, Caveau also requires the `cas` parameter in a patch. OpenBao does not.",
        request=r"PATCH sys/policies/acl/y-\$n .*",
        aspect="status|error",
        ours=r"400|\['check-and-set parameter required.*",
    ),
    Intended(
        "If no policy name starts with the requested prefix, Caveau returns 404. OpenBao lists the `root` policy "
        "under every prefix.",
        request=r"(\w+ )?(LIST|GET) sys/policies/detailed/acl/.*",
        aspect="status|error",
        ours=r"404|\[\]",
    ),
    Intended(
        "If `paths` contains an empty string, Caveau's error is \"paths must be supplied\". OpenBao's error is "
        '"missing path".',
        request=r'.*sys/capabilities-self \{"paths": \[""\]\}',
        aspect="error",
    ),
    Intended(
        "Caveau does not accept a name that ends in a slash on these paths. OpenBao responds differently to such a "
        "name.",
        request=r"(GET|DELETE) sys/(policies/password|plugins/catalog|remount/status|loggers)/(.*/)?",
        aspect="status|error|body|type errors",
    ),
    Intended(
        "Caveau omits the `declarative` field, which belongs to OpenBao's own mechanism for installing plugins.",
        request=".*sys/plugins/catalog/.*",
        aspect=r"keys data\.declarative",
        ours="absent",
    ),
    Intended(
        "If the `format` parameter is neither `hex` nor `base64`, Caveau's error puts the value in quotes, as "
        "Vault's does. OpenBao's error does not always use quotes.",
        aspect="error",
        ours="unsupported encoding format .*",
        theirs="unsupported encoding format .*",
    ),
    Intended(
        "Caveau accepts only the entropy sources that Vault documents: `platform`, `seal` and `all`. OpenBao "
        "ignores a `source` in the request body, and returns a warning.",
        request=r'POST sys/tools/random \{"source": "none"\}',
        aspect="status|error",
    ),
    Intended(
        "If a request mounts an unknown version of the KV engine, Caveau's error names that version. OpenBao's "
        "error does not.",
        aspect="error",
        ours="unsupported KV version .*",
        theirs="nil backend of type .*",
    ),
    Intended(
        "Caveau rejects a negative `max_lease_ttl` for a mount. OpenBao accepts the value.",
        request=r'POST sys/mounts/\$kv1/tune \{"max_lease_ttl": "-1h"\}',
        aspect="status|body",
    ),
    Intended(
        "Caveau and OpenBao have different help texts and remount warnings, which contain each server's product name.",
        aspect=r"value (help|openapi\.info\..*|warnings\[\])",
        request=r".*\?help=.*|POST sys/remount .*",
    ),
    Intended(
        "Caveau accepts an unwrap request that sends the same wrapping token in both the token header and the "
        "`token` parameter. OpenBao counts two uses of the token, and returns 500.",
        request=r"w2 POST sys/wrapping/unwrap \{.*",
        aspect="status|error",
        theirs=r"500|.*error decrementing wrapping token's use-count.*",
    ),
    Intended(
        "Caveau limits the TTL of a wrapping token to the max TTL of `auth/token`. OpenBao does not.",
        request=r".* \| X-Vault-Wrap-TTL: 9{7,}",
        aspect=r"value wrap_info\.ttl",
        ours="2764800",
    ),
    Intended(
        "OpenBao stores the built-in `response-wrapping` policy like other policies, and its policy text lets a "
        "wrapping token revoke itself. Caveau returns a fixed policy text without that rule.",
        request="GET sys/policies/acl/response-wrapping",
        aspect=r"value data\.(policy|version)|keys data\.modified",
    ),
    Intended(
        "Caveau uses the same error messages for `sys/rotate/root` and `sys/rotate/recovery` as for the equivalent "
        "rekey paths. OpenBao words these errors differently.",
        request=r"(\w+ )?(POST|PUT) sys/(rotate/(root|recovery)|rekey-recovery-key)/.*"
        r"|(\w+ )?(GET|DELETE) sys/rotate/recovery/verify.*",
        aspect="error",
        ours=r".*(rekey|this generation operation).*",
    ),
    Intended(
        "Caveau rejects `backup=true` without PGP keys, because only PGP-encrypted key shares can be backed up. "
        "OpenBao accepts the request on `sys/rotate/root/init`.",
        request=r'POST sys/rotate/root/init .*"backup": true\}',
        aspect="status|error",
        ours=r"400|\['cannot request a backup .*",
    ),
    Intended(
        "In Caveau, `progress` is the number of key shares submitted so far, as in `sys/rekey/verify`. OpenBao "
        "returns a different number.",
        request="GET sys/rotate/root/verify",
        aspect=r"value data\.progress",
    ),
    Intended(
        "If an unseal key has the wrong length, Caveau's error states the required length. OpenBao passes on an "
        '"invalid key size" error from its AES library.',
        request="POST sys/unseal .*",
        aspect="error",
        theirs=".*invalid key size.*",
    ),
    Intended(
        "Like Vault, Caveau's OIDC provider advertises PKCE support in its discovery document (RFC 8414). Caveau "
        "also lists every grant type that it accepts. OpenBao's document omits PKCE, and has a different list of "
        "grant types.",
        r"(keys code_challenge_methods_supported|value grant_types_supported\[\])",
        r".*GET identity/oidc/provider/.*",
    ),
    Intended(
        "Caveau's OIDC provider supports refresh tokens, RP-initiated logout and built-in scopes. Its clients have "
        "settings for these features, and its discovery document lists the logout endpoint. OpenBao has none of them.",
        r"keys (end_session_endpoint|data\.(.*\.)?(standard_scopes|refresh_token_\w+|post_logout_redirect_uris))",
        r".*(GET|LIST) identity/oidc/(provider|client).*",
    ),
    Intended(
        "Caveau's OIDC provider names its issuer in authorization responses (RFC 9207), and its discovery document "
        "lists its claims, response modes, prompts and languages, and varies by origin. OpenBao does none of this.",
        r"keys (iss|(authorization_response_iss_parameter|claims_parameter|response_modes|prompt_values|ui_locales)"
        r"_supported)|\w+ claims_supported.*|header Vary",
        r".*(GET|POST) identity/oidc/provider/.*",
    ),
    Intended(
        "In an OIDC authorization request, Caveau treats `max_age=0` as a request for a new login, as OpenID Connect "
        "Core specifies. OpenBao rejects the value as invalid.",
        r"value error(_description)?",
        r'.*POST identity/oidc/provider/.*/authorize .*"max_age": 0.*',
    ),
    Intended(
        "Caveau and OpenBao use different parsers, so their errors for an invalid template in an OIDC role or "
        "scope differ.",
        "error",
        r"POST identity/oidc/(role|scope)/.*",
        "error parsing template.*",
        "error parsing template.*",
    ),
    Intended(
        "Caveau's `userinfo` endpoint returns an OAuth error for any token that is not an OIDC access token. "
        "OpenBao's response depends on the token's policies.",
        r"(status|header WWW-Authenticate|value error(_description)?)",
        r"weak .*identity/oidc/provider/[^/]+/userinfo.*",
    ),
    Intended(
        "Caveau and OpenBao use different JWT libraries, so their errors for a malformed identity token differ.",
        r"value error",
        r".*identity/oidc/introspect.*",
        "error parsing token.*",
        "error parsing token.*",
    ),
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500.",
        request="POST identity/.*",
        aspect="status",
        ours="400",
        theirs="500",
    ),
    Intended(
        "If an entity's metadata is invalid, Caveau's error does not quote the rejected value. OpenBao's error does.",
        request="POST identity/entity.*",
        aspect="error",
        ours=".*failed to load metadata pair.*",
    ),
    Intended(
        "Caveau returns the same JSON type for an empty metadata map or ID list, whether the field was never set "
        "or was cleared. In OpenBao, the type differs between these two cases.",
        request=".* identity/.*",
        aspect=r"type data\..*(metadata|member_entity_ids|merged_from_canonical_ids)",
    ),
    Intended(
        "Like Vault, Caveau generates entity and group names without a suffix. OpenBao appends the namespace, such "
        "as `.root`.",
        request=".* identity/.*",
        aspect=r"value data\.(.*\.)?name",
        ours=r"(entity|group)_<hex>",
        theirs=r"(entity|group)_<hex>\.root",
    ),
    Intended(
        "Caveau increases a group's `modify_index` only when the group itself is updated. OpenBao also increases "
        "it when a login or an entity merge adds a member.",
        request="GET identity/group/.*",
        aspect=r"value data\.modify_index",
    ),
    Intended(
        "If `lease_id` is not a string, Caveau converts or rejects the value as it does for any other parameter. "
        'OpenBao returns "invalid lease ID".',
        request="POST sys/leases/lookup .*",
        aspect="error",
        theirs="invalid lease ID",
    ),
    Intended(
        "If there are no warnings, Caveau returns `null` in the `warnings` field. On `sys/loggers`, OpenBao "
        "returns `[]`.",
        request=".*GET sys/loggers.*",
        aspect="type warnings",
        ours="null",
        theirs="empty list",
    ),
    Intended(
        "If a client logs in from an IP address that is not allowed, Caveau returns the same error for correct and "
        "incorrect credentials. OpenBao's error reveals that the password or secret ID was correct.",
        request=r"anon POST auth/(ar|up)-\$n/login.*",
        aspect="status|error",
        ours="400|invalid (role or secret ID|username or password)",
        theirs="403|permission denied|.*CIDR restrictions on the secret ID",
    ),
    Intended(
        "Both servers reject server-wide operations in a child namespace. Caveau's error is the same whether the "
        "namespace is in the path or in the header. OpenBao uses a different error if the namespace is in the "
        "path.",
        aspect="error",
        request=r"(anon )?(GET|POST) \$n/sys/.*",
        ours="operation unavailable in namespaces",
        theirs="operation only available in root namespace",
    ),
    Intended(
        "These responses repeat the fields of `data` at the top level of the JSON body. If the namespace is in the "
        "path instead of the header, OpenBao omits the repeated fields. Caveau always includes them.",
        aspect="keys .*",
        request=r"(GET|POST) \$n/(sub/)?sys/(mounts|auth|capabilities).*",
        theirs="absent",
    ),
    Intended(
        "If a namespace patch contains a number instead of a string, OpenBao's error names the Go type "
        "`json.Number`. Caveau's error does not.",
        aspect="error",
        request="PATCH sys/namespaces/.*",
        theirs=".*json.Number",
    ),
    Intended(
        'Like Vault, Caveau returns a plain "permission denied" if a token from a child namespace is used in the '
        "root namespace. OpenBao formats the error differently.",
        aspect="error",
        request="t GET kv/a",
        ours="permission denied",
    ),
    Intended(
        "If the path of a new mount conflicts with a namespace, Caveau's error names the namespace. OpenBao's "
        "error names a mount inside the namespace.",
        aspect="error",
        request=r"POST sys/mounts/\$n.*",
        ours=".*by the namespace.*",
    ),
    Intended(
        "If you delete an MFA method that a login enforcement still uses, Caveau returns a 4xx status. OpenBao "
        "returns 500.",
        request="DELETE identity/mfa/method/.*",
        aspect="status|error",
        theirs="500|.*still used by an enforcement configuration.*",
    ),
    Intended(
        "If the settings of an Okta or PingID MFA method are invalid, Caveau's error does not quote them, because "
        "they may be secret. OpenBao's error differs.",
        aspect="error",
        request="POST identity/mfa/method/(okta|pingid) .*",
    ),
    # Transit.
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500 or closes the connection.",
        request=r".*\$transit/.*",
        aspect="status",
        ours="4..",
        theirs="500|0",
    ),
    Intended(
        'If an external key is unavailable, Caveau reports "failed to get external key". OpenBao\'s transit engine '
        'reports "failed to fetch external key".',
        request=r"POST \$transit/.*",
        aspect="error",
        ours="failed to get external key: .*",
        theirs=".*failed to fetch external key: .*",
    ),
    Intended(
        "Caveau rejects an invalid `batch_input` with the same errors in every transit operation. OpenBao words "
        "the errors differently, and accepts some invalid batches.",
        request=r"(POST|PUT) \$transit/.*batch_input.*",
        aspect="error|status",
        ours="(failed to parse batch input|Field validation failed).*|.*failed to parse batch input.*|400",
        theirs=".*failed to parse batch input.*|no errors|200",
    ),
    Intended(
        "If one item in a batch has a value of the wrong type, Caveau fails only that item. OpenBao fails the "
        "whole request.",
        request=r"POST \$transit/(encrypt|decrypt|rewrap)/b .*key_version.*",
        aspect="status|error|body",
        theirs=".*got unconvertible type.*|500",
    ),
    Intended(
        "If `associated_data` is invalid base64 or the key type does not support it, Caveau returns the same error "
        "on every transit path. OpenBao words these errors differently.",
        request=r"POST \$transit/.*associated_data.*",
        aspect="error",
        ours="illegal base64 data at input byte .*|'associated_data' provided for non-AEAD.*",
    ),
    Intended(
        "If decryption with a ChaCha20-Poly1305 key fails, Caveau returns the same error as for an AES key. "
        "OpenBao's error names the cipher.",
        request=r"POST \$transit/decrypt/x?chacha20poly1305 .*",
        aspect="error",
        ours="cipher: message authentication failed",
    ),
    Intended(
        "Both servers change `min_decryption_version=0` to 1, and return a warning. Only OpenBao's warning "
        "mentions the old Vault release that introduced this rule.",
        request=r"POST \$transit/keys/k/config .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "Caveau and OpenBao use different cryptography libraries, so their errors differ if an imported key is "
        "invalid or has the wrong type.",
        request=r"POST \$transit/keys/\w+/import(_version)? .*",
        aspect="error",
        ours="(error parsing (asymmetric|public) key|invalid key type: expected|invalid key size).*",
    ),
    Intended(
        "If an imported key cannot be unwrapped, Caveau's error explains the likely cause. OpenBao's error does not.",
        request=r"POST \$transit/keys/\w+/import(_version)? .*",
        aspect="error",
        ours="the key cannot be unwrapped: .*",
    ),
    Intended(
        "Caveau's list of transit keys omits the internal wrapping key for imports. OpenBao's list includes the "
        "storage prefix of the wrapping key as an entry.",
        request=r"LIST \$transit/keys\?after=a",
        aspect="status|.* data.*|error",
    ),
    Intended(
        "Caveau requires an `auto_rotate_period` of at least one hour for imported keys, just as for generated "
        "keys. OpenBao accepts a shorter period on import.",
        request=r"POST \$transit/keys/minute/import .*",
        aspect="status|body",
        ours=".*at least an hour.*|400",
    ),
    Intended(
        "If a key version has no private key, Caveau returns the same error for every transit operation. OpenBao "
        "words the error differently.",
        request=r"POST \$transit/.*",
        aspect="error",
        ours="this version of the key has no private key",
    ),
    Intended(
        "OpenBao's error contains the misspelling \"requring\". Caveau's error does not.",
        request=r"GET \$transit/byok-export/k/k",
        aspect="error",
        theirs=r".*\(requring message signing\).*",
    ),
    Intended(
        "If a transit key backup is invalid, Caveau words the error differently from OpenBao, and never quotes the "
        "backup.",
        request=r"POST \$transit/restore.*",
        aspect="error",
        ours="the backup cannot be read|a key's name has .*",
    ),
    Intended(
        'OpenBao starts these transit errors with the line "1 error occurred". Caveau returns only the error itself.',
        aspect="error",
        request=r"(POST|PUT) \$transit/(sign|verify|hmac|derive-key|keys/[^/]+/set-certificate).*",
        theirs="1 error occurred:.*",
    ),
    Intended(
        "If the hash algorithm for an HMAC is unknown, Caveau's error names the requested algorithm. OpenBao's "
        "error contains `'\\x00'` instead.",
        aspect="error",
        request=r"POST \$transit/hmac/.*",
        ours='invalid hash algorithm "zq"',
        theirs=r"unsupported algorithm '\\x00'",
    ),
    Intended(
        "If an HMAC has an invalid key version or prefix, Caveau returns the same error as for a signature. "
        "OpenBao has separate errors for HMACs.",
        aspect=r"error|value data\.batch_results\[\]\.error",
        request=r"POST \$transit/(hmac|verify)/.*",
        theirs="key version does not exist.*|cannot (verify|generate) HMAC: .*|invalid HMAC to verify: no prefix",
    ),
    Intended(
        "If an HMAC in a batch is invalid, Caveau returns `valid=false` for that item. OpenBao omits the `valid` "
        "field.",
        aspect=r"keys data\.batch_results\[\]\.valid",
        request=r"POST \$transit/verify/.*",
        ours="bool",
        theirs="absent",
    ),
    Intended(
        "Caveau returns a warning for `prehashed=true` with an Ed25519 key, because the digest is signed as "
        "ordinary data. Caveau also warns about an invalid `kubernetes_ca_cert`. OpenBao returns neither warning.",
        request=r'POST (\$transit/sign/ed .*"prehashed": true|auth/k8s-\$n/config .*"kubernetes_ca_cert": "x").*',
        aspect=r"status|body|type warnings",
    ),
    Intended(
        "Caveau returns `deprecation_status` for a mount of the type `generic`, as for other built-in engines. "
        "OpenBao omits the field.",
        request=r"GET sys/mounts/g-\$n",
        aspect=r"keys (data\.)?deprecation_status",
    ),
    Intended(
        "Caveau returns 400 if an item in `batch_input` is `null` instead of an object. OpenBao accepts the batch.",
        aspect="status|error",
        request=r'POST \$transit/(sign|verify|hmac)/\w+ \{"batch_input": \[null\]\}',
        ours="400|.*expected a map.*",
    ),
    Intended(
        "Like Vault, Caveau uses the same key derivation function for imported keys as for generated keys. OpenBao "
        "reports a different function for imported keys.",
        aspect=r"keys data\.kdf_mode|value data\.kdf",
        request=r"GET \$transit/keys/d",
    ),
    Intended(
        "Like Vault, Caveau also returns the certificate chain in a field named `certificate-chain`. OpenBao lacks "
        "this field.",
        aspect=r"keys data\.certificate-chain",
        request=r"(POST|PUT) \$transit/keys/\w+/set-certificate .*",
    ),
    Intended(
        "If a certificate does not match the transit key, Caveau returns the same error for every key type. "
        "OpenBao's error is longer if the certificate has a different type of key.",
        aspect="error",
        request=r"POST \$transit/keys/\w+/set-certificate .*",
        theirs=".*could not validate key match.*",
    ),
    # PKI.
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500.",
        request=r".*\$pki/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "Caveau words its errors about invalid PKI settings, keys, CSRs and CRLs differently from OpenBao, to "
        "explain what to change.",
        request=r".*\$pki/.*",
        aspect="error",
        theirs=".*(unknown key type|csr contains no data|external_key_ref|allowed_other_sans|role requires keys of type"
        "|private key does not match|given expiry|ocsp_expiry|decoding crl|failed (parsing|to)|serial number or"
        " certificate to revoke|beyond the expiration of the CA).*",
    ),
    Intended(
        "Caveau and OpenBao word their errors about CEL programs differently.",
        request=r".*POST (\$pki|auth/jwt-\$n)/cel/.*",
        aspect="error",
        ours=".*CEL program.*",
    ),
    Intended(
        "Caveau returns `ca_chain` with a certificate from a CEL role, as with any other certificate. OpenBao "
        "omits the field.",
        request=r"POST \$pki/cel/issue/.*",
        aspect=r"keys data\.ca_chain",
        theirs="absent",
    ),
    Intended(
        'Both servers reject these requests with "unsupported path" or "unsupported operation". The servers do not '
        'always choose the same message, and OpenBao can add the prefix "1 error occurred".',
        request=r".*\$pki/.*",
        aspect="error",
        ours=".*unsupported (path|operation).*",
        theirs=".*unsupported (path|operation).*",
    ),
    Intended(
        "The list of PKI issuers requires no token, so Caveau checks no permissions and returns 405 for every "
        "`HEAD` request. OpenBao's status depends on the caller.",
        request=r"weak HEAD \$pki/issuers",
        aspect="status",
        ours="405",
    ),
    Intended(
        "Caveau responds to a malformed certificate serial number in the same way as to an unknown serial number. "
        "OpenBao distinguishes the two cases.",
        request=r"(\w+ )?\w+ \$pki/cert/zq-\$n.*",
        aspect="status|error|body|type errors|header Content-Type",
    ),
    Intended(
        "Caveau returns `[]` for an empty list. OpenBao returns `null`.",
        request=r"PATCH \$pki/issuer/.*",
        aspect=r"type data\.\w+_distribution_points",
        ours="empty list",
    ),
    Intended(
        "Caveau returns `[]` for an empty list. OpenBao returns `null`.",
        request=r"GET \$kubernetes/role/s",
        aspect=r"type data\.bound_service_account_namespaces",
        ours="empty list",
    ),
    Intended(
        "Caveau returns `[]` for an empty list and `{}` for an empty map. OpenBao returns `null`.",
        request=r"GET auth/(jwt-\$n/role/r|cert-\$n/certs/web)",
        aspect=r"type data\.\w+",
        ours="empty list|object",
        theirs="null",
    ),
    Intended(
        "Like Vault, Caveau lets roles and users set `alias_metadata` for the entity aliases that logins create. "
        "OpenBao lacks this field.",
        request=r".*(auth/|\$(approle|userpass|jwt|kubernetes|cert|ldap|radius)).*",
        aspect=r"keys data\.alias_metadata",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau returns these settings of the database engine and of auth methods, with default values "
        "if they are not set. OpenBao omits them.",
        request=r"(\w+ )?GET (\$database/(config|static-roles)|auth/(cert|jwt)-\$n|\$(cert|jwt|ldap)).*",
        aspect=r"keys data\.((disable_automated_)?rotation(_period|_schedule|_window)?|skip_\w*import_rotation"
        r"|verify_connection|role_cache_size|enable_metadata_on_failures|ocsp_max_retries|ocsp_this_update_max_age|jwks_pairs)",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau lets a certificate role restrict the organization in client certificates with "
        "`allowed_organizations`. OpenBao lacks this setting.",
        request=r"GET auth/cert-\$n/certs/.*",
        aspect=r"keys data\.allowed_organizations",
        theirs="absent",
    ),
    Intended(
        "If `ocsp_cache_size` is not set, Caveau returns the default of 100. OpenBao returns 0.",
        request=r".*\$?cert.*/config.*",
        aspect=r"value data\.ocsp_cache_size",
        ours="100",
    ),
    Intended(
        "If a CRL is invalid or cannot be fetched, Caveau returns 400 with its own error message. OpenBao returns "
        "500, or passes on the error from a Go library.",
        request=r"POST auth/cert-\$n/crls/one .*",
        aspect="status|error",
        ours="400|failed to parse CRL: .*|the CRL cannot be fetched: .*",
    ),
    Intended(
        "Caveau's error starts with \"Vault login failed\", as Vault's does. OpenBao's error starts with \"OpenBao "
        'login failed".',
        request=r".* \$jwt/oidc/(callback|poll).*",
        aspect="error",
        ours="Vault login failed.*",
        theirs="OpenBao login failed.*",
    ),
    Intended(
        "A JWT auth configuration must have exactly one source of signing keys. Caveau's error lists the sources "
        "that Caveau supports, which differ from OpenBao's.",
        request=r".*(POST|PUT) (auth/jwt-\$n|\$jwt)/config.*",
        aspect="error",
        ours="exactly one of .*",
    ),
    Intended(
        "If the JWT signing keys cannot be fetched from the configured URL, Caveau's error explains the cause. "
        "OpenBao passes on the error from a Go library.",
        request=r"POST auth/jwt-\$n/config .*",
        aspect="error",
        ours="error checking .* URL: .*",
    ),
    Intended(
        "If a JWT lacks the role's `groups_claim`, Caveau logs the user in without groups. Caveau can also map a "
        "claim whose value is a list to metadata. OpenBao rejects both logins.",
        request=r'anon POST auth/jwt-\$n/login \{"role": "(ungrouped|lists)".*',
        aspect="status|error|body",
    ),
    Intended(
        "Caveau and OpenBao use different JWT libraries, so their errors for a malformed JWT differ.",
        request=r"anon POST auth/jwt-\$n/login .*",
        aspect="error",
        ours="error validating token: .*",
    ),
    Intended(
        "Like Vault, Caveau returns a warning if a Kubernetes auth role accepts service account tokens for any "
        "audience. OpenBao returns no warning.",
        request=r"(\w+ )?(POST|PUT) \$kubernetes/role/.*",
        aspect="status|body",
        ours="200|.*tokens that service accounts have requested for other services.*",
        theirs="204|",
    ),
    Intended(
        "Like Vault, Caveau can copy service account annotations to entity alias metadata. OpenBao lacks this setting.",
        request=r".*(auth/k8s-\$n|\$kubernetes)/config.*",
        aspect=r"keys data\.use_annotations_as_alias_metadata",
    ),
    Intended(
        "Like Vault, Caveau accepts `disable_local_ca_jwt=true` without `kubernetes_ca_cert`, so the Kubernetes "
        "API server can have a certificate from a public CA. OpenBao rejects this configuration.",
        request=r"POST auth/k8s-\$n/config .*disable_local_ca_jwt.*",
        aspect="status|body",
        ours="204.*|None|",
    ),
    Intended(
        "If the server does not run in a pod and `kubernetes_ca_cert` is not set, Caveau's error names that "
        "setting. OpenBao's error names only the missing CA file.",
        request=r"POST auth/k8s-\$n/config .*",
        aspect="error",
        ours="kubernetes_ca_cert must be given outside a pod: .*",
    ),
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500.",
        request=r".* \$kubesecrets/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "Caveau lets you update the Kubernetes secrets engine's configuration without repeating `kubernetes_host`. "
        "OpenBao rejects such an update.",
        request=r'POST \$kubesecrets/config \{"disable_local_ca_jwt": true\}',
        aspect="status|body",
        ours="204|",
    ),
    Intended(
        "If a role has an invalid name template, label selector or RBAC rules, Caveau's error explains the "
        "problem. OpenBao words the error differently.",
        request=r"POST \$kubesecrets/roles/r .*",
        aspect="error",
        ours="(unable to initialize username template|failed to parse '.*' as .* object): .*",
    ),
    Intended(
        "If the Kubernetes API server rejects a request, Caveau's error includes the HTTP status code from "
        "Kubernetes. OpenBao words the error differently.",
        request=r"POST \$kubesecrets/creds/.*",
        aspect="error",
        ours=".*the API server returned 4.*",
    ),
    Intended(
        "If a request omits the required `kubernetes_namespace` parameter, Caveau's error reports only the missing "
        "parameter. OpenBao's error contains additional text.",
        request=r"POST \$kubesecrets/creds/web \{\}",
        aspect="error",
        ours="'kubernetes_namespace' is required .*",
    ),
    Intended(
        "Kubernetes requires a TTL of at least 10 minutes for service account tokens. If a client requests less, "
        "Caveau creates a 10-minute token and gives the lease the shorter TTL. OpenBao returns 500.",
        request=r'POST \$kubesecrets/creds/web .*"ttl": "1m".*',
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "Caveau's warning about a capped TTL refers to \"Vault's max lease ttl\", as Vault's warning does. OpenBao's "
        "warning uses its own product name.",
        request=r"POST \$kubesecrets/creds/.*",
        aspect=r"value warnings\[\]",
        ours=".*Vault's max lease ttl.*",
    ),
    Intended(
        "Caveau returns 404 if the `check` path ends in a slash. OpenBao accepts the slash.",
        request=r"GET \$kubesecrets/check/",
        aspect="status|error",
        ours="404|.*unsupported path.*",
    ),
    Intended(
        "When you change a PKI role's key type, Caveau resets `key_bits` to 0, which selects the default for the "
        "new key type. OpenBao returns 256 in the tested case.",
        request=r".* \$pki/roles/a.*",
        aspect=r"value data\.key_bits",
        ours="0",
        theirs="256",
    ),
    Intended(
        "Like Vault, Caveau returns `authority_key_id`, the ID of the signing key, with a certificate. OpenBao "
        "omits the field.",
        request=r".*\$pki/.*",
        aspect=r"keys data\.authority_key_id",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau always returns `enable_aia_url_templating` for an issuer. OpenBao can omit the field.",
        request=r".*\$pki/issuer/.*",
        aspect=r"keys data\.enable_aia_url_templating",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau reports the time of the last automatic tidy. It also has settings that delay an "
        "overdue tidy at startup. OpenBao lacks these fields.",
        request=r".*\$pki/(config/auto-tidy|tidy-status).*",
        aspect=r"keys data\.(\w+_startup_backoff_duration|last_auto_tidy_finished)",
        theirs="absent",
    ),
    Intended(
        "If a PKI role does not set `signature_bits`, Caveau returns the default of 256, as Vault does. OpenBao "
        "returns 0.",
        request=r".*\$pki/roles/.*",
        aspect=r"value data\.signature_bits",
        ours="256",
    ),
    Intended(
        "Like Vault, Caveau shortens the lifetime of an intermediate CA certificate so that it expires no later "
        "than its issuer. OpenBao's warnings for this request therefore differ.",
        request=r"POST \$pki/root/sign-intermediate .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "Like Vault, Caveau has the role setting `serial_number_source`, which controls whether the subject's "
        "`serialNumber` attribute can come from the CSR. OpenBao lacks this setting.",
        request=r".*\$pki/roles/.*",
        aspect=r"keys data\.serial_number_source",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau can limit the size of CRLs with `max_crl_entries`, and returns three CRL settings of Vault "
        "Enterprise as false. OpenBao lacks these settings.",
        request=r".*\$pki/config/crl.*",
        aspect=r"keys data\.(max_crl_entries|cross_cluster_revocation|unified_crl\w*)",
        theirs="absent",
    ),
    Intended(
        "Both servers return a warning if an issuer signs CRLs with RSA-PSS. Only OpenBao's warning mentions a "
        "limitation of its OCSP library.",
        request=r"PATCH \$pki/issuer/.*",
        aspect=r"value warnings\[\]",
        ours="This issuer signs CRLs with RSA-PSS.*",
    ),
    Intended(
        "Caveau returns a warning for each request parameter that the PKI role ignores. OpenBao omits the warning "
        "for `ip_sans`.",
        request=r"POST \$pki/sign/any .*ip_sans.*",
        aspect=r"value warnings\[\]",
        ours="3 items",
    ),
    Intended(
        "Caveau also applies `private_key_format` to the private key inside a `pem_bundle`. OpenBao does not.",
        request=r"POST \$pki/issue/.*pem_bundle.*",
        aspect=r"value data\.certificate",
        ours="<PRIVATE KEY>.*",
    ),
    Intended(
        "Caveau returns a `request_id` for PKI tidy requests, as for all other requests. OpenBao leaves the field "
        "empty.",
        request=r".*(POST|PUT) \$pki/tidy.*",
        aspect="value request_id",
        theirs="",
    ),
    Intended(
        "Caveau returns the warning about unrecognized parameters first, followed by any other warnings. OpenBao's "
        "list of warnings has a different order or content.",
        request=r".*\$pki/.*no_such_parameter.*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "Caveau returns a warning if a rotated root issuer is not named `next`, because `root/replace` uses that "
        "name by default. OpenBao omits this warning.",
        request=r"POST \$pki/root/rotate/internal .*newer.*",
        aspect=r"value warnings\[\]",
        ours="2 items",
    ),
    Intended(
        "Caveau returns a warning if the URL in the `path` parameter of `config/cluster` does not point to this "
        "PKI mount. OpenBao returns no warning.",
        request=r"POST \$pki/config/cluster .*",
        aspect="type warnings",
        ours="list",
    ),
    Intended(
        "If ACME is disabled, Caveau's ACME endpoints return an error in the ACME format "
        "(`application/problem+json`). OpenBao responds differently.",
        request=r".*\$pki/.*acme/.*",
        aspect="status|error|body|type errors|header Content-Type",
        ours=r"200|404|405|application/problem\+json|no errors|.*ACME is turned off.*",
    ),
    Intended(
        "Caveau's `allowed_addresses` setting lets ACME validation connect to addresses that are blocked by "
        "default, such as loopback addresses. OpenBao lacks this setting.",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.allowed_addresses",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau has settings that permit or exclude IP ranges for the validation of ACME challenges. "
        "OpenBao lacks these settings.",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.challenge_\w+_ip_ranges",
        theirs="absent",
    ),
    Intended(
        "Like Vault, Caveau has a `max_ttl` setting that limits the lifetime of ACME certificates. OpenBao lacks "
        "this setting.",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.max_ttl",
        theirs="absent",
    ),
    Intended(
        "Caveau's ACME errors include a `status` field (RFC 7807), and OpenBao's do not. The `detail` texts also "
        "differ.",
        request=r".*\$pki/.*acme/.*",
        aspect="keys status|value detail",
    ),
    Intended(
        "Caveau supports ACME Renewal Information (RFC 9773). OpenBao does not.",
        request=r".*\$pki/.*acme/directory.*",
        aspect="keys renewalInfo",
    ),
    Intended(
        "Caveau rejects a `POST` request to the ACME directory with an error in the format that ACME clients "
        "expect. OpenBao uses its general error format.",
        request=r".*POST \$pki/acme/directory .*",
        aspect="status|error|header Content-Type",
    ),
    Intended(
        "Caveau sends a `Content-Type` header with every response, including the response to `new-nonce`. OpenBao "
        "omits the header there.",
        request=r".* \$pki/acme/new-nonce",
        aspect="header Content-Type",
    ),
    Intended(
        "Caveau words its errors about invalid ACME settings differently from OpenBao, to explain what to change.",
        request=r"POST \$pki/config/acme.*",
        aspect="error",
    ),
    Intended(
        "When you delete an External Account Binding (EAB) key, Caveau returns 204 without a body. OpenBao returns "
        "a body.",
        request=r"DELETE \$pki/eab/\$id",
        aspect="status|body",
        ours="204|",
    ),
    Intended(
        "These paths contain the ID of an External Account Binding (EAB) key. Like Vault, Caveau accepts an ID in any "
        "format. OpenBao requires a specific format, and otherwise reports an unsupported path or operation.",
        request=r".*\$pki/eab/.*",
        aspect="status|error|body",
        theirs="404|405|.*unsupported path.*",
    ),
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500.",
        request=r"(\w+ )?\w+ \$(database|rabbitmq)/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "Caveau words its errors about invalid database connections and roles differently from OpenBao, to explain "
        "what to change.",
        request=r"POST \$database/(config|roles|rotate-root|static-roles)/.*",
        aspect="error",
    ),
    Intended(
        "Caveau recognizes the parameters of a database plugin, such as `connection_url`. OpenBao lists them in a "
        "warning about unrecognized parameters.",
        request=r"POST \$database/config/b .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "Caveau has its own error messages for invalid RabbitMQ settings and failed RabbitMQ requests. OpenBao "
        "passes on the errors from Go libraries.",
        request=r"\w+ \$rabbitmq/(config/connection|roles/a|creds/(r|lost))( .*)?",
        aspect="error",
        theirs="(1 error occurred|failed to unmarshal).*",
    ),
    Intended(
        "Caveau returns a 4xx status for invalid input. OpenBao returns 500.",
        request=r"(\w+ )?\w+ \$ssh/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "Caveau words its errors about invalid SSH keys, roles and IP addresses differently from OpenBao, to "
        "explain what to change.",
        request=r"(\w+ )?POST \$ssh/(config|roles|sign|creds|lookup).*",
        aspect="error",
        theirs="(?!no errors).*",
    ),
    Intended(
        "If an SSH mount has no CA key, Caveau also returns Vault's error message, and like Vault returns 404 for "
        "`public_key`. OpenBao returns 400.",
        request=r"(\w+ )?GET \$ssh/(config/(ca|issuers)|public_key|issuer/default.*).*",
        aspect="status|error",
        ours="404|.*keys haven't been configured yet",
    ),
    Intended(
        "Caveau returns the `usage` of an issuer as it was written. OpenBao adds `read-only`.",
        request=r"GET \$pki/issuer/default",
        aspect=r"value data\.usage",
        theirs=".*,read-only",
    ),
    Intended(
        "Like Vault, Caveau returns the tidy settings for replication, which have no effect. OpenBao lacks them.",
        request=r".*\$pki/(config/auto-tidy|tidy-(status|cancel)).*",
        aspect=r"keys data\.(revocation_queue_safety_buffer|tidy_cross_cluster_revoked_certs|tidy_revocation_queue)",
        theirs="absent",
    ),
    Intended(
        "If an SSH mount already has a CA key, Caveau rejects a request to configure another one, as Vault does. "
        "Hosts already trust the existing CA key. OpenBao accepts the request.",
        request=r'POST \$ssh/config/ca \{"key_type": "ed25519"\}',
        aspect="status|error|body",
        ours="400|keys are already configured.*|.*",
    ),
    Intended(
        "An SSH certificate without principals is valid for every user, so Caveau signs one only if the role sets "
        "`allow_empty_principals`. OpenBao also signs one if `allowed_users` is `*`.",
        request=r'POST \$ssh/sign/r \{"public_key": "\$ssh_public"\}',
        aspect="status|error",
        ours="400|.*globally-valid.*",
    ),
    Intended(
        "Caveau lets a client override a role's default critical options, such as `force-command`, only if "
        "`allowed_critical_options` lists them. OpenBao allows the override in the tested role.",
        request=r"POST \$ssh/sign/r .*force-command.*",
        aspect="status|error",
        ours="400|.*not on allowed list.*",
    ),
    Intended(
        "Caveau also applies `exclude_cidr_list` to the SSH roles that are listed in `config/zeroaddress`. OpenBao "
        "ignores the setting for these roles.",
        request=r'POST \$ssh/creds/o \{"ip": "10.1.0.1"\}',
        aspect="status|error",
        ours="400|.*does not belong to role.*",
    ),
    Intended(
        "Caveau revokes the tokens of a deleted entity, so a lookup fails. OpenBao keeps them, and denies their use.",
        request=r'POST auth/token/lookup \{"token": "\$t"\}',
        aspect="status|error",
        ours=r"403|\['bad token'\]",
        theirs="200|no errors",
    ),
    Intended(
        "Caveau revokes the tokens of a deleted AppRole. OpenBao only rejects their renewal.",
        request="t POST auth/token/renew-self",
        aspect="error",
        theirs=".*does not exist during renewal.*",
    ),
    Intended(
        "In Caveau, writing a policy keeps the settings that the request omits. OpenBao resets them.",
        request=r"GET sys/policies/acl/e-\$n",
        aspect=r"keys data\.expiration|value data\.allow_wildcards_in_identity_templates",
        ours="string|True",
    ),
    Intended(
        "Caveau returns `[]` for an empty list. OpenBao returns `null`.",
        request=r"POST \$ssh/lookup .*",
        aspect=r"type data\.roles",
    ),
    Intended(
        "Caveau imports TOTP keys only from `otpauth://totp/` URLs. OpenBao also accepts `otpauth://hotp/` URLs, "
        "and then generates incorrect codes.",
        request=r'POST \$totp/keys/a \{"url": "otpauth://hotp/.*',
        aspect="status|body",
        ours="400|.*does not begin with otpauth://totp/.*",
    ),
    Intended(
        "If a TOTP key or its URL is invalid, Caveau's error explains the problem. OpenBao words the error "
        "differently.",
        request=r"POST \$totp/keys/a .*",
        aspect="error",
        theirs="invalid key value: .*|an error occurred while parsing .*",
    ),
)

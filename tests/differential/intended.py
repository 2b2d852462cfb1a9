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
        "Vault's answers include the type of the mount; OpenBao removed this field",
        aspect="keys mount_type",
        ours="string",
        theirs="absent",
    ),
    Intended(
        "as in Vault, whose agent logs in again because of it, the error says that the token has ended",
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
        "as in Vault, audit devices can be enabled through the API; OpenBao allows this only if its configuration does",
        aspect="error",
        request="(POST|PUT) sys/audit/.*",
        theirs="cannot enable audit device via API;.*",
    ),
    Intended(
        "as in Vault, paths can be exempt from rate limits in a second list",
        request=r"(nosudo )?GET sys/quotas/config",
        aspect=r"keys data\.absolute_rate_limit_exempt_paths",
    ),
    Intended(
        "as in Vault, the identity engine may send clients elsewhere with a Location header",
        request=r".*sys/(internal/ui/)?mounts.*",
        aspect=r"keys (data\.)?(secret\.)?(identity/\.)?config\.allowed_response_headers",
    ),
    Intended(
        "as in Vault, the web page learns the lifetimes that apply to a mount, not only those that were set",
        request=r".*sys/internal/ui/mounts.*",
        aspect=r"value data\..*config\.(default|max)_lease_ttl",
    ),
    Intended(
        "as in Vault, the answer names the namespace that a listener is limited to, which is always the root here",
        request=r".*sys/internal/ui/resultant-acl.*",
        aspect=r"keys data\.chroot_namespace",
    ),
    Intended(
        "as in Vault, audit entries have the user agent and the correlation id by default",
        request=r"GET sys/config/auditing/request-headers.*",
        aspect=r"keys (data\.)?headers\.(user-agent|(x-)?correlation-id)",
    ),
    Intended(
        "as in Vault, experimental features are listed, of which there are none",
        request=r"GET sys/experiments",
        aspect=r"status|error",
    ),
    Intended(
        "as in Vault, clients can be counted",
        request=r"GET sys/internal/counters/(activity|config)",
        aspect="status|error",
        theirs="404|.*unsupported path.*",
    ),
    Intended(
        "as in Vault, lists of mounts and policies for user interfaces have more fields, and the lifetimes that apply",
        request=r".*(sys/(mounts|internal/ui/(mounts|resultant-acl))|%6dounts).*",
        aspect=r"keys .*|value .*_lease_ttl",
        theirs="absent|0",
    ),
    Intended(
        "as in Vault, the answer to a change of an entity has a body",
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
        "as in Vault, an operation that does not exist is answered with 405",
        request="(anon )?(OPTIONS .*|(GET|DELETE) identity/mfa/method.*)",
        aspect="status|error",
        ours="405|unsupported operation",
    ),
    Intended(
        "as in Vault, whoever may not turn tokens into orphans gets 403",
        request="(nosudo|weak) (POST|PUT) auth/token/revoke-orphan.*",
        aspect="status|error",
    ),
    Intended(
        "as in Vault, a code of another length is not valid, and not an error",
        request=r"POST \$totp/code/a .*",
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "as in Vault, encrypting can also create RSA keys",
        request=r"(POST \$transit/encrypt|GET \$transit/keys)/u\d.*",
        aspect="status|error",
    ),
    Intended(
        "as in Vault, a secret that does not exist cannot be patched, whatever the patch has",
        request=r"(\w+ )?PATCH \$kv2/metadata/.*",
        aspect="status",
        ours="404",
    ),
    Intended(
        "as in Vault, a CA certificate that is none is refused",
        request=r"(POST|GET) auth/k8s-\$n/config.*",
        aspect=r"status|body|(type|value) data\..*",
    ),
    Intended(
        "as in Vault, a rate limit says how it groups requests",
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
    Intended("the build date has Vault's field name, not OpenBao's", aspect=r"(keys|value) (.*\.)?(build|commit)_date"),
    Intended(
        "Vault's health answer has more fields, about editions, performance standbys and replication",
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
        "a refusal also names the missing rule",
        aspect="error",
        ours=r"(.*permission denied)\s+Your (policies have|rule for) .*",
        theirs=r".*permission denied\s+",
    ),
    Intended(
        "a policy's rule for a path that the engine there does not have causes a warning",
        request="(POST|PUT|PATCH) sys/polic.*",
        aspect="status|body|type warnings",
        ours=r"200|list|.*has no effect, because .*",
        theirs="204||null",
    ),
    Intended(
        "the letter case of an authentication scheme does not matter (RFC 9110)",
        request=r".* \| Authorization: bearer root",
        aspect="status|error|keys .*|body|type errors",
    ),
    Intended(
        "the message contains the name of the MFA method, not its id",
        request=".*sys/mfa/validate .*",
        aspect="error",
        theirs=".*MFA secret for method ID .*",
    ),
    Intended("OpenBao's answer contains raw Go formatting", aspect="error", theirs=r".*%!w\(.*"),
    Intended(
        "the number of entries encrypted since the last rotation differs from server to server",
        aspect=r"value (data\.)?encryptions",
    ),
    Intended("the stores have different names", aspect="value storage_type"),
    Intended(
        "parameters that are not used cause a warning, even if the answer is otherwise empty",
        request=r"(\w+ )?(POST|PUT|PATCH) .*",
        aspect="status|body",
        ours=r'200|\{"auth":null,"data":null,.*"warnings":\["Endpoint (ignored|replaced) .*',
        theirs="204|",
    ),
    Intended(
        "there is no warning of a name in the body that repeats the one in the path",
        request=r'(\w+ )?(POST|PUT|PATCH) .*"\w*name".*',
        aspect="type warnings",
        ours="null",
        theirs="list",
    ),
    # Tokens, KV and the cubbyhole.
    Intended(
        "OpenBao repeats errors from Go libraries; Caveau's message says what to send instead",
        aspect="error",
        ours=r".*(error converting input for field|error parsing|validation failed: expected).*",
        theirs=r".*(strconv\.|unconvertible type|time: \w+ |cannot provide negative value '"
        r"|requested wrap ttl|key pair at ).*",
    ),
    Intended(
        "Caveau's message about the address blocks of a role does not mention UNIX sockets",
        aspect="error",
        ours=".* neither an IPv4 or IPv6 address .*",
        theirs=".* or a UNIX Socket",
    ),
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request=r".*cubbyhole.*|GET \$kv2/data/a/|PATCH \$kv2/.*",
        aspect="status",
        ours="2..|4..",
        theirs="500",
    ),
    Intended(
        "a secret's path never ends in a slash, so nothing is found there",
        request=r"GET \$kv2/data/a/",
        aspect="type errors",
        ours="empty list",
        theirs="list",
    ),
    Intended(
        "a number in custom metadata is stored as text, in a patch as in a write; OpenBao answers 500",
        request=r'PATCH \$kv2/metadata/a \{"custom_metadata": \{"x": 1\}\} .*',
        aspect="body",
        ours="",
        theirs=".*cannot unmarshal number.*",
    ),
    Intended(
        "the media type of a patch may have a charset (RFC 9110); OpenBao answers 500, and therefore has one "
        "version less",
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
        "OpenBao treats a negative number of versions as a number above four billion",
        request=r'POST \$kv2/(config|metadata/a) \{"max_versions": -.*',
        aspect="status|body",
    ),
    Intended(
        "the number that OpenBao stored for a negative number of versions",
        request=r"GET \$kv2/(config|metadata/a)",
        aspect=r"value data\.(max_versions|current_metadata_version)",
        theirs="42949672..|3",
    ),
    Intended(
        "as in Vault, the metadata of a secret say who has created and deleted its versions",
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
        "the hint says that it applies to the command line",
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
        "custom token ids are hashed like all others, so the warning about them does not apply",
        request=r'POST auth/token/create.*"id": .*',
        aspect=r"(type|value) warnings(\[\])?",
    ),
    Intended(
        "token_no_default_policy applies to every role; OpenBao ignores it if the role has no lists of policies",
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
        "the role's explicit maximum is stored in the token, and stays when the role's maximum is raised",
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
        "a role's explicit maximum also limits its batch tokens",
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
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request=r".* ((auth/(ar|up)-\$n|\$approle|\$userpass)/.*|auth/jwt-\$n/cel/.*|auth/token/renew-self)",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "if a role does not exist, everything that belongs to it is answered with 404",
        request=r"(\w+ )?(LIST|GET) (auth/ar-\$n/role/none|\$approle/role/zq-\$n)/secret-id.*",
        aspect="status",
        ours="404",
        theirs="400",
    ),
    Intended(
        "errors about addresses, passwords, ids and metadata have the same text on all paths",
        request=r"POST auth/(ar|up)-\$n/.*",
        aspect="error",
        ours=".*(neither an IPv4 or IPv6|the limit of bcrypt|role_id is empty|key=value pairs"
        "|cannot be greater than 'token_max_ttl').*",
    ),
    Intended(
        "bind-secret-id works like the role's other settings; OpenBao documents this path but does not serve it",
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
        "a value that was set under an old parameter name is also shown under it; OpenBao shows nothing",
        request=r"GET auth/ar-\$n/role/r/bound-cidr-list",
        aspect="type data.bound_cidr_list",
        ours="list",
    ),
    Intended(
        "logging in needs POST or PUT; GET is only for help",
        request=r".*(GET|DELETE|LIST|SCAN) (auth/ar-\$n|\$approle)/login.*",
        aspect="status|error",
        ours="unsupported operation|no errors|200",
    ),
    Intended(
        "a path cannot end in a slash, whether it is written or deleted",
        request=r"DELETE \$approle/role/zq-\$n/secret-id(-accessor)?/destroy/",
        aspect="status|error",
        ours="404|.*unsupported path.*",
    ),
    Intended(
        "if the role of a token has been deleted, the error is the same as for a deleted user",
        request="t POST auth/token/renew-self",
        aspect="error",
        ours=".* the role of this token has been deleted; it cannot be renewed.*",
    ),
    Intended(
        "a renewal shows how many uses the token has left, not how many it had at first",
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
        "every JSON parser has its own error messages",
        aspect="error",
        ours="failed to decode JSON input: .*",
        theirs="(failed to decode|refused) JSON input.*",
    ),
    Intended(
        "numbers can be sent as text on all paths, including sys/init, rekey and unseal",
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
        "half of a surrogate pair is not a valid character (RFC 8259, section 8.2); OpenBao replaces it with another",
        request=r"(POST|GET) \$kv1/half.*",
        aspect="status|body|error",
    ),
    Intended(
        "a whole number is accepted in any notation",
        request=r'POST sys/tools/random \{"bytes": 4\.0\}',
        aspect="status|error",
    ),
    Intended(
        "a path with unprintable characters gets a normal error response that says why it is refused",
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
        "an answer that refuses a method lists the allowed ones (RFC 9110, section 15.5.6)",
        aspect="header Allow",
        theirs="absent",
    ),
    Intended(
        "an invalid header is refused on every path",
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
        "the servers differ in which patterns match a trailing slash, so one says that the path does not "
        "exist and the other that it cannot be listed",
        request=r"(\w+ )?(LIST|SCAN) .*",
        aspect="status|error|type errors",
        ours="404|405|.*unsupported (path|operation).*",
        theirs="404|405|.*unsupported (path|operation).*",
    ),
    # System backend.
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500 or closes the connection",
        request=".* sys/.*",
        aspect="status|error",
        ours="4..|permission denied",
        theirs="500|client token empty",
    ),
    Intended(
        "an operation that does not exist is refused as such; OpenBao checks the wrapping token first",
        request=r"(weak )?(DELETE|LIST|SCAN|HEAD|GET) sys/wrapping/\w+(/|\?help=1)?",
        aspect="status|error",
        theirs=r"400|.*wrapping token is not valid or does not exist.*",
    ),
    Intended(
        "a client without permission is refused, even if there is no other node to take over",
        request=r"(\w+ )?(POST|HEAD) sys/step-down",
        aspect="status|body",
        ours="403|.*permission denied.*",
    ),
    Intended(
        "an approved request is carried out only once; OpenBao repeats it each time the token is unwrapped",
        request="w POST sys/wrapping/unwrap",
        aspect="status|error",
        ours=r"400|\['wrapping token is not valid or does not exist'\]",
        theirs="200|no errors",
    ),
    Intended(
        "as in Vault, a factor of a control group can name its groups by id only, and applies to all "
        "capabilities if it names none",
        request=r"POST sys/policies/acl/p-\$n .*control_group.*",
        aspect="status|body",
        ours="204|",
        theirs="400|.*missing (approving groups|controlled capabilities).*",
    ),
    Intended(
        "a method with missing settings is refused; OpenBao reports success, even though the method does not exist",
        request=r"(\w+ )?(POST|PUT) identity/mfa/method/\w+/0{8}-.*",
        aspect="status|body",
        ours="400|.*(is empty|must be set).*",
        theirs="204|",
    ),
    Intended(
        "TOTP secrets are created and destroyed with POST or PUT; with other verbs, the last part of the path"
        " is the id of a method",
        request=r"(\w+ )?(GET|DELETE|HEAD|PATCH|LIST|SCAN) identity/mfa/method/totp/(admin-\w+|generate)",
        aspect="status|body|type errors",
        ours="204|404|405|empty list|",
    ),
    Intended(
        "Vault still supports the older paths for leases",
        request=r"(GET|POST) sys/re(new|voke).*",
        aspect="status|error|body",
        theirs="404|.*unsupported path.*",
    ),
    Intended(
        "an entry of the store must have a name; OpenBao accepts one without a name, and crashes",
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
        "the error about a missing namespace, or about the root namespace, comes before errors about the key",
        request="nosudo (POST|PUT) sys/namespaces/api-lock/unlock.*",
        aspect="error",
    ),
    Intended(
        "an invalid HTTP status is refused; OpenBao closes the connection",
        request=r"GET sys/health\?activecode=0",
        aspect=".*",
    ),
    Intended(
        "unknown paths below public ones are all answered in the same way, without a count of errors",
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
        "the API descriptions that clients use contain sys/generate-root, so it works like "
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
        "the message is Vault's; OpenBao changed it because the operation also exists for single namespaces",
        aspect="error",
        ours="root generation already in progress|no rekey configuration found"
        "|rekey already in progress|incorrect nonce supplied; .*|'key' must be specified.*"
        "|invalid key: key is shorter.*",
        theirs=".*(for this namespace|rotation|nonce is required|key is shorter).*",
    ),
    Intended(
        "every HCL parser has its own error messages",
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
        "an incomplete policy is refused",
        request=r'POST sys/policies/acl/p-\$n \{"policy": "\{\\"path\\": "\}|GET sys/policies/acl/p-\$n',
        aspect=r"status|body|value data\.version",
    ),
    Intended(
        "every HCL parser has its own error messages",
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
        "OpenBao lists the policy root below every prefix",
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
        "a field for OpenBao's own way of installing plugins",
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
        "a lifetime cannot be negative",
        request=r'POST sys/mounts/\$kv1/tune \{"max_lease_ttl": "-1h"\}',
        aspect="status|body",
    ),
    Intended(
        "each server has its own help texts, and its own name in them",
        aspect=r"value (help|openapi\.info\..*|warnings\[\])",
        request=r".*\?help=.*|POST sys/remount .*",
    ),
    Intended(
        "a wrapping token can be passed as a parameter and used for the request at the same time; OpenBao "
        "counts this as two uses, and answers 500",
        request=r"w2 POST sys/wrapping/unwrap \{.*",
        aspect="status|error",
        theirs=r"500|.*error decrementing wrapping token's use-count.*",
    ),
    Intended(
        "a wrapping token cannot live longer than other tokens of auth/token",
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
        "progress counts the shares given so far, as in sys/rekey/verify",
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
        "every parser has its own messages about templates that are invalid JSON or contain directives of policies",
        "error",
        r"POST identity/oidc/(role|scope)/.*",
        "error parsing template.*",
        "error parsing template.*",
    ),
    Intended(
        "userinfo accepts only access tokens, and says so for any other token, whatever its policies",
        r"(status|header WWW-Authenticate|value error(_description)?)",
        r"weak .*identity/oidc/provider/[^/]+/userinfo.*",
    ),
    Intended(
        "every library has its own messages about invalid tokens",
        r"value error",
        r".*identity/oidc/introspect.*",
        "error parsing token.*",
        "error parsing token.*",
    ),
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request="POST identity/.*",
        aspect="status",
        ours="400",
        theirs="500",
    ),
    Intended(
        "the error does not repeat the refused value",
        request="POST identity/entity.*",
        aspect="error",
        ours=".*failed to load metadata pair.*",
    ),
    Intended(
        "an empty value has the same type, however it became empty",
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
        "numbers can be sent as text on all paths, and an invalid one gets the usual error",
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
        "at addresses that may not log in, right and wrong passwords and secret ids get the same answer",
        request=r"anon POST auth/(ar|up)-\$n/login.*",
        aspect="status|error",
        ours="400|invalid (role or secret ID|username or password)",
        theirs="403|permission denied|.*CIDR restrictions on the secret ID",
    ),
    Intended(
        "operations of the whole server are refused with the same message, however the namespace was given",
        aspect="error",
        request=r"(anon )?(GET|POST) \$n/sys/.*",
        ours="operation unavailable in namespaces",
        theirs="operation only available in root namespace",
    ),
    Intended(
        "the answer is the same, however the namespace was given; if it is in the path, OpenBao omits the "
        "copies of the fields at the top level",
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
        "if a namespace has the path of a new mount, the error names the namespace, not a mount inside it",
        aspect="error",
        request=r"POST sys/mounts/\$n.*",
        ours=".*by the namespace.*",
    ),
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500",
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
        "invalid input is answered with a 4xx status; OpenBao answers 500 or closes the connection",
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
        "every library has its own messages about invalid keys and wrong types of keys",
        request=r"POST \$transit/keys/\w+/import(_version)? .*",
        aspect="error",
        ours="(error parsing (asymmetric|public) key|invalid key type: expected|invalid key size).*",
    ),
    Intended(
        "if a key cannot be unwrapped, the message says what to check",
        request=r"POST \$transit/keys/\w+/import(_version)? .*",
        aspect="error",
        ours="the key cannot be unwrapped: .*",
    ),
    Intended(
        "the wrapping key is not listed among the keys; OpenBao lists the folder that contains it",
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
        "a warning says that Ed25519 signs a digest as ordinary data, or that a CA certificate is invalid",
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
        "as in Vault, keys are derived from an imported key in the same way as from others",
        aspect=r"keys data\.kdf_mode|value data\.kdf",
        request=r"GET \$transit/keys/d",
    ),
    Intended(
        "the answer also has the chain in the field of this name, as in Vault",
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
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request=r".*\$pki/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "messages about invalid settings, keys, requests and revocation lists are Caveau's own, and say what to change",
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
        "unknown paths and operations below public paths are all answered in the same way, without a count of errors",
        request=r".*\$pki/.*",
        aspect="error",
        ours=".*unsupported (path|operation).*",
        theirs=".*unsupported (path|operation).*",
    ),
    Intended(
        "the list of issuers is public, so HEAD is refused for everybody alike",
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
        "an empty list is returned as a list, and an empty mapping as a mapping",
        request=r"GET auth/(jwt-\$n/role/r|cert-\$n/certs/web)",
        aspect=r"type data\.\w+",
        ours="empty list|object",
        theirs="null",
    ),
    Intended(
        "as in Vault, roles and users can have metadata for the aliases of their logins",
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
        "as in Vault, a login with a certificate can depend on its organization",
        request=r"GET auth/cert-\$n/certs/.*",
        aspect=r"keys data\.allowed_organizations",
        theirs="absent",
    ),
    Intended(
        "the default is returned where nothing was configured, and not 0",
        request=r".*\$?cert.*/config.*",
        aspect=r"value data\.ocsp_cache_size",
        ours="100",
    ),
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500, or quotes Go's libraries",
        request=r"POST auth/cert-\$n/crls/one .*",
        aspect="status|error",
        ours="400|failed to parse CRL: .*|the CRL cannot be fetched: .*",
    ),
    Intended(
        "the message has Vault's name, as in Vault",
        request=r".* \$jwt/oidc/(callback|poll).*",
        aspect="error",
        ours="Vault login failed.*",
        theirs="OpenBao login failed.*",
    ),
    Intended(
        "only settings that Caveau has can be the source of keys",
        request=r".*(POST|PUT) (auth/jwt-\$n|\$jwt)/config.*",
        aspect="error",
        ours="exactly one of .*",
    ),
    Intended(
        "the message says why the keys cannot be fetched, without quoting Go's libraries",
        request=r"POST auth/jwt-\$n/config .*",
        aspect="error",
        ours="error checking .* URL: .*",
    ),
    Intended(
        "users whose token has no claim for groups are in no group, and lists can become metadata",
        request=r'anon POST auth/jwt-\$n/login \{"role": "(ungrouped|lists)".*',
        aspect="status|error|body",
    ),
    Intended(
        "each library has its own words for a token that cannot be read",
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
        "as in Vault, annotations of service accounts can become metadata of their aliases",
        request=r".*(auth/k8s-\$n|\$kubernetes)/config.*",
        aspect=r"keys data\.use_annotations_as_alias_metadata",
    ),
    Intended(
        "as in Vault, an API server can have a certificate of a public CA",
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
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request=r".* \$kubesecrets/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "a change of the configuration need not repeat the address",
        request=r'POST \$kubesecrets/config \{"disable_local_ca_jwt": true\}',
        aspect="status|body",
        ours="204|",
    ),
    Intended(
        "messages say what is wrong in a template, a selector or rules",
        request=r"POST \$kubesecrets/roles/r .*",
        aspect="error",
        ours="(unable to initialize username template|failed to parse '.*' as .* object): .*",
    ),
    Intended(
        "messages contain the status with which the API server has answered",
        request=r"POST \$kubesecrets/creds/.*",
        aspect="error",
        ours=".*the API server returned 4.*",
    ),
    Intended(
        "the message only says that the namespace is missing",
        request=r"POST \$kubesecrets/creds/web \{\}",
        aspect="error",
        ours="'kubernetes_namespace' is required .*",
    ),
    Intended(
        "a lease can be shorter than 10 minutes, the minimum for tokens of Kubernetes; OpenBao answers 500",
        request=r'POST \$kubesecrets/creds/web .*"ttl": "1m".*',
        aspect="status|error",
        ours="200|no errors",
    ),
    Intended(
        "the warning has Vault's name, as in Vault",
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
        "if a role gets another type of key, the size of its keys is the default of that type",
        request=r".* \$pki/roles/a.*",
        aspect=r"value data\.key_bits",
        ours="0",
        theirs="256",
    ),
    Intended(
        "as in Vault, answers with a certificate name the key that has signed it",
        request=r".*\$pki/.*",
        aspect=r"keys data\.authority_key_id",
        theirs="absent",
    ),
    Intended(
        "as in Vault, an issuer always says whether its URLs are templates",
        request=r".*\$pki/issuer/.*",
        aspect=r"keys data\.enable_aia_url_templating",
        theirs="absent",
    ),
    Intended(
        "as in Vault, tidying that was due while the server was down begins some minutes after the start",
        request=r".*\$pki/(config/auto-tidy|tidy-status).*",
        aspect=r"keys data\.(\w+_startup_backoff_duration|last_auto_tidy_finished)",
        theirs="absent",
    ),
    Intended(
        "as in Vault, a role shows the size of the hash that is used by default",
        request=r".*\$pki/roles/.*",
        aspect=r"value data\.signature_bits",
        ours="256",
    ),
    Intended(
        "as in Vault, a certificate of an intermediate authority ends with that of its issuer",
        request=r"POST \$pki/root/sign-intermediate .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "as in Vault, a role says whether the serial number in a signing request counts",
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
        "every answer has a request id",
        request=r".*(POST|PUT) \$pki/tidy.*",
        aspect="value request_id",
        theirs="",
    ),
    Intended(
        "unrecognized parameters are the first warning, and are reported in addition to others",
        request=r".*\$pki/.*no_such_parameter.*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "there is a warning if the new root does not get the name next, which root/replace looks for",
        request=r"POST \$pki/root/rotate/internal .*newer.*",
        aspect=r"value warnings\[\]",
        ours="2 items",
    ),
    Intended(
        "there is a warning if path does not lead to the mount",
        request=r"POST \$pki/config/cluster .*",
        aspect="type warnings",
        ours="list",
    ),
    Intended(
        "while ACME is disabled, its paths say so, in ACME's form of an error",
        request=r".*\$pki/.*acme/.*",
        aspect="status|error|body|type errors|header Content-Type",
        ours=r"200|404|405|application/problem\+json|no errors|.*ACME is turned off.*",
    ),
    Intended(
        "allowed_addresses is a setting of Caveau: where ACME may connect to",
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
        "as in Vault, max_ttl limits how long certificates of ACME clients last",
        request=r".*\$pki/config/acme.*",
        aspect=r"keys data\.max_ttl",
        theirs="absent",
    ),
    Intended(
        "ACME's errors say their status (RFC 7807), and their text is Caveau's own",
        request=r".*\$pki/.*acme/.*",
        aspect="keys status|value detail",
    ),
    Intended(
        "clients of ACME can ask when to renew a certificate (RFC 9773)",
        request=r".*\$pki/.*acme/directory.*",
        aspect="keys renewalInfo",
    ),
    Intended(
        "unknown requests below a directory are refused as clients of ACME expect it",
        request=r".*POST \$pki/acme/directory .*",
        aspect="status|error|header Content-Type",
    ),
    Intended(
        "every answer has a content type",
        request=r".* \$pki/acme/new-nonce",
        aspect="header Content-Type",
    ),
    Intended(
        "messages about the settings of ACME say what to change",
        request=r"POST \$pki/config/acme.*",
        aspect="error",
    ),
    Intended(
        "deleting an EAB key has nothing to say",
        request=r"DELETE \$pki/eab/\$id",
        aspect="status|body",
        ours="204|",
    ),
    Intended(
        "the id of an EAB key can be any name in the path, as in Vault",
        request=r".*\$pki/eab/.*",
        aspect="status|error|body",
        theirs="404|405|.*unsupported path.*",
    ),
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request=r"(\w+ )?\w+ \$(database|rabbitmq)/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "messages about invalid settings are Caveau's own, and say what to change",
        request=r"POST \$database/(config|roles|rotate-root|static-roles)/.*",
        aspect="error",
    ),
    Intended(
        "the settings of a plugin are not reported as unrecognized",
        request=r"POST \$database/config/b .*",
        aspect=r"value warnings\[\]",
    ),
    Intended(
        "messages about settings and refusals of RabbitMQ do not quote Go's libraries",
        request=r"\w+ \$rabbitmq/(config/connection|roles/a|creds/(r|lost))( .*)?",
        aspect="error",
        theirs="(1 error occurred|failed to unmarshal).*",
    ),
    Intended(
        "invalid input is answered with a 4xx status; OpenBao answers 500",
        request=r"(\w+ )?\w+ \$ssh/.*",
        aspect="status",
        ours="4..",
        theirs="500",
    ),
    Intended(
        "messages about invalid keys, roles and addresses are Caveau's own, and say what to change",
        request=r"(\w+ )?POST \$ssh/(config|roles|sign|creds|lookup).*",
        aspect="error",
        theirs="(?!no errors).*",
    ),
    Intended(
        "as in Vault, a second key does not replace the one that hosts trust",
        request=r'POST \$ssh/config/ca \{"key_type": "ed25519"\}',
        aspect="status|error|body",
        ours="400|keys are already configured.*|.*",
    ),
    Intended(
        "a certificate without principals, which is valid for everybody, needs allow_empty_principals, even if"
        " allowed_users is *",
        request=r'POST \$ssh/sign/r \{"public_key": "\$ssh_public"\}',
        aspect="status|error",
        ours="400|.*globally-valid.*",
    ),
    Intended(
        "a host whose client names no principals gets all names that its role allows; OpenBao refuses this",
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
        "the message says what is wrong with a key or its URL",
        request=r"POST \$totp/keys/a .*",
        aspect="error",
        theirs="invalid key value: .*|an error occurred while parsing .*",
    ),
)

"""Flags that many commands share, for requests and for output."""

from __future__ import annotations

from .flags import Flag

HTTP = (
    Flag(
        "address", "string", "Address of the Caveau or Vault server. The default is https://127.0.0.1:8200.", env="ADDR"
    ),
    Flag(
        "agent-address",
        "string",
        "Address of an agent. If set, requests are sent to the agent instead of the server at -address.",
        env="AGENT_ADDR",
    ),
    Flag(
        "ca-cert",
        "string",
        "File with the PEM-encoded CA certificate that is used to verify the server's TLS certificate. "
        "Overrides -ca-path.",
        env="CACERT",
    ),
    Flag(
        "ca-path",
        "string",
        "Directory of PEM-encoded CA certificates that are used to verify the server's TLS certificate.",
        env="CAPATH",
    ),
    Flag(
        "client-cert",
        "string",
        "File with the PEM-encoded TLS client certificate. Requires -client-key.",
        env="CLIENT_CERT",
    ),
    Flag(
        "client-key",
        "string",
        "File with the PEM-encoded private key for the certificate in -client-cert.",
        env="CLIENT_KEY",
    ),
    Flag(
        "disable-redirects",
        "bool",
        "Do not follow redirects. By default, one redirect is followed.",
        env="DISABLE_REDIRECTS",
    ),
    Flag(
        "header",
        "key=value",
        "HTTP header to add to requests. Names that start with X-Vault- are not allowed. May be repeated.",
    ),
    Flag("mfa", "strings", "MFA credentials to send in the X-Vault-MFA header. May be repeated.", env="MFA"),
    Flag("namespace", "string", "Namespace of the request.", env="NAMESPACE", aliases=("ns",)),
    Flag("non-interactive", "bool", "Never prompt for input."),
    Flag("output-curl-string", "bool", "Print the request as a curl command instead of sending it."),
    Flag("output-policy", "bool", "Print the ACL policy that the request requires. The request is not sent."),
    Flag("policy-override", "bool", "Request an override of a soft-mandatory Sentinel policy (Vault Enterprise only)."),
    Flag("tls-server-name", "string", "Host name to expect in the server's TLS certificate.", env="TLS_SERVER_NAME"),
    Flag(
        "tls-skip-verify",
        "bool",
        "Do not verify the server's TLS certificate. This is insecure: an attacker on the network can read "
        "and modify all requests and responses.",
        env="SKIP_VERIFY",
    ),
    Flag("unlock-key", "string", 'Unlock key that was returned by "caveau namespace lock".'),
    Flag(
        "wrap-ttl",
        "duration",
        'Wrap the response in a single-use wrapping token with this TTL, such as "30s" or "5m". To retrieve '
        'the response, use "caveau unwrap".',
        env="WRAP_TTL",
    ),
)

IGNORED_HTTP_FLAGS = tuple(
    flag._replace(env="", hidden=True) for flag in HTTP if flag.name not in ("output-curl-string", "output-policy")
)
"""The HTTP flags as hidden no-ops, for commands that send no request. Vault accepts them there too."""

FIELD = Flag("field", "string", "Print only this field, without a trailing newline. Overrides the other "
             "output flags.")  # fmt: skip
FORMAT = Flag(
    "format",
    "string",
    'Output format: "table", "json" or "yaml". The default is table. The "caveau read" command also accepts "raw".',
    env="FORMAT",
)
DETAILED = Flag("detailed", "bool", "Show details of each entry.", env="DETAILED")

"""Flags that many commands share, for requests and for output."""

from __future__ import annotations

from .flags import Flag

HTTP = (
    Flag("address", "string", "Address of the server. The default is https://127.0.0.1:8200.", env="ADDR"),
    Flag("agent-address", "string", "Address of an agent to send requests to instead.", env="AGENT_ADDR"),
    Flag("ca-cert", "string", "File with the PEM-encoded CA certificate for the server. "
         "Overrides -ca-path.", env="CACERT"),
    Flag("ca-path", "string", "Directory of PEM-encoded CA certificates.", env="CAPATH"),
    Flag("client-cert", "string", "File with the PEM-encoded client certificate; "
         "requires -client-key.", env="CLIENT_CERT"),
    Flag("client-key", "string", "File with the PEM-encoded private key of -client-cert.", env="CLIENT_KEY"),
    Flag("disable-redirects", "bool", "Do not follow redirects. By default, one redirect is followed.",
         env="DISABLE_REDIRECTS"),
    Flag("header", "key=value", "HTTP header to add to requests; may be repeated. "
         "Names that start with X-Vault- are not allowed."),
    Flag("mfa", "strings", "MFA credentials, for an X-Vault-MFA header; may be repeated.", env="MFA"),
    Flag("namespace", "string", "Namespace of the request.", env="NAMESPACE", aliases=("ns",)),
    Flag("non-interactive", "bool", "Never prompt for input."),
    Flag("output-curl-string", "bool", "Print the request as a curl command instead of sending it."),
    Flag("output-policy", "bool", "Print a policy that allows the request instead of sending it."),
    Flag("policy-override", "bool", "Request an override of a soft-mandatory policy."),
    Flag("tls-server-name", "string", "Host name to expect in the server's certificate.", env="TLS_SERVER_NAME"),
    Flag("tls-skip-verify", "bool", "Do not verify the server's certificate. An attacker on the network can then "
         "read and change everything.", env="SKIP_VERIFY"),
    Flag("unlock-key", "string", "Key that unlocks a locked namespace."),
    Flag("wrap-ttl", "duration", 'Wrap the response in a token with this TTL ("30s", "5m"); '
         'see "caveau unwrap".', env="WRAP_TTL"),
)  # fmt: skip

IGNORED_HTTP_FLAGS = tuple(
    flag._replace(env="", hidden=True) for flag in HTTP if flag.name not in ("output-curl-string", "output-policy")
)
"""The HTTP flags as hidden no-ops, for commands that send no request. Vault accepts them there too."""

FIELD = Flag("field", "string", "Print only this field, without a trailing newline. Overrides the other "
             "output flags.")  # fmt: skip
FORMAT = Flag("format", "string", 'Output format: "table", "json" or "yaml"; "raw" for "caveau read". '
              "The default is table.", env="FORMAT")  # fmt: skip
DETAILED = Flag("detailed", "bool", "Show details of each entry.", env="DETAILED")

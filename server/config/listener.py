"""The settings of a listener."""

from collections.abc import Mapping
from dataclasses import field

from ...common.records import record_class
from .directives import EMPTY_MAPPING, directive
from .values import (
    ADDRESS,
    BYTES,
    CERT_DECODERS,
    FLAG,
    INTEGER,
    NATURAL,
    NETWORKS,
    OCTAL,
    RESPONSE_HEADERS,
    SECONDS,
    STRINGS,
    TEXT,
    TLS_VERSION,
    Network,
    choice,
)

MIB = 1 << 20


@record_class(frozen=True, slots=True, kw_only=True)
class ListenerConfig:
    """A listener. Durations are in seconds, where 0 means no limit. Sizes are in bytes."""

    type: str = "tcp"  # or "unix"
    origin: str = field(default="", compare=False)  # FILE:LINE, for messages
    forwarded: bool = False  # whether its requests come from another process, which adds headers to them

    address: str = directive(ADDRESS, "", example='"0.0.0.0:8200"')
    """Address to listen on, as HOST:PORT. Defaults to `127.0.0.1:8200`. For a Unix listener, the path of the socket."""
    cluster_address: str = directive(ADDRESS, "", example='"10.0.0.1:8201"')
    """Address to listen on for other [cluster](cluster.md) nodes, as HOST:PORT. If it is unset, a login listener opens
    no such port, and a PostgreSQL cluster without `cluster_addr` [uses a random
    one](details/postgresql.md#a-standby-redirects-writes-with-307). Defaults to `address` with the port increased by
    one."""
    role: str = directive(
        choice("default", "login", "metrics_only", **{"": "default"}), "default", example='"metrics_only"'
    )
    """What the listener serves: everything with `default`, only [logins and users' own
    accounts](login-listener.md) with `login`, or only `sys/health` and `sys/metrics` with `metrics_only`."""
    free_bind: bool = directive(FLAG, False)
    """If true, the listener starts even if no interface has its IP address yet, such as the gateway of a Docker
    network. It is reachable as soon as the address exists. Requires Linux."""
    max_connections: int = directive(NATURAL, 0, example="1000")
    """Maximum number of connections. 0 means two for each MiB of memory, and at most the process's open file limit
    minus 64."""

    tls_disable: bool = directive(FLAG, False)
    """If true, the listener uses plain HTTP. Anyone on the network path can then read tokens and secrets."""
    tls_cert_file: str = directive(TEXT, "", example='"/etc/caveau/tls.crt"', reloads=True)
    """PEM file with the server certificate, followed by its chain."""
    tls_key_file: str = directive(TEXT, "", example='"/etc/caveau/tls.key"', reloads=True)
    """PEM file with the certificate's private key, which must not have a passphrase."""
    tls_auto_reload: bool = directive(FLAG, True)
    """If true, the listener loads its certificate files again when they change. If false, only SIGHUP does."""
    tls_auto_reload_interval: float = directive(SECONDS, 30.0, example='"5s"')
    """Time between checks for changed certificate files. The minimum is one second."""
    tls_client_ca_file: str = directive(TEXT, "", example='"/etc/caveau/clients.crt"', reloads=True)
    """PEM file with the CA certificates for `tls_require_and_verify_client_cert`. Defaults to the system trust
    store."""
    tls_min_version: str = directive(TLS_VERSION, "tls12", example='"tls13"')
    """Minimum TLS version: `tls12` or `tls13`. Older versions are treated as `tls12`."""
    tls_max_version: str = directive(TLS_VERSION, "tls13", example='"tls12"')
    """Maximum TLS version: `tls12` or `tls13`."""
    tls_cipher_suites: tuple[str, ...] = directive(STRINGS, (), example='["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]')
    """Cipher suites for TLS 1.2, by IANA or Go name. Defaults to OpenSSL's list."""
    tls_key_exchange_preferences: tuple[str, ...] = directive(STRINGS, (), example='["X25519", "CurveP256"]')
    """Allowed key exchanges, in order of preference: `X25519MLKEM768`, `X25519`, `CurveP256`, `CurveP384` or
    `CurveP521`. With `tls_require_and_verify_client_cert`, the listener offers only one, which a warning in the log
    names, so every client must support it. That is `CurveP256` if you list it. Defaults to OpenSSL's list."""
    tls_require_and_verify_client_cert: bool = directive(FLAG, False)
    """If true, connections without a valid client certificate are rejected (mutual TLS)."""
    tls_disable_client_certs: bool = directive(FLAG, False)
    """If true, the listener never requests client certificates, not even for the [TLS certificate auth
    method](logins.md#tls-certificate-auth-method)."""

    tls_acme_domains: tuple[str, ...] = directive(
        STRINGS, (), example='["vault.example.org", "10.0.0.1"]', reloads=True
    )
    """Domain names and IP addresses to request an [ACME certificate](server.md#certificates-by-acme) for."""
    tls_acme_ca_directory: str = directive(
        TEXT, "", example='"https://acme-v02.api.letsencrypt.org/directory"', reloads=True
    )
    """CA that issues the certificate: an ACME directory URL, or the path of a PKI mount on this server. With
    `tls_disable`, the mount whose CA clients [trust for a reverse proxy](home.md#use-the-servers-own-ca-with-caddy)."""
    tls_acme_ca_root: str = directive(TEXT, "", example='"/etc/caveau/acme-ca.crt"', reloads=True)
    """PEM file with the CA certificates that verify the ACME server's TLS certificate. Defaults to the system trust
    store."""
    tls_acme_cache_path: str = directive(TEXT, "", example='"/var/lib/caveau/certificates"', reloads=True)
    """Directory in which the certificate and its key are stored. Defaults to `certificates`, next to the storage
    data."""
    tls_acme_email: str = directive(TEXT, "", example='"admin@example.org"', reloads=True)
    """Contact email address for the ACME account."""
    tls_acme_eab_key_id: str = directive(TEXT, "", example='"kid-1"', reloads=True)
    """Key ID for external account binding (EAB)."""
    tls_acme_eab_mac_key: str = directive(TEXT, "", secret=True, example='"YS1rZXktZnJvbS10aGUtQ0E"', reloads=True)
    """MAC key for external account binding, base64url-encoded."""
    tls_acme_challenge_host: str = directive(TEXT, "", example='"10.0.0.1"', reloads=True)
    """Address to listen on for http-01 challenges. Defaults to all addresses."""
    tls_acme_http_challenge_port: int = directive(NATURAL, 80, example="8080", reloads=True)
    """Port to listen on for http-01 challenges."""
    tls_acme_disable_http_challenge: bool = directive(FLAG, False, reloads=True)
    """If true, only the tls-alpn-01 challenge is used."""
    tls_acme_disable_alpn_challenge: bool = directive(FLAG, False, reloads=True)
    """If true, only the http-01 challenge is used."""

    http_read_header_timeout: float = directive(SECONDS, 10.0, example='"5s"', forwarded=0.0)
    """Timeout for reading the request headers."""
    http_read_timeout: float = directive(SECONDS, 30.0, example='"2m"', forwarded=0.0)
    """Timeout for reading the entire request."""
    http_write_timeout: float = directive(SECONDS, 0.0, example='"1m"')
    """Timeout for writing the response."""
    http_idle_timeout: float = directive(SECONDS, 300.0, example='"90s"')
    """How long an idle connection is kept open."""

    # Below zero: no limit. Zero: the default, as in Vault.
    max_request_size: int = directive(BYTES, 32 * MIB, example='"64MiB"', forwarded=-1)
    """Maximum size of a request body, in bytes. A negative value disables the limit."""
    max_unauthenticated_request_size: int = directive(BYTES, MIB, example='"64KiB"', forwarded=-1)
    """Maximum body size of unauthenticated requests such as logins, in bytes. A negative value disables the limit."""
    max_request_duration: float = directive(SECONDS, 0.0, example='"5m"')
    """Time after which a request is canceled with 503. While its client is connected, a change under `sys/` is exempt,
    and so is a write that is being committed and returns data, because the response may have the only copy of a key. A
    standby waits 90 seconds longer for those. Defaults to `default_max_request_duration`."""
    max_request_json_memory: int = directive(BYTES, 32 * MIB + MIB // 2, example='"64MiB"', forwarded=-1)
    """Maximum size of a JSON body, counted as the bytes of its text plus 16 bytes per value."""
    max_request_json_strings: int = directive(INTEGER, 1_000_000, example="5000", forwarded=-1)
    """Maximum number of strings in a JSON body, including keys. A negative value disables the limit."""
    max_json_depth: int = directive(INTEGER, 500, example="100", forwarded=-1)
    """Maximum nesting depth of JSON arrays and objects. Negative values and values above 500 are treated as 500, and a
    warning is logged."""
    max_json_string_value_length: int = directive(BYTES, MIB, example='"4MiB"', forwarded=-1)
    """Maximum size of a JSON string, or of an entire form-encoded body, in bytes. A negative value disables the
    limit."""
    max_json_object_entry_count: int = directive(INTEGER, 10_000, example="500", forwarded=-1)
    """Maximum number of entries in a JSON object. A negative value disables the limit."""
    max_json_array_element_count: int = directive(INTEGER, 10_000, example="500", forwarded=-1)
    """Maximum number of elements in a JSON array. A negative value disables the limit."""
    max_json_token: int = directive(INTEGER, -1, example="20000", forwarded=-1)
    """Maximum number of JSON tokens (strings, other values, brackets, commas and colons) in a body. A negative value
    disables the limit."""
    max_token_header_size: int = directive(BYTES, 0, example='"8KiB"', forwarded=-1)
    """Maximum length of a client token in a header, in bytes. If 0 or negative, only the limit of 32 KiB for each
    header applies."""
    require_request_header: bool = directive(FLAG, False)
    """If true, requests without the `X-Vault-Request: true` header are rejected. Other websites cannot make a browser
    send this header."""

    proxy_protocol_behavior: str = directive(
        choice("", "use_always", "allow_authorized", "deny_unauthorized"), "", example='"deny_unauthorized"'
    )
    """Enables the [PROXY protocol](#proxy-protocol), with which load balancers pass on client addresses: `use_always`,
    `allow_authorized` or `deny_unauthorized`."""
    proxy_protocol_authorized_addrs: tuple[Network, ...] = directive(NETWORKS, (), example='["10.0.0.0/28"]')
    """IP addresses or CIDR ranges of the trusted load balancers."""

    x_forwarded_for_authorized_addrs: tuple[Network, ...] = directive(
        NETWORKS, (), example='["10.0.0.0/8", "::1"]', forwarded=()
    )
    """IP addresses or CIDR ranges of the proxies whose `X-Forwarded-For` header is trusted."""
    x_forwarded_for_hop_skips: int = directive(NATURAL, 0, example="1")
    """Number of proxy addresses to skip at the end of the `X-Forwarded-For` header."""
    x_forwarded_for_reject_not_authorized: bool = directive(FLAG, True)
    """If true, requests with an `X-Forwarded-For` header are rejected unless they come from a trusted proxy."""
    x_forwarded_for_reject_not_present: bool = directive(FLAG, True)
    """If true, and `x_forwarded_for_authorized_addrs` is set, requests without an `X-Forwarded-For` header are
    rejected, including those of clients that bypass the proxy."""
    x_forwarded_for_client_cert_header: str = directive(TEXT, "", example='"X-Client-Cert"', forwarded="")
    """Name of the header in which a proxy forwards the client certificate."""
    x_forwarded_for_client_cert_decoders: tuple[str, ...] = directive(
        CERT_DECODERS,
        (),
        "x_forwarded_for_client_cert_decoders",
        "x_forwarded_for_client_cert_header_decoders",
        example='["URL", "PEM"]',
    )
    """Decoders to apply to the client certificate header, such as `URL` and `BASE64`."""

    custom_response_headers: Mapping[str, Mapping[str, str]] = directive(
        RESPONSE_HEADERS,
        EMPTY_MAPPING,
        example='{ "default" = { "X-Frame-Options" = "DENY" } }',
        reloads=True,
        forwarded=EMPTY_MAPPING,
    )
    """Additional headers for the API's responses, keyed by `default`, a status class such as `2xx`, or a status code
    such as `404`. `Strict-Transport-Security` applies to every response, including those of the web UI. An empty value
    omits it."""
    redact_addresses: bool = directive(FLAG, False)
    """If true, addresses are omitted from `sys/leader`, and `api_addr` from `sys/internal/ui/address`."""
    redact_cluster_name: bool = directive(FLAG, False)
    """If true, the cluster name is omitted from `sys/health` and `sys/seal-status`."""
    redact_version: bool = directive(FLAG, False)
    """If true, the version and build date are omitted from `sys/health` and `sys/seal-status`."""
    disable_unauthed_rekey_endpoints: bool = directive(FLAG, False)
    """If true, disables `sys/rekey/*` and `sys/rekey-recovery-key/*`, even with a token or
    `enable_unauthenticated_access`. `sys/rotate/root/*` and `sys/rotate/recovery/*` remain available."""
    disable_unauthed_generate_root_endpoints: bool = directive(FLAG, False)
    """If true, disables `sys/generate-root/*`. `sys/generate-root-token/*` remains available."""
    disable_replication_status_endpoints: bool = directive(FLAG, False)
    """If true, disables `sys/replication/status`, which only reports that replication is not enabled."""
    unauthenticated_metrics_access: bool = directive(FLAG, False, "telemetry.unauthenticated_metrics_access")
    """If true, `sys/metrics` is available without a token, even while the server is sealed."""
    metrics_only: bool = directive(FLAG, False, "telemetry.metrics_only")
    """Equivalent to `role = "metrics_only"`."""
    metrics_path: str = directive(TEXT, "", "telemetry.metrics_path", example='"/metrics"')
    """Alternative path for `/v1/sys/metrics` on a metrics-only listener."""
    disallow_metrics: bool = directive(FLAG, False, "telemetry.disallow_metrics")
    """If true, the listener does not serve `sys/metrics`."""
    unauthenticated_pprof_access: bool = directive(FLAG, False, "profiling.unauthenticated_pprof_access")
    """If true, `sys/pprof/*` is available without a token, even while the server is sealed."""
    unauthenticated_in_flight_requests_access: bool = directive(
        FLAG, False, "inflight_requests_logging.unauthenticated_in_flight_requests_access"
    )
    """If true, `sys/in-flight-req` is available without a token, even while the server is sealed."""

    socket_mode: int = directive(OCTAL, 0o600, example='"0660"')
    """Permissions of the Unix socket, in octal."""
    socket_user: str = directive(TEXT, "", example='"caveau"')
    """Owner of the Unix socket, as a user name or UID."""
    socket_group: str = directive(TEXT, "", example='"www-data"')
    """Group of the Unix socket, as a group name or GID."""

    @property
    def scheme(self) -> str:
        return "unix" if self.type == "unix" else "http" if self.tls_disable else "https"

    @property
    def has_cluster_port(self) -> bool:
        return self.type == "tcp" and (self.role != "login" or bool(self.cluster_address))

    @property
    def idle_seconds(self) -> float:
        """The idle timeout, which falls back to the read timeouts if it is 0."""
        return self.http_idle_timeout or self.http_read_timeout or self.http_read_header_timeout

    def response_headers(self, status: int) -> dict[str, str]:
        """Return the configured headers for a status. An exact code takes precedence over its class, and a class over
        ``default``.
        """
        headers: dict[str, str] = {}
        for key in ("default", f"{status // 100}xx", str(status)):
            headers.update(self.custom_response_headers.get(key, EMPTY_MAPPING))
        return headers

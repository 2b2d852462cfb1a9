"""The settings of a listener."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from ...framework.records import dataclass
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


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerConfig:
    """A listener. Durations are in seconds, where 0 means no limit. Sizes are in bytes."""

    type: str = "tcp"  # or "unix"
    origin: str = field(default="", compare=False)  # FILE:LINE, for messages
    forwarded: bool = False  # whether its requests come from another process, which adds headers to them

    address: str = directive(ADDRESS, "", example='"0.0.0.0:8200"')
    """HOST:PORT, 127.0.0.1:8200 where unset; for unix, the path of the socket"""
    cluster_address: str = directive(ADDRESS, "", example='"10.0.0.1:8201"')
    """HOST:PORT for other nodes of a [cluster](cluster.md); where unset, one port above `address`"""
    role: str = directive(choice("default", "metrics_only", **{"": "default"}), "default", example='"metrics_only"')
    """`default`, or `metrics_only`, which serves `sys/health` and `sys/metrics` only"""
    max_connections: int = directive(NATURAL, 0, example="1000")
    """maximum number of connections; 0: as many as the process's limit on open files allows, less a reserve"""

    tls_disable: bool = directive(FLAG, False)
    """use plain HTTP: anyone on the network path can read tokens and secrets"""
    tls_cert_file: str = directive(TEXT, "", example='"/etc/caveau/tls.crt"', reloads=True)
    """PEM file with the server's certificate, followed by its chain"""
    tls_key_file: str = directive(TEXT, "", example='"/etc/caveau/tls.key"', reloads=True)
    """PEM file with the certificate's key, without a passphrase"""
    tls_client_ca_file: str = directive(TEXT, "", example='"/etc/caveau/clients.crt"', reloads=True)
    """PEM file with the CAs for `tls_require_and_verify_client_cert`; the system's where unset"""
    tls_min_version: str = directive(TLS_VERSION, "tls12", example='"tls13"')
    """tls12 or tls13; older versions act as tls12"""
    tls_max_version: str = directive(TLS_VERSION, "tls13", example='"tls12"')
    """tls12 or tls13"""
    tls_cipher_suites: tuple[str, ...] = directive(STRINGS, (), example='["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]')
    """suites for TLS 1.2, by their IANA or Go names; OpenSSL's defaults where unset"""
    tls_key_exchange_preferences: tuple[str, ...] = directive(STRINGS, (), example='["X25519", "CurveP256"]')
    """allowed key exchanges, in order of preference: `X25519MLKEM768`, `X25519`, `CurveP256`, `CurveP384` or
    `CurveP521`; OpenSSL's defaults where unset. With `tls_require_and_verify_client_cert`, only one is offered"""
    tls_require_and_verify_client_cert: bool = directive(FLAG, False)
    """refuse the connections of clients without a valid certificate"""
    tls_disable_client_certs: bool = directive(FLAG, False)
    """never ask clients for certificates, not even for [logins with them](logins.md#machines-tls-certificates)"""

    tls_acme_domains: tuple[str, ...] = directive(
        STRINGS, (), example='["vault.example.org", "10.0.0.1"]', reloads=True
    )
    """names and addresses of the server, for [a certificate by ACME](server.md#certificates-by-acme)"""
    tls_acme_ca_directory: str = directive(
        TEXT, "", example='"https://acme-v02.api.letsencrypt.org/directory"', reloads=True
    )
    """who issues it: URL of an ACME server's directory, or path of a pki mount of this server"""
    tls_acme_ca_root: str = directive(TEXT, "", example='"/etc/caveau/acme-ca.crt"', reloads=True)
    """PEM file with the CAs that the ACME server's own certificate is verified with; the system's where unset"""
    tls_acme_cache_path: str = directive(TEXT, "", example='"/var/lib/caveau/certificates"', reloads=True)
    """folder for the certificate and its key; where unset, `certificates` beside the store"""
    tls_acme_email: str = directive(TEXT, "", example='"admin@example.org"', reloads=True)
    """contact address for the account at the ACME server"""
    tls_acme_eab_key_id: str = directive(TEXT, "", example='"kid-1"', reloads=True)
    """key id of an external account binding"""
    tls_acme_eab_mac_key: str = directive(TEXT, "", secret=True, example='"YS1rZXktZnJvbS10aGUtQ0E"', reloads=True)
    """key of an external account binding, in base64 for URLs"""
    tls_acme_challenge_host: str = directive(TEXT, "", example='"10.0.0.1"', reloads=True)
    """address to open for http-01; all where unset"""
    tls_acme_http_challenge_port: int = directive(NATURAL, 80, example="8080", reloads=True)
    """port to open for http-01"""
    tls_acme_disable_http_challenge: bool = directive(FLAG, False, reloads=True)
    """prove names by tls-alpn-01 only"""
    tls_acme_disable_alpn_challenge: bool = directive(FLAG, False, reloads=True)
    """prove names by http-01 only"""

    http_read_header_timeout: float = directive(SECONDS, 10.0, example='"5s"', forwarded=0.0)
    """time limit for receiving the headers of a request"""
    http_read_timeout: float = directive(SECONDS, 30.0, example='"2m"', forwarded=0.0)
    """time limit for receiving a whole request"""
    http_write_timeout: float = directive(SECONDS, 0.0, example='"1m"')
    """time limit for sending an answer"""
    http_idle_timeout: float = directive(SECONDS, 300.0, example='"90s"')
    """how long an idle connection stays open"""

    # Below zero: no limit. Zero: the default, as in Vault.
    max_request_size: int = directive(BYTES, 32 * MIB, example='"64MiB"', forwarded=-1)
    """maximum size of a request body in bytes; below zero: no limit"""
    max_unauthenticated_request_size: int = directive(BYTES, MIB, example='"64KiB"', forwarded=-1)
    """the same for requests that need no token, such as logins"""
    max_request_duration: float = directive(SECONDS, 0.0, example='"5m"')
    """time limit for a request; `default_max_request_duration` where unset"""
    max_request_json_memory: int = directive(BYTES, 32 * MIB + MIB // 2, example='"64MiB"', forwarded=-1)
    """maximum size of the JSON of a request: the bytes of its text, and 16 for each value"""
    max_request_json_strings: int = directive(INTEGER, 1_000_000, example="5000", forwarded=-1)
    """maximum number of strings in the JSON of a request, keys included; here and in the rows below, a value below
    zero means no limit"""
    max_json_depth: int = directive(INTEGER, 500, example="100", forwarded=-1)
    """maximum depth of nested arrays and objects; values above 500 and "no limit" act as 500, with a note in the
    log"""
    max_json_string_value_length: int = directive(BYTES, MIB, example='"4MiB"', forwarded=-1)
    """maximum size of a string in bytes, or of a whole body that is a form and not JSON"""
    max_json_object_entry_count: int = directive(INTEGER, 10_000, example="500", forwarded=-1)
    """maximum number of entries in an object"""
    max_json_array_element_count: int = directive(INTEGER, 10_000, example="500", forwarded=-1)
    """maximum number of elements in an array"""
    max_json_token: int = directive(INTEGER, -1, example="20000", forwarded=-1)
    """maximum number of tokens in the JSON of a request: strings, other values, brackets, commas and colons; below
    zero: no limit"""
    max_token_header_size: int = directive(BYTES, 0, example='"8KiB"', forwarded=-1)
    """maximum length of a token in a header; 0 or below: as long as a header may be"""
    require_request_header: bool = directive(FLAG, False)
    """refuse requests without `X-Vault-Request: true`, which other sites cannot make a browser send"""

    proxy_protocol_behavior: str = directive(
        choice("", "use_always", "allow_authorized", "deny_unauthorized"), "", example='"deny_unauthorized"'
    )
    """whether load balancers name the addresses of clients with the [PROXY protocol](#proxy-protocol):
    `use_always`, `allow_authorized` or `deny_unauthorized`"""
    proxy_protocol_authorized_addrs: tuple[Network, ...] = directive(NETWORKS, (), example='["10.0.0.0/28"]')
    """addresses or networks of the load balancers that are trusted"""

    x_forwarded_for_authorized_addrs: tuple[Network, ...] = directive(
        NETWORKS, (), example='["10.0.0.0/8", "::1"]', forwarded=()
    )
    """addresses or networks of proxies whose `X-Forwarded-For` header is trusted"""
    x_forwarded_for_hop_skips: int = directive(NATURAL, 0, example="1")
    """number of addresses at the end of the header that belong to proxies"""
    x_forwarded_for_reject_not_authorized: bool = directive(FLAG, True)
    """refuse requests with the header from any other address"""
    x_forwarded_for_reject_not_present: bool = directive(FLAG, True)
    """refuse requests without the header"""
    x_forwarded_for_client_cert_header: str = directive(TEXT, "", example='"X-Client-Cert"', forwarded="")
    """header in which a proxy passes on the client's certificate"""
    x_forwarded_for_client_cert_decoders: tuple[str, ...] = directive(
        CERT_DECODERS,
        (),
        "x_forwarded_for_client_cert_decoders",
        "x_forwarded_for_client_cert_header_decoders",
        example='["URL", "PEM"]',
    )
    """how to decode that header, such as URL, BASE64"""

    custom_response_headers: Mapping[str, Mapping[str, str]] = directive(
        RESPONSE_HEADERS,
        EMPTY_MAPPING,
        example='{ "default" = { "X-Frame-Options" = "DENY" } }',
        reloads=True,
        forwarded=EMPTY_MAPPING,
    )
    """additional response headers by status: `default`, `2xx`, `404`"""
    redact_addresses: bool = directive(FLAG, False)
    """omit addresses from `sys/leader`"""
    redact_cluster_name: bool = directive(FLAG, False)
    """omit the cluster's name from `sys/health` and `sys/seal-status`"""
    redact_version: bool = directive(FLAG, False)
    """omit the version and build date from `sys/health` and `sys/seal-status`"""
    disable_unauthed_rekey_endpoints: bool = directive(FLAG, False)
    """do not serve `sys/rekey/*` and `sys/rekey-recovery-key/*`, which key shares authorize instead of tokens;
    `sys/rotate/root/*` and `sys/rotate/recovery/*` remain"""
    disable_unauthed_generate_root_endpoints: bool = directive(FLAG, False)
    """do not serve `sys/generate-root/*`; `sys/generate-root-token/*` remains"""
    disable_replication_status_endpoints: bool = directive(FLAG, False)
    """do not serve `sys/replication/status`, which only says that there is no replication"""
    unauthenticated_metrics_access: bool = directive(FLAG, False, "telemetry.unauthenticated_metrics_access")
    """serve `sys/metrics` without a token, and while sealed"""
    metrics_only: bool = directive(FLAG, False, "telemetry.metrics_only")
    """the same as `role = "metrics_only"`"""
    metrics_path: str = directive(TEXT, "", "telemetry.metrics_path", example='"/metrics"')
    """another path for `/v1/sys/metrics`, on a listener that serves metrics only"""
    disallow_metrics: bool = directive(FLAG, False, "telemetry.disallow_metrics")
    """do not serve `sys/metrics`"""
    unauthenticated_pprof_access: bool = directive(FLAG, False, "profiling.unauthenticated_pprof_access")
    """the same for `sys/pprof/*`"""
    unauthenticated_in_flight_requests_access: bool = directive(
        FLAG, False, "inflight_requests_logging.unauthenticated_in_flight_requests_access"
    )
    """the same for `sys/in-flight-req`"""

    socket_mode: int = directive(OCTAL, 0o600, example='"0660"')
    """mode of a unix socket, in octal digits"""
    socket_user: str = directive(TEXT, "", example='"caveau"')
    """its owner, by name or number"""
    socket_group: str = directive(TEXT, "", example='"www-data"')
    """its group, by name or number"""

    @property
    def scheme(self) -> str:
        return "unix" if self.type == "unix" else "http" if self.tls_disable else "https"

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

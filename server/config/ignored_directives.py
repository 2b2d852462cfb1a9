"""Directives of Vault and OpenBao that this server ignores, with the reason.

A configuration that works with Vault therefore also works here. The reason is logged at the directive's level.
``debug`` is only for a directive whose absence changes nothing that a client or operator relies on. ``warn`` also
changes the exit status of ``operator diagnose``, so do not raise a directive to it. At the level ``error``, the server
does not start unless the directive is disabled, because it would accept other clients than the file intends.
"""

from typing import Final, Literal

type Level = Literal["debug", "info", "warn", "error"]
type IgnoredDirectives = dict[str, tuple[Level, str]]


def _build_table(**levels: dict[str, str]) -> IgnoredDirectives:
    """Build a table of ignored directives. Each keyword is a level, and maps space-separated directive names to their
    reason.
    """
    return {
        name: (level, reason)  # type: ignore[misc]
        for level, reasons in levels.items()
        for names, reason in reasons.items()
        for name in names.split()
    }


_BELONGS_IN_LISTENER: Final = "this setting belongs in the telemetry block of a listener"
SERVER: Final = _build_table(
    debug={
        "disable_sealwrap": "seal wrapping is not supported; the barrier encrypts all entries",
        "enable_multiseal": "multiple seals can be configured without this setting",
        "license license_path reporting license_entitlement": "Caveau does not require a license",
        "disable_indexing imprecise_lease_role_tracking": "leases are always indexed and tracked by role",
        "detect_deadlocks enable_post_unseal_trace post_unseal_trace_directory": (
            "requests do not share locks, and the server does not write a startup trace"
        ),
        "cluster_cipher_suites": "cluster connections always use TLS 1.3, which has no weak cipher suites",
        "disable_ssct_tokens": "server-side consistent tokens are not used",
        "plugin_tmpdir plugin_download_behavior plugin_download_max_size "
        "plugin_oci_auth": "plugins are registered binaries or Python packages, and do not run in containers",
        "experiments feature_flags": "Caveau has no feature flags",
    },
    info={
        "remove_irrevocable_lease_after": "irrevocable leases are kept until they can be revoked",
        "sentinel disable_sentinel_trace": "Sentinel is not supported",
        "disable_printable_check": "paths with non-printable characters are always rejected",
        "request_limiter adaptive_overload_protection": "use quotas to limit requests",
        "allow_unauthenticated_workflows": "workflows are not supported",
        "entropy": "all random numbers come from the operating system",
        "replication": "replication between clusters is not supported",
        "disable_performance_standby": "to make standbys forward all requests, set disable_standby_reads",
        "plugin_auto_download plugin_auto_register": 'register external plugins with "caveau plugin register"',
    },
    warn={
        "administrative_namespace_path": ("privileged system paths are available only in the root namespace"),
        "observations": "use the audit log and sys/metrics instead",
        "cloud": "linking to HCP is not supported",
        "unauthenticated_metrics_access": _BELONGS_IN_LISTENER,
        "api_proxy auto_auth cache vault": "this setting is for an agent or a proxy, not for a server",
        "plugin plugins": (
            "auth methods and secrets engines such as ldap are built in; register external plugins with "
            '"caveau plugin register"'
        ),
    },
)

LISTENER: Final = _build_table(
    debug={
        "tls_prefer_server_cipher_suites": "the server's cipher suite order is always preferred",
    },
    info={
        "tls_acme_key_type": "ACME certificates always use EC keys",
        "tls_acme_test_ca_directory": "certificates are always requested from tls_acme_ca_directory",
        "purpose enable_quit agent_api proxy_api disable_request_limiter": (
            "only the role setting restricts what a listener serves"
        ),
    },
    warn={
        "profiling.unauthenticated_in_flight_request_access": (
            "as in Vault, this has no effect: set unauthenticated_in_flight_requests_access in "
            "inflight_requests_logging"
        ),
        "cors_enabled cors_allowed_origins cors_allowed_headers": (
            "CORS is configured through the API, at sys/config/cors"
        ),
        "tls_acme_alpn_challenge_port": (
            "the listener serves tls-alpn-01 challenges on its own port: forward port 443 to it"
        ),
    },
    error={
        "chroot_namespace": "a listener cannot be restricted to a namespace",
        "x_forwarded_for_client_cert_keep_not_forwarded x_forwarded_for_client_cert_keep_unauthorized": (
            "the client certificate header is only accepted from an authorized proxy"
        ),
    },
)

TELEMETRY: Final = _build_table(
    warn={
        "unauthenticated_metrics_access": _BELONGS_IN_LISTENER,
        "statsd_address statsite_address dogstatsd_addr dogstatsd_tags circonus_api_app circonus_api_token "
        "circonus_api_url circonus_broker_id circonus_broker_select_tag circonus_check_display_name "
        "circonus_check_force_metric_activation circonus_check_id circonus_check_instance_id "
        "circonus_check_search_tag circonus_check_tags circonus_submission_interval circonus_submission_url "
        "stackdriver_debug_logs stackdriver_location stackdriver_namespace stackdriver_project_id": (
            "pushing metrics is not supported: scrape sys/metrics with Prometheus or an agent"
        ),
    },
)

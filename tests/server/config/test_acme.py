import pytest
from caveau.server.config import ConfigError, check, load

CONFIG = """
storage "{storage}" {{ {options} }}
listener "tcp" {{
  {lines}
}}
"""


def load_listener(tmp_path, *lines, storage="sqlite", options='path = "/data/caveau.db"'):
    file = tmp_path / "server.hcl"
    file.write_text(CONFIG.format(storage=storage, options=options, lines="\n  ".join(lines)))
    return check(load([str(file)], {})).listeners[0]


CA = 'tls_acme_ca_directory = "https://ca.lan/directory"'
REQUIRED = 'tls_acme_domains = ["vault.lan"]', 'tls_acme_ca_directory = "pki"'


def test_two_directives_are_enough_to_get_a_certificate(tmp_path):
    listener = load_listener(tmp_path, *REQUIRED)
    assert listener.tls_cert_file == listener.tls_key_file == "/data/certificates/vault.lan.pem"
    for storage in ("raft", "sqlite"):
        listener = load_listener(tmp_path, *REQUIRED, storage=storage, options='path = "/folder"')
        assert listener.tls_cert_file == "/folder/certificates/vault.lan.pem"
    assert load_listener(tmp_path, *REQUIRED, 'tls_acme_cache_path = "/c"').tls_cert_file == "/c/vault.lan.pem"


def test_acme_directives_are_ignored_without_tls(tmp_path):
    assert load_listener(tmp_path, *REQUIRED, "tls_disable = true").tls_acme_domains == ()


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ([REQUIRED[0]], "must be set together"),
        ([REQUIRED[1]], "must be set together"),
        ([*REQUIRED, 'tls_cert_file = "a"', 'tls_key_file = "b"'], "are mutually exclusive"),
        (['tls_acme_domains = ["*.lan"]', REQUIRED[1]], "wildcard names"),
        (['tls_acme_domains = ["https://vault.lan/"]', REQUIRED[1]], "without https://"),
        (['tls_acme_domains = ["::1", "vault.lan:8200"]', REQUIRED[1]], "without a port"),
        (['tls_acme_domains = ["bücher.lan"]', REQUIRED[1]], "xn--"),
        ([REQUIRED[0], 'tls_acme_ca_directory = "http://ca.lan/directory"'], "must start with https"),
        (
            [REQUIRED[0], CA, "tls_acme_disable_http_challenge = true",
             "tls_acme_disable_alpn_challenge = true"],
            "at least one challenge type is required",
        ),
        ([REQUIRED[0], CA, 'tls_acme_eab_key_id = "x"'], "must be set together"),
    ],
)  # fmt: skip
def test_contradicting_directives_are_rejected(tmp_path, lines, cause):
    with pytest.raises(ConfigError, match=cause):
        load_listener(tmp_path, *lines)


def test_storage_without_a_directory_requires_a_cache_path(tmp_path):
    with pytest.raises(ConfigError, match="tls_acme_cache_path must be set"):
        load_listener(tmp_path, *REQUIRED, storage="inmem", options="")

"""Unusual TLS settings of a listener."""

import ssl
from functools import partial
from unittest.mock import patch

import pytest
from caveau.server.config import ListenerConfig
from caveau.server.http.client_certificates import ClientCertificateContext
from caveau.server.http.tls import check_dates, server_context


@pytest.fixture
def listener(authority):
    files = authority.issue("server")
    return partial(ListenerConfig, tls_cert_file=str(files.cert), tls_key_file=str(files.key))


@pytest.mark.parametrize("version", ["tls12", "tls13"])
def test_tls_1_2_is_disabled_if_none_of_its_suites_is_allowed(listener, version):
    context = server_context(listener(tls_min_version=version, tls_cipher_suites=("TLS_AES_128_GCM_SHA256",)))
    assert context.minimum_version == ssl.TLSVersion.TLSv1_3


def test_client_certificates_are_required_even_without_a_ca_file(listener):
    context = server_context(listener(tls_require_and_verify_client_cert=True))
    context.prepare()
    assert (context.verify_mode, context.with_client_certificates) == (ssl.CERT_REQUIRED, None)


def test_the_log_says_what_is_lost_if_pyopenssl_rejects_the_certificate(listener, caplog):
    with patch.object(ClientCertificateContext, "create", side_effect=ValueError("unsupported key")):
        server_context(listener(tls_key_exchange_preferences=("X25519",))).prepare()
    assert "may not be enforced: unsupported key" in caplog.text
    assert "certificate authentication is unavailable" in caplog.text


def test_a_certificate_that_is_being_replaced_has_no_dates(listener, tmp_path):
    assert check_dates(listener()) is not None
    assert check_dates(listener(tls_cert_file=str(tmp_path / "missing"))) is None

"""The parameters of a PostgreSQL connection, in its URL and in the server's environment."""

import pytest
from caveau.tests.framework.clients import test_postgresql_parameters
from caveau.tests.framework.clients.test_postgresql_parameters import URL, VERIFIED
from caveau.tests.support.installation import on_postgresql

pytestmark = pytest.mark.long

# A database with TLS, whose CA the system trusts.
places, _environment = test_postgresql_parameters.places, test_postgresql_parameters._environment


@pytest.fixture
def start(places, tmp_path, monkeypatch):
    """Return a function that starts a server with a URL and variables. It returns whether that worked, and the log."""

    def start(url, **variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value.format(**places))
        return on_postgresql(tmp_path, url.format(**places), "max_connect_retries = 0").start_once()

    return start


def test_a_url_that_requires_channel_binding_works(start):
    has_started, log = start(URL + "?sslmode=require&channel_binding=require")
    assert has_started, log
    assert "means sslmode=verify-full" in log


def test_a_url_that_requires_channel_binding_rejects_an_untrusted_certificate(start):
    has_started, log = start(URL + "?sslmode=require&channel_binding=require", SSL_CERT_FILE="{other_ca}")
    assert (has_started, "certificate" in log) == (False, True), log


@pytest.mark.parametrize(
    ("url", "variables"),
    [
        (VERIFIED, {"PGSSLROOTCERT": "{other_ca}"}),
        (URL, {"PGCHANNELBINDING": "require", "SSL_CERT_FILE": "{other_ca}"}),
        (URL, {"PGGSSENCMODE": "require"}),
    ],
)
def test_a_database_that_the_environment_rules_out_is_rejected(start, url, variables):
    has_started, _ = start(url, **variables)
    assert not has_started


def test_a_database_that_meets_the_restrictions_of_the_environment_is_accepted(start):
    has_started, log = start(VERIFIED, PGSSLROOTCERT="{ca}", PGCHANNELBINDING="require", PGGSSENCMODE="prefer")
    assert has_started, log


@pytest.mark.parametrize(
    ("url", "variables"),
    [
        ("postgres://ann:pw@localhost:{closed}/shop?port={port}", {}),
        ("postgres://ann:pw@localhost:{port}/missing?dbname=shop", {}),
        ("postgres://localhost:{port}", {"PGSERVICE": "shop", "PGSERVICEFILE": "{home}/services"}),
    ],
)
def test_a_url_reaches_the_same_database_as_with_psql(start, url, variables):
    has_started, log = start(url, **variables)
    assert has_started, log


@pytest.mark.parametrize(
    "variables",
    [
        {"PGSERVICE": "undefined"},
        {"PGSERVICE": "shop", "PGSERVICEFILE": "{home}/services"},
        {"PGOPTIONS": "-c geqo=off"},
        {"PGHOSTADDR": "127.0.0.1"},
    ],
)
def test_a_variable_for_another_application_does_not_stop_the_server(start, variables):
    has_started, log = start(URL, **variables)
    assert has_started, log
    assert next(iter(variables)) in log

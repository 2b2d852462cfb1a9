"""An option of a connection URL that restricts the connection is never ignored."""

import pytest
from caveau.tests.support.database_engine import save_connection
from caveau.tests.support.peers import REFUSING_ADDRESS

DATABASE_OPTIONS = pytest.mark.parametrize(("plugin", "url", "restricting", "harmless"), [
    ("mongodb", f"mongodb://a:b@{REFUSING_ADDRESS}/?", "tls=1", "ssl=False&connect=direct"),
    ("mssql", f"sqlserver://a:b@{REFUSING_ADDRESS}?", "serverCertificate=db.pem", "failoverpartner=other"),
], ids=["mongodb", "mssql"])  # fmt: skip


@DATABASE_OPTIONS
def test_a_database_option_that_restricts_is_not_ignored(api, plugin, url, restricting, harmless):
    assert save_connection(api, plugin, url + restricting).status == 400


@DATABASE_OPTIONS
def test_other_database_options_are_accepted(api, plugin, url, restricting, harmless):
    assert save_connection(api, plugin, url + harmless).ok


def test_mongodb_options_are_accepted_unless_skipping_them_weakens_tls(api):
    def is_accepted(options, **settings):
        url = f"mongodb://a:b@{REFUSING_ADDRESS}/?{options}"
        settings |= {"plugin_name": "mongodb-database-plugin", "connection_url": url, "verify_connection": False}
        api.require("DELETE", "database/config/a")
        return api.call("POST", "database/config/a", settings).ok

    api.write("sys/mounts/database", {"type": "database"})
    api.write("sys/mounts/pki", {"type": "pki"})
    ca = api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"}).data["certificate"]
    for options in ("ssl=", "ssl_cert_reqs=CERT_NONE", "sslInvalidHostNameAllowed=true", "ssl=true&sslValidate=true"):
        assert is_accepted(options), options
    assert is_accepted("tls=1", tls_ca=ca)
    for options in ("ssl_cert_reqs=CERT_REQUIRED", "tls=True", "tls=true&sslProtocol=TLSv1_3"):
        assert not is_accepted(options), options


def test_the_defaults_of_the_go_driver_for_mysql_return_204(api):
    url = "{{username}}:{{password}}@" + f"tcp({REFUSING_ADDRESS})/?allowCleartextPasswords=false"
    assert save_connection(api, "mysql", f"{url}&allowNativePasswords=false", username="a", password="b").status == 204


def test_a_repeated_option_does_not_turn_off_tls_for_mongodb(api):
    assert save_connection(api, "mongodb", f"mongodb://a:b@{REFUSING_ADDRESS}/?tls=true&tls=").status == 400


def test_a_mongodb_option_can_be_repeated(api):
    assert save_connection(api, "mongodb", f"mongodb://a:b@{REFUSING_ADDRESS}/?tls=&tls=true&tls=true").ok

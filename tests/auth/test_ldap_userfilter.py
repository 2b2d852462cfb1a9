"""``userfilter`` applies even without a bind account."""

import pytest
from caveau.tests.auth.directory import GROUPS, PEOPLE, active_directory

pytestmark = pytest.mark.slow


@pytest.fixture
def upn_directory(ldap):
    with active_directory(ldap.port) as url:
        yield url


def test_userfilter_without_a_bind_account(api, ldap, upn_directory):
    def logs_in(userfilter, **settings):
        api.write("auth/ldap/config", {"userdn": PEOPLE, "userattr": "uid", "userfilter": userfilter, **settings})
        return api.call("POST", "auth/ldap/login/ann", {"password": "correct-horse"}, "").ok

    api.write("sys/auth/ldap", {"type": "ldap"})
    of_group = "(&(uid={{.Username}})(memberOf=cn=%s," + GROUPS + "))"
    for mode in ({"url": ldap.url}, {"url": upn_directory, "upndomain": "house.example"}):
        assert not logs_in(of_group % "everyone", **mode)
        for harmless in (of_group % "Dev", "({{.UserAttr}}={{.Username}})", "(mail={{ .Username }})"):
            assert logs_in(harmless, **mode)
    assert not logs_in("(&({{.UserAttr}}={{.Username}})(!({{.UserAttr}}=ann@house.example)))")
    assert logs_in("({{.UserAttr}}={{.Username}})", userdn="")
    assert not logs_in(of_group % "everyone", userdn="")

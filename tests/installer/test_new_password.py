"""``caveau setup -new-password`` for an administrator whose account has changed."""

from pathlib import Path

import pytest
from caveau.tests.installer.test_recovery import Home


@pytest.fixture
def installed(tmp_path):
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    return Home(tmp_path)


@pytest.mark.long
def test_a_new_password_lets_a_disabled_administrator_log_in(installed):
    with installed.serving():
        installed.log_in()
        entity = installed.caveau("read", "-field=entity_id", "auth/token/lookup-self").stdout
        assert installed.caveau("write", f"identity/entity/id/{entity}", "disabled=true").returncode == 0
    assert installed.setup("-new-password").returncode == 0
    with installed.serving():
        login = installed.log_in()
    assert login.returncode == 0


@pytest.mark.long
@pytest.mark.parametrize("setting", ["token_ttl=1h", "token_type=batch", "token_bound_cidrs=192.0.2.0/24"])
def test_a_new_password_succeeds_for_an_administrator_with_token_settings(installed, setting):
    with installed.serving():
        installed.log_in()
        assert installed.caveau("write", "auth/userpass/users/admin", setting).returncode == 0
    result = installed.setup("-new-password")
    assert (result.returncode, [*installed.shown]) == (0, ["Password"]), result.stderr


@pytest.mark.slow
@pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services")
def test_a_new_password_revokes_the_sessions_of_a_deleted_alias(tmp_path):
    home = Home(tmp_path)
    with home.serving():
        home.log_in()
        alias = home.caveau("list", "identity/entity-alias/id").stdout.split()[-1]
        assert home.caveau("delete", f"identity/entity-alias/id/{alias}").returncode == 0
        assert home.caveau("secrets", "list").returncode == 0
    assert home.setup("-new-password").returncode == 0
    with home.serving():
        result = home.caveau("secrets", "list")
        assert home.log_in().returncode == 0
    assert "403" in result.stderr

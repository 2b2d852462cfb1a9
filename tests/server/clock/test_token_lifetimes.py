"""The lifetimes of tokens when the clock jumps."""

import subprocess
import sys

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, caveau_server, clean_environment
from caveau.tests.support.shifted_time import ShiftedTime
from caveau.tests.support.waiting import until

HOUR, YEAR = 3600, 365 * 86400


@pytest.fixture
def clock(tmp_path):
    return ShiftedTime(tmp_path / "offsets")


@pytest.fixture
def api(clock):
    with caveau_server(program=[sys.executable, *clock.arguments]) as server:
        yield Api(server)


def accessors(api):
    return api.require("LIST", "auth/token/accessors").data["keys"]


def test_setting_the_clock_back_revives_no_token(api, clock):
    token = api.token("default", type="batch", ttl="1h")
    clock.elapse(2 * HOUR)
    assert not api.accepts(token)
    clock.set_error(-2 * HOUR)
    assert not api.accepts(token)


def test_tokens_work_after_the_clock_is_set_back(api, clock):
    before = api.token("default", type="batch", ttl="1h")
    clock.set_error(-2 * HOUR)
    assert api.accepts(before)
    assert api.accepts(api.token("default", ttl="1m"))


def test_a_token_from_a_clock_that_was_ahead_does_not_outlive_its_ttl(api, clock):
    clock.set_error(YEAR)
    token = api.token("default", type="batch", ttl="1m")
    clock.set_error(0)
    clock.elapse(HOUR)
    assert not api.accepts(token)


def test_a_token_survives_a_small_correction(api, clock):
    clock.set_error(HOUR / 2)
    token = api.token("default", type="batch", ttl="1m")
    clock.set_error(0)
    assert api.accepts(token)


def test_a_token_from_a_clock_that_was_ahead_is_renewed(api, clock):
    clock.set_error(YEAR)
    periodic = api.token("default", period="1h")
    clock.set_error(0)
    api.write("auth/token/renew-self", token=periodic)
    clock.set_error(2 * HOUR)
    limited = api.token("default", explicit_max_ttl="2h")
    clock.set_error(0)
    api.write("auth/token/renew-self", token=limited)


def test_the_status_command_reports_a_doubt_until_it_is_confirmed(clock, tmp_path):
    def run(*arguments):
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        return subprocess.run([*CAVEAU, *arguments], env=variables, capture_output=True, text=True, check=True).stdout

    with caveau_server(program=[sys.executable, *clock.arguments]) as server:
        clock.set_error(YEAR)
        assert "Time In Doubt" in run("status")
        run("write", "-f", "sys/clock/confirm")
        assert "Time In Doubt" not in run("status")


def test_a_jump_ahead_deletes_no_token(api, clock):
    periodic = api.token("default", period="768h")
    clock.set_error(YEAR)
    # By the time that a token from after the jump has been deleted, the server has dealt with all that were due.
    last = api.write("auth/token/create", {"policies": ["default"], "ttl": "1s"}).auth["accessor"]
    until(lambda: last not in accessors(api))
    clock.set_error(0)
    assert api.accepts(periodic)


def test_a_token_is_deleted_after_a_year_has_passed(api, clock):
    periodic = api.write("auth/token/create", {"policies": ["default"], "period": "768h"}).auth["accessor"]
    clock.elapse(YEAR)
    until(lambda: periodic not in accessors(api))

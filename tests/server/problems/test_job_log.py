"""How a failed job is logged."""

import pytest
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.waiting import until


def log_line_of_a_failed_rotation(api):
    api.write("sys/auth/ldap", {"type": "ldap"})
    settings = {"url": f"ldaps://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "b", "rotation_period": "10s"}
    api.write("auth/ldap/config", settings)
    read_log = api.server.log.read_text
    until(lambda: "rotating bindpass failed" in read_log(), problem=read_log)
    return next(line for line in read_log().splitlines() if "rotating bindpass failed" in line)


@pytest.mark.long
def test_a_failed_job_is_logged_as_a_problem(api):
    line = log_line_of_a_failed_rotation(api)
    assert " problems: " in line


@pytest.mark.long
def test_a_failed_job_keeps_its_log_level(api):
    assert "[WARN]" in log_line_of_a_failed_rotation(api)

"""Password logins against real LDAP and RADIUS servers, using hvac, ``bao`` and ``caveau``."""

import json
import os
import subprocess
import sys

import pytest
from caveau.tests.auth.directory import GROUPS, MANAGER, MANAGER_PASSWORD, PEOPLE, READER, READER_PASSWORD
from caveau.tests.auth.radius_server import SECRET, radius_server
from caveau.tests.differential import recorded
from caveau.tests.differential.report import Report
from caveau.tests.support.peers import bao_binary, clean_environment

pytestmark = [pytest.mark.peer, pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)]


@pytest.fixture
def log_in(dev_server, name, tmp_path):
    """A function that tries a right and a wrong password at the auth mount ``name`` with both commands."""

    def log_in(method):
        flags = [f"-address={dev_server.address}", "-format=json"]
        commands = (
            [sys.executable, "-m", "caveau", "login", *flags, "-no-store", f"-method={method}", f"-path={name}",
             "username=ann"],
            # Since 2.7, ``bao login`` supports neither method.
            [bao_binary(), "write", *flags, f"auth/{name}/login/ann"],
        )  # fmt: skip
        for command in commands:
            for password, code in (("correct-horse", 0), ("wrong", 2)):
                result = subprocess.run(
                    [*command, f"password={password}"], env=clean_environment(tmp_path), capture_output=True, text=True
                )
                assert result.returncode == code, result.stderr
                if not code:
                    assert json.loads(result.stdout)["auth"]["token_policies"] == ["default", "p"]

    return log_in


def test_ldap(root, name, ldap, log_in):
    root.sys.enable_auth_method("ldap", path=name)
    root.auth.ldap.configure(
        userdn=PEOPLE, groupdn=GROUPS, url=ldap.url, userattr="uid", binddn=READER, bindpass=READER_PASSWORD,
        mount_point=name,
    )  # fmt: skip
    root.auth.ldap.create_or_update_group("dev", policies=["p"], mount_point=name)
    assert root.auth.ldap.read_configuration(mount_point=name)["data"]["binddn"] == READER
    log_in("ldap")


def test_radius(root, name, radius, log_in):
    root.sys.enable_auth_method("radius", path=name)
    root.auth.radius.configure(host="127.0.0.1", secret=SECRET, port=radius, mount_point=name)
    root.auth.radius.register_user("ann", policies=["p"], mount_point=name)
    assert root.auth.radius.read_user("ann", mount_point=name)["data"] == {"policies": ["p"]}
    assert root.auth.radius.read_configuration(mount_point=name)["data"]["port"] == radius
    log_in("radius")
    with pytest.raises(Exception, match="access denied"):
        root.auth.radius.login("ann", "wrong", mount_point=name)


def test_responses_match_openbao(dev_server, ldap, radius, tmp_path):
    if binary := os.environ.get("RECORD_BAO"):
        with radius_server(tmp_path, signed=False) as port:  # OpenBao's RADIUS client does not sign requests.
            recorded.record(binary, ldap_url=ldap.url, radius_port=str(port))
        ldap.set_password(MANAGER, MANAGER_PASSWORD)
    observed = recorded.replay_recorded(dev_server, ldap_url=ldap.url, radius_port=str(radius))
    ldap.set_password(MANAGER, MANAGER_PASSWORD)
    report = Report(observed, recorded.ALL)
    assert report.table() == ""
    assert not set(report.unused) & set(recorded.RECORDED_INTENDED)

"""The manual's script for MariaDB, against the real database. The container runs this host's MariaDB."""

import re
import subprocess
from pathlib import Path

import caveau
import pytest
from caveau.tests.delivery.sync.compose.conftest import docker, running, service, write_project
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.peer]

# The accounts that the official image creates at its first start.
ACCOUNTS = "CREATE USER ann@'%' IDENTIFIED BY 'hunter1'; SET PASSWORD FOR root@localhost = PASSWORD('hunter-root');"


def can_run(user, password, statement="SELECT 1"):
    client = "mariadb", "--default-character-set=utf8mb4", f"--user={user}", "-e", statement
    command = "docker", "exec", "-e", f"MYSQL_PWD={password}", running()["db"], *client
    return not subprocess.run(command, capture_output=True).returncode


def test_the_script_rotates_the_password_of_the_applications_user(host):
    require("mariadb", "mariadb-admin", "my_print_defaults")
    options = "--no-defaults", "--user=root", "--innodb-log-file-size=4M"
    initial = f"--datadir={Path.cwd()}/data", "--skip-test-db", "--auth-root-authentication-method=normal"
    subprocess.run([find("mariadb-install-db"), *options, *initial], check=True, capture_output=True)
    system = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64", "/etc/passwd") if Path(path).exists()]
    db = service(
        command=[find("mysqld"), *options, "--datadir=/data", "--tmpdir=/data", "--skip-name-resolve"],
        environment={"MARIADB_USER": "${USER_NAME}", "MARIADB_PASSWORD": "${PW}", "MARIADB_ROOT_PASSWORD": "${ROOT}"},
        volumes=[*system, "./data:/data"],
        tmpfs=["/run/mysqld"],
    )
    write_project({"db": db})
    Path(".env").unlink()
    manual = Path(caveau.__file__).with_name("docs").joinpath("sync.md").read_text()
    Path("set-password.sh").write_text(re.search(r"(?s)in MariaDB too.*?```sh\n(.*?)```", manual)[1])
    host.rotate("hunter1", ROOT="hunter-root")
    host.sync("add", "secret/nas/app")
    Path("caveau.toml").write_text('command = ["sh", "set-password.sh"]\n' + Path("caveau.toml").read_text())
    docker("compose", "up", "-d")
    until(lambda: can_run("root", "", ACCOUNTS), 60)

    password = "hunter2 '\"\\$x`é; --"
    host.rotate(password, ROOT="hunter-root")
    host.sync()
    assert (can_run("ann", password), can_run("ann", "hunter1"), can_run("root", "hunter-root")) == (True, False, True)

    host.rotate("hunter3", ROOT="hunter-changed")
    host.sync(code=2)
    assert host.statuses() == ["command"]
    host.rotate("hunter3", ROOT="hunter-root")
    host.sync()
    assert can_run("ann", "hunter3")

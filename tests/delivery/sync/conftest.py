"""A host that has joined a real server. Its commands run in the test's process."""

import io
import json
import signal
from pathlib import Path

import pytest
from caveau.cli.main import main

PROJECT = """\
command = ["sh", "-c", "test ! -e broken && cat .env keys/pw app.conf >seen && echo >>runs"]

[[file]]
path = ".env"
secret = "secret/nas/app"

[[file]]
path = "keys/pw"
secret = "secret/nas/app"
field = "PW"
mode = "0644"

[[file]]
path = "app.conf"
secret = "secret/nas/app"
template = "app.tpl"
delimiters = ["[[", "]]"]
"""
FILES = ".env", "keys/pw", "app.conf"


class Host:
    def __init__(self, server, capfd):
        self.server, self._capfd = server, capfd

    def caveau(self, *arguments, code=0):
        result, output = main(list(arguments)), "".join(self._capfd.readouterr())
        assert result == code, output
        assert "hunter" not in output
        return output

    def join(self, name, folder):
        assert main(["machine", "add", "-field=join_code", f"-read={folder}", name]) == 0
        code = self._capfd.readouterr().out
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(code.encode())))
            self.caveau("machine", "join")

    def sync(self, *arguments, code=0):
        return self.caveau("sync", *arguments, code=code)

    def rotate(self, password, **fields):
        self.server.seed({"secret/nas/app": {"PW": password, "USER_NAME": "ann", **fields}})

    def add_project(self):
        Path("caveau.toml").write_text(PROJECT, "utf-8-sig", newline="\r\n")
        Path("app.tpl").write_text("{{ theirs }} [[ .PW | toJSON ]]\n")
        self.sync("add")

    def statuses(self):
        self._capfd.readouterr()
        code = main(["sync", "status", "-format=json"])
        statuses = [project["status"] for project in json.loads(self._capfd.readouterr().out)["projects"]]
        assert (code == 0) == (set(statuses) == {"current"})
        return statuses


def files_with(password):
    return sum(password in Path(name).read_text() for name in FILES)


def runs():
    return len(Path("runs").read_text())


@pytest.fixture
def host(caveau, tmp_path, monkeypatch, capfd):
    for name, value in (caveau.environment | {"CAVEAU_MACHINES_DIR": str(tmp_path / "machines")}).items():
        monkeypatch.setenv(name, value)
    (tmp_path / "app").mkdir()
    monkeypatch.chdir(tmp_path / "app")
    host = Host(caveau, capfd)
    host.rotate("hunter1")
    host.join("nas", "secret/nas/")
    handler = signal.getsignal(signal.SIGTERM)
    yield host
    signal.signal(signal.SIGTERM, handler)

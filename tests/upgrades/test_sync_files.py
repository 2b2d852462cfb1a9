"""Files that ``caveau sync`` of an earlier release has written."""

import shutil
import subprocess
from pathlib import Path

import pytest
from caveau.tests.delivery.sync.conftest import host as host
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import V0_7, command

KEY, FIELD = Path("keys/pw"), ("-field=PW", "secret/nas/app")


@pytest.fixture
def sync(host):
    return lambda *words, prefix=(): not subprocess.run([*prefix, *CAVEAU, "sync", *words]).returncode


def test_a_directory_that_an_earlier_release_has_created_returns_with_its_mode(sync):
    subprocess.run([*command(V0_7), "sync", "add", f"-file={KEY}", "-mode=0644", *FIELD], check=True)
    mode = KEY.parent.stat().st_mode
    shutil.rmtree(KEY.parent)
    assert sync()
    assert (KEY.read_text(), KEY.parent.stat().st_mode) == ("hunter1", mode)


def test_a_line_break_keeps_its_escape_and_is_otherwise_readable_for_a_shell(host, sync, capfd):
    host.rotate("a\nb")
    subprocess.run([*command(V0_7), "sync", "add", "secret/nas/app"], check=True)
    host.rotate("c\nd", KEY="e\nf")
    assert sync()
    assert r'PW="c\nd"' in Path(".env").read_text().splitlines()  # make and Podman need a single line
    assert 'KEY="e' in Path(".env").read_text()  # PHP's dotenv needs double quotes
    key, warnings = subprocess.check_output(["sh", "-c", '. ./.env; printf %s "$KEY"']), capfd.readouterr().err
    assert (key, "in PW, which systemd" in warnings) == (b"e\nf", True)

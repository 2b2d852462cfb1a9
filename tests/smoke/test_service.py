"""The seal recipes of docs/seal.md and the sandbox, on the service that ``caveau setup`` installs."""

import re
from collections.abc import Iterator

import pytest
from caveau.tests.support.containers import ROOT
from caveau.tests.support.peers import caveau_server

from .conftest import EXECUTABLE
from .installed import Installed, service

pytestmark = [pytest.mark.long, pytest.mark.peer, pytest.mark.timeout(3600)]

MANUAL, HOME_DETAILS = ((ROOT / "docs" / page).read_text() for page in ("seal.md", "details/home.md"))
KEY_FILE, CONFIG = "/etc/caveau/unseal.key", "/etc/caveau/caveau.hcl"
DROP_IN = "/etc/systemd/system/caveau.service.d/override.conf"


@pytest.fixture(scope="module")
def machine(tmp_path_factory) -> Iterator[Installed]:
    with service(EXECUTABLE, tmp_path_factory.mktemp("seals")) as installed:
        installed.run("caveau kv put secret/wifi a=hunter2; systemctl stop caveau; cp -a /etc/caveau /root/config")
        installed.run("cp -a /var/lib/caveau /root/state")
        yield installed


@pytest.fixture
def home(machine: Installed) -> Installed:
    """The machine as it was after the first setup."""
    machine.run(f"""systemctl stop caveau; rm -rf /etc/caveau /var/lib/caveau {DROP_IN}; systemctl daemon-reload
        cp -a /root/config /etc/caveau; cp -a /root/state /var/lib/caveau""")
    machine.restart()
    return machine


def add_to_service(home: Installed, directive: str) -> None:
    home.run(
        f"mkdir -p $(dirname {DROP_IN}); cat >{DROP_IN}; systemctl daemon-reload", f"[Service]\n{directive}\n".encode()
    )


def read_key_from(home: Installed, source: str) -> None:
    home.config.write_text(home.config.read_text().replace(f"file://{KEY_FILE}", source))


def check_maintenance(home: Installed, *, keeps_key_file: bool = False) -> None:
    """Restart, upgrade, check the data, and reset the password."""
    home.restart()
    home.run(f"{EXECUTABLE} setup -yes")
    home.run(f"""caveau operator raft snapshot save a.snap; unset VAULT_TOKEN
        caveau operator verify -config={CONFIG} a.snap; caveau operator validate-config -config={CONFIG}
        systemctl stop caveau; caveau operator repair -dry-run -config={CONFIG}""")
    token = home.variables.pop("VAULT_TOKEN")  # sudo does not pass it on
    try:
        (password,) = re.findall(r"(?m)^Password +(\S+)$", home.run(f"{EXECUTABLE} setup -yes -new-password"))
        home.log_in(password)
        assert home.run("caveau kv get -field=a secret/wifi") == "hunter2"
    finally:
        home.variables["VAULT_TOKEN"] = token
    assert bool(home.run("find /etc/caveau -name unseal.key")) == keeps_key_file
    assert home.run("find /run -name 'caveau-*' ! -path '/run/systemd/propagate/*' ! -name '*.mount'") == ""


def test_key_in_the_tpm(home):
    """The host's key stands in for the TPM."""
    encrypt, remove = re.findall(r"`sudo (systemd-creds .*?|shred .*?)`", MANUAL)
    home.run(encrypt.replace("--with-key=tpm2", "--with-key=host"))
    add_to_service(home, re.findall(r"`(LoadCredentialEncrypted=.*?)`", MANUAL)[0])
    read_key_from(home, "credential://unseal.key")
    home.run(remove)
    check_maintenance(home)


def test_key_on_a_usb_stick(home):
    home.run(f"mkdir -p /media/stick; mv {KEY_FILE} /media/stick")
    read_key_from(home, "file:///media/stick/unseal.key")
    check_maintenance(home)
    home.run(f"rm /media/stick/unseal.key; {EXECUTABLE} setup -yes")


def test_key_in_a_variable(home):
    home.run(f"echo UNSEAL_KEY=$(cat {KEY_FILE}) >/root/caveau.env; rm {KEY_FILE}")
    add_to_service(home, "EnvironmentFile=/root/caveau.env")
    read_key_from(home, "env://UNSEAL_KEY")
    check_maintenance(home)


def test_rotated_key(home):
    commands = re.findall(r"(?m)^(?:sudo cp -p --backup|openssl rand -hex 32 \|).*", HOME_DETAILS)
    home.run("\n".join(commands).replace("sudo ", ""))
    settings = 'current_key_id = "2"\nprevious_key_id = "1"\nprevious_key = "file:///etc/caveau/previous.key"'
    home.config.write_text(re.sub(r'current_key_id *= "1"', settings, home.config.read_text()))
    check_maintenance(home, keeps_key_file=True)


def test_transit_seal(home):
    with home.network(), caveau_server() as other:
        token = home.run(f"""export VAULT_ADDR={other.address} VAULT_TOKEN={other.token}
            caveau secrets enable transit >/dev/null; caveau write -f transit/keys/unseal >/dev/null
            printf 'path "transit/%s/unseal" {{ capabilities = ["update"] }}\\n' encrypt decrypt |
                caveau policy write unseal - >/dev/null
            caveau token create -orphan -period=24h -policy=unseal -field=token""")
        add_to_service(home, f"Environment=VAULT_TOKEN={token}")
        seal = f"""seal "transit" {{
            address    = "{other.address}"
            key_name   = "unseal"
            mount_path = "transit/"
            priority   = 2
        }}\n"""
        config = home.config.read_text()
        home.config.write_text(config.replace('seal "static" {', f'{seal}seal "static" {{\npriority = 1'))
        home.restart()
        home.run("""is_wrapped() { caveau read -format=raw sys/seal-backend-status | grep 'fully_wrapped": *true'; }
            eventually is_wrapped""")
        home.config.write_text(re.sub(r'(?ms)^seal "static" \{.*?^\}\n', seal, config))
        home.run(f"rm {KEY_FILE}")
        check_maintenance(home)


def test_snapshots_that_a_restart_would_delete_are_reported(home):
    write = "caveau write sys/storage/raft/snapshot-auto/config/other storage_type=local interval=24h file_prefix=other"
    problems = "caveau read -format=raw sys/problems"
    assert "systemd deletes" in home.run(f"{write} path_prefix=/var/tmp/snapshots")
    assert "systemd deletes the snapshots in /var/tmp/snapshots" in home.run(problems)
    assert "systemd deletes" not in home.run(f"{write} path_prefix=/var/lib/caveau/other; {problems}")

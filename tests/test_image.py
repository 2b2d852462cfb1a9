"""The image is a drop-in replacement in compose services that were written for Vault's image."""

import json
import re
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest
from caveau.storage.location import FIRST_STATE_FILE_NAME
from caveau.tests.support.containers import ROOT, Composition

pytestmark = [pytest.mark.peer, pytest.mark.slow]

CONFIG = """
storage "file" {
  path = "/vault/file"
}
listener "tcp" {
  address     = "0.0.0.0:8200"
  tls_disable = 1
}
"""
AGENT = {
    "vault": {"address": "http://nothing:8200"},
    "listener": [{"tcp": {"address": "0.0.0.0:8200", "tls_disable": True}}],
}
SERVICES = """
services:
  nothing:
    environment:
      - VAULT_DEV_ROOT_TOKEN_ID=plum
  other:
    environment: {VAULT_DEV_ROOT_TOKEN_ID: plum, VAULT_DEV_LISTEN_ADDRESS: "0.0.0.0:8300"}
    command: server -dev
  confined:
    environment: {VAULT_DEV_ROOT_TOKEN_ID: plum}
    cap_drop: [ALL]
  named:
    command: vault server -config=/vault/config/vault.hcl
    volumes: [FOLDER/config:/vault/config, FOLDER/named:/vault/file]
  entrypoint:
    entrypoint: vault server -config=/vault/config
    volumes: [FOLDER/config:/vault/config, FOLDER/entrypoint:/vault/file]
  shell:
    command: [sh, -c, "exec vault server -config /vault/config/vault.hcl"]
    volumes: [FOLDER/config:/vault/config:ro]
  unprivileged:
    command: server
    user: "1000:1000"
    volumes: [FOLDER/config:/vault/config:ro, FOLDER/unprivileged:/vault/file]
  pod:  # of HashiCorp's chart
    entrypoint: [/bin/sh, -ec]
    command:
      - cp /vault/config/vault.hcl /tmp/pod.hcl;
        /usr/local/bin/docker-entrypoint.sh vault server -config=/tmp/pod.hcl
    user: "100:1000"
    environment: {HOME: /home/vault, SKIP_CHOWN: "true", SKIP_SETCAP: "true"}
    volumes: [FOLDER/config:/vault/config, FOLDER/pod:/vault/file]
  injected:  # by HashiCorp's agent injector
    entrypoint: [/bin/sh, -ec]
    command:
      - echo $${VAULT_CONFIG?} | base64 -d > /tmp/config.json && vault agent -config=/tmp/config.json
    user: "100:1000"
    environment: {VAULT_CONFIG: AGENT}
"""


@pytest.fixture
def text() -> str:
    return SERVICES.replace("AGENT", b64encode(json.dumps(AGENT).encode()).decode())


@pytest.fixture
def running(tmp_path: Path, text: str) -> Iterator[Composition]:
    """The running services of a compose file. The directories belong to root, as if Docker had created them."""
    for name in ("config", "named", "entrypoint", "unprivileged", "pod"):
        (tmp_path / name).mkdir()
    for name in ("unprivileged", "pod"):
        (tmp_path / name).chmod(0o777)
    (tmp_path / "config" / "vault.hcl").write_text(CONFIG)
    composition = Composition(tmp_path, "", text.replace("FOLDER", str(tmp_path)))
    try:
        composition.create_network()
        composition.up(*composition.services)
        yield composition
    finally:
        composition.down()
        print(composition.logs())  # shown if the test fails


def test_all_usual_commands_start_a_server(running: Composition) -> None:
    for name, service in running.services.items():
        address = f"http://{service.address}:{8300 if name == 'other' else 8200}"
        is_dev = name in ("nothing", "other", "confined", "injected")  # The injected agent proxies to a dev server.
        status = ("vault", "status", f"-address={address}")
        running.until(lambda s=service, c=0 if is_dev else 2, status=status: s.exec(*status)[0] == c)
        if is_dev:
            code, out = service.exec("vault", "login", f"-address={address}", "plum")
            assert code == 0, out
            assert service.exec("vault", "token", "lookup", f"-address={address}")[0] == 0


FIXTURE_ENTRYPOINT = re.findall(r"docker run .*--entrypoint=(\S+)", (ROOT / "docs/details/testing.md").read_text())
FIXTURE_SERVICE = f"""
services:
  fixture:
    entrypoint: {FIXTURE_ENTRYPOINT}
    command: server -dev -dev-no-store-token -dev-cluster-json=/shared/cluster.json
    volumes: [FOLDER/named:/shared]
"""


@pytest.mark.parametrize("text", [FIXTURE_SERVICE], ids=["testing.md"])
def test_the_container_of_the_fixture_can_write_to_a_directory_of_root(running: Composition, tmp_path: Path) -> None:
    cluster_file = tmp_path / "named" / "cluster.json"
    running.until(cluster_file.exists)
    assert cluster_file.stat().st_uid == 0


DOCKER_DOCS = (ROOT / "docs" / "docker.md").read_text()


@pytest.mark.parametrize("text", re.findall(r"(?s)```yaml\n(services:.*?)```", DOCKER_DOCS), ids=["docker.md"])
def test_the_documented_service_keeps_its_data(running: Composition) -> None:
    vault = running.services["vault"]
    running.until(lambda: vault.exec("vault", "status")[0] == 2)
    code, out = vault.exec("vault", "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json")
    assert code == 0, out
    init_result = json.loads(out)
    vault.environment["VAULT_TOKEN"] = init_result["root_token"]
    for _ in range(2):
        assert vault.exec("vault", "operator", "unseal", init_result["unseal_keys_b64"][0])[0] == 0
        running.until(lambda: vault.exec("vault", "secrets", "list")[0] == 0)
        vault.exec("vault", "secrets", "enable", "-path=kept", "kv")
        assert "kept/" in vault.exec("vault", "secrets", "list")[1]
        assert vault.stop() == 0
        running.up("vault")
        running.until(lambda: vault.exec("vault", "status")[0] == 2)


LOST_CONFIGURATION = """
services:
  nothing:
    volumes: [FOLDER/named:/var/lib/caveau]
  explicit:
    command: server -dev
    volumes: [FOLDER/named:/var/lib/caveau]
"""


@pytest.mark.parametrize("text", [LOST_CONFIGURATION], ids=["volume"])
def test_only_an_explicit_dev_server_starts_on_a_volume_with_data(running: Composition, tmp_path: Path) -> None:
    implicit, explicit = running.services["nothing"], running.services["explicit"]

    def restart(service) -> None:
        running.until(lambda: service.exec("vault", "status")[0] == 0)
        assert service.stop() == 0
        running.up(service.name)

    running.until((tmp_path / "named" / ".vault-token").exists)
    restart(implicit)  # The token file of a dev server is no store.
    running.until(lambda: implicit.exec("vault", "status")[0] == 0)
    (tmp_path / "named" / "data").mkdir()
    (tmp_path / "named" / "data" / FIRST_STATE_FILE_NAME).touch()
    restart(explicit)
    running.until(lambda: explicit.exec("vault", "status")[0] == 0)
    assert implicit.stop() == 0
    assert implicit.run(running.volumes, tmp_path / "refusal.log") == 1
    assert "/etc/caveau has no configuration" in (tmp_path / "refusal.log").read_text()

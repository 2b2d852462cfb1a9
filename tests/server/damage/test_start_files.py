"""The scrub reports the files outside the storage without which the server would not start again."""

import asyncio
import os

import pytest
from caveau.server.config import load
from caveau.server.core import Core
from caveau.server.damage.start_files import check_start_files
from caveau.server.process.parts import make_seal
from caveau.server.seal.init import initialize
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually

CONFIG = """
storage "inmem" {{}}
listener "tcp" {{
  address = "127.0.0.1:0"
  tls_cert_file = "{0}/tls.crt"
  tls_key_file = "{0}/tls.key"
}}
seal "static" {{
  {1}
}}
"""


def check(config, stored_root):
    return asyncio.run(check_start_files(config, stored_root))


@pytest.fixture
def config(tmp_path):
    files = CertificateAuthority(tmp_path).issue("server")
    (tmp_path / "tls.crt").write_bytes(files.cert.read_bytes())
    (tmp_path / "tls.key").write_bytes(files.key.read_bytes())
    (tmp_path / "seal.key").write_text("7" * 64)
    (tmp_path / "new.key").write_text("8" * 64)
    seal = f'current_key_id = "1"\ncurrent_key = "file://{tmp_path}/seal.key"'
    (tmp_path / "server.hcl").write_text(CONFIG.format(tmp_path, seal))
    return load([str(tmp_path / "server.hcl")])


@pytest.fixture
def stored_root(config):
    return asyncio.run(make_seal(config).wrap(bytes(32)))


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("seal.key", bytes(4)),
        ("seal.key", b"7" * 63 + b"6"),
        ("seal.key", None),
        ("server.hcl", bytes(4)),
        ("tls.crt", bytes(4)),
        ("tls.key", None),
    ],
)
def test_a_damaged_file_is_named(config, stored_root, tmp_path, name, content):
    assert check(config, stored_root) == {}
    file = tmp_path / name
    file.unlink() if content is None else file.write_bytes(content)
    (cause,) = check(config, stored_root).values()
    assert str(file) in cause
    assert "7777777" not in cause


def test_a_prepared_key_rotation_is_no_damage(config, stored_root, tmp_path):
    (tmp_path / "seal.key").rename(tmp_path / "old.key")
    seal = (
        f'current_key_id = "2"\ncurrent_key = "file://{tmp_path}/new.key"\n'
        f'previous_key_id = "1"\nprevious_key = "file://{tmp_path}/old.key"'
    )
    (tmp_path / "server.hcl").write_text(CONFIG.format(tmp_path, seal))
    assert check(config, stored_root) == {}


@pytest.mark.parametrize("name", ["seal.key", "server.hcl", "tls.key"])
def test_a_pipe_is_not_read_again(config, stored_root, tmp_path, name):
    (tmp_path / name).unlink()
    os.mkfifo(tmp_path / name)
    assert check(config, stored_root) == {}


async def test_the_problem_ends_when_the_new_key_of_a_seal_is_accepted(tmp_path):
    def block(name, priority):
        key = f'current_key_id = "1"\ncurrent_key = "file://{tmp_path}/{name}.key"'
        return f'seal "static" {{\nname = "{name}"\npriority = {priority}\n{key}\n}}\n'

    def configure(second_key):
        (tmp_path / "a.key").write_text("7" * 64)
        (tmp_path / "b.key").write_text(second_key)
        (tmp_path / "server.hcl").write_text('storage "inmem" {}\n' + block("a", 1) + block("b", 2))
        config = load([str(tmp_path / "server.hcl")])
        return config, make_seal(config)

    server = Server()
    config, seal = await asyncio.to_thread(configure, "8" * 64)
    server.core = Core(config, server.store, seal, clock=server.clock)
    server.root = (await initialize(server.core.seal, recovery_shares=1, recovery_threshold=1))["root_token"]
    await server.seal()
    config, seal = await asyncio.to_thread(configure, "9" * 64)
    server.core = core = Core(config, server.store, seal, clock=server.clock)
    await core.seal.auto_unseal()
    await core.seal.maintain()
    await core.storage_monitor.verify()
    assert {problem.kind for problem in core.problems.current()} == {"seal", "start_files"}
    await server.call("update", "sys/rotate/root")
    await core.seal.maintain()
    await eventually(lambda: not core.problems.current())
    await server.seal()

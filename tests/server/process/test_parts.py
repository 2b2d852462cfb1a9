"""A configuration passes validation only if a server can be built from it."""

import asyncio

import pytest
from caveau.server.config import ConfigError, check, load
from caveau.server.process.parts import check_audits, find_config_errors, make_seal, make_store

LISTENER = 'listener "tcp" {\n tls_disable = 1\n}\n'
SQLITE = 'storage "sqlite" { path = "data" }\n'


@pytest.fixture
def configured(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def configured(text: str):
        (tmp_path / "f").write_text(text)
        return check(load(["f"], {}))

    return configured


def make_all(config) -> None:
    make_store(config.storage)
    make_seal(config)
    check_audits(config)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('storage "consul" {}', 'f:4: storage "consul" is not installed; available types: inmem'),
        ('storage "sqlite" { file = "a" }', 'f:4: storage "sqlite" requires path'),
        ('storage "raft" { path = "a" node_id = "a b" }', "f:4: node_id must consist of up to 64 letters"),
        (SQLITE + 'seal "alicloudkms" {}', 'f:5: seal "alicloudkms" is not installed; available types: '),
        (SQLITE + 'audit "file" "a" {}', "f:5: file_path is required"),
        (SQLITE + 'audit "smoke" "a" {}', 'f:5: audit "smoke" is not installed'),
        (
            SQLITE + 'audit "file" "a" { options { file_path = "a" prefix = "b" } }',
            "f:5: audit log prefixing is not allowed",
        ),
    ],
)
def test_problems_are_the_errors_with_which_a_server_would_not_start(configured, tmp_path, text, problem):
    config = configured(LISTENER + text)
    with pytest.raises(ConfigError) as error:
        make_all(config)
    assert list(find_config_errors(config)) == [str(error.value)]
    assert str(error.value).startswith(problem)
    assert [file.name for file in tmp_path.iterdir()] == ["f"]


def test_ciphers_are_checked_without_certificates(configured):
    tls = 'listener "tcp" {\n tls_cert_file = "c"\n tls_key_file = "k"\n tls_cipher_suites = "TLS_ROT13"\n}'
    (problem,) = find_config_errors(configured(SQLITE + tls))
    assert "TLS_ROT13 is not one of" in problem


def test_missing_environment_variables_are_no_problem(configured):
    seal = 'seal "transit" {\n address = "https://a"\n mount_path = "transit"\n}'
    config = configured(f'{LISTENER}storage "postgresql" {{}}\n{seal}')
    assert list(find_config_errors(config)) == []
    with pytest.raises(ConfigError, match="needs key_name"):
        make_seal(config)
    with pytest.raises(ConfigError, match="needs connection_url"):
        make_store(config.storage)


def test_files_may_be_on_another_machine(configured):
    join = 'retry_join { leader_api_addr = "https://a" leader_ca_cert_file = "/none.pem" }'
    config = configured(f'{LISTENER}storage "raft" {{ path = "a" {join} }}')
    assert list(find_config_errors(config)) == []
    with pytest.raises(ConfigError, match=r"/none\.pem|No such file"):
        make_store(config.storage)


def test_file_storage_uses_sqlite_in_that_directory(configured, tmp_path):
    config = configured(LISTENER + 'storage "file" { path = "data" }')
    assert list(find_config_errors(config)) == []
    store = make_store(config.storage)

    async def use() -> None:
        await store.open()
        await store.commit({"a": b"1"})
        await store.close()

    asyncio.run(use())
    assert (tmp_path / "data" / "caveau.sqlite3").exists()


@pytest.mark.parametrize(("store", "file"), [("file", "core/_keyring"), ("raft", "vault.db")])
def test_a_directory_with_vault_data_is_rejected(configured, tmp_path, store, file):
    config = configured(LISTENER + f'storage "{store}" {{ path = "data" }}')
    (tmp_path / "data" / file).parent.mkdir(parents=True)
    (tmp_path / "data" / file).touch()
    with pytest.raises(ConfigError, match=r"data contains Vault or OpenBao data: .*caveau operator adopt"):
        make_store(config.storage)

"""Parsing and validation of the ``storage "raft"`` block."""

from pathlib import Path

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.cluster.settings import JoinTarget, Settings


def test_directives():
    settings = Settings.from_options({
        "path": "/data", "node_id": "a-1", "performance_multiplier": "5", "retry_join_as_non_voter": "true",
        "trailing_logs": "10000",
        "retry_join": orjson.dumps([
            {"leader_api_addr": "https://a:8200", "leader_ca_cert": "PEM"},
            {"auto_join": "vault.svc", "auto_join_port": 18200, "auto_join_scheme": "http"},
        ]).decode(),
    })  # fmt: skip
    assert settings == Settings(
        path=Path("/data"), node_id="a-1", performance_multiplier=5.0, non_voter=True,
        retry_join=(
            JoinTarget(leader_api_addr="https://a:8200", leader_ca_cert="PEM"),
            JoinTarget(auto_join="vault.svc", auto_join_port=18200, auto_join_scheme="http"),
        ),
    )  # fmt: skip
    assert Settings.from_options({"path": "/data", "performance_multiplier": "0"}).performance_multiplier == 1.0


@pytest.mark.advisory("HCSEC-2026-55", "CVE-2026-92735")
@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({}, "requires path"),
        ({"path": "/d", "node_id": "a b"}, "node_id"),
        ({"path": "/d", "node_id": "a" * 65}, "node_id"),
        ({"path": "/d", "performance_multiplier": "11"}, "between 1 and 10"),
        ({"path": "/d", "performance_multiplier": "x"}, "could not convert"),
        ({"path": "/d", "retry_join": '[{"leader_api_addr": "a", "auto_join": "b"}]'}, "exactly one of"),
        ({"path": "/d", "retry_join": "[{}]"}, "exactly one of"),
        ({"path": "/d", "retry_join": '[{"auto_join": "provider=k8s"}]'}, "DNS name"),
        ({"path": "/d", "retry_join": '[{"auto_join": "a", "auto_join_port": "70000"}]'}, "not a port"),
        ({"path": "/d", "retry_join": '[{"auto_join": "a", "auto_join_scheme": "ftp"}]'}, "http or https"),
        ({"path": "/d", "retry_join": '[{"leader_api_addr": "a", "leader_client_cert": "b"}]'}, "must be set together"),
        ({"path": "/d", "retry_join": '[{"leader_api_addr": "a", "leader_ca_cert_file": "/none"}]'}, "No such file"),
    ],
)
def test_invalid_settings_are_reported(options, problem):
    with pytest.raises(InvalidRequest, match=problem):
        Settings.from_options(options)


def test_unknown_settings_are_ignored_with_a_warning(caplog):
    options = {"path": "/d", "pth": "x", "retry_join": '[{"leader_api_addr": "a", "color": "b"}]'}
    assert Settings.from_options(options).retry_join == (JoinTarget(leader_api_addr="a"),)
    assert caplog.messages == [
        'storage "raft": ignoring unknown setting pth',
        "retry_join: ignoring unknown setting color",
    ]


def test_certificates_come_from_files_and_stay_out_of_reprs(tmp_path):
    (tmp_path / "key").write_text("SECRET\n")
    target = JoinTarget.from_options({"leader_api_addr": "a", "leader_client_cert": "C",
                            "leader_client_key_file": str(tmp_path / "key")})  # fmt: skip
    assert target.leader_client_key == "SECRET"
    assert "SECRET" not in repr(target)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_token_file_from_windows(tmp_path, encoding):
    file = tmp_path / "token"
    file.write_bytes("cj.abc\r\n".encode(encoding))
    target = {"leader_api_addr": "http://a", "join_token_file": str(file)}
    assert JoinTarget.from_options(target).join_token == "cj.abc"
    file.write_bytes(b"\xff\x00\xff")
    with pytest.raises(InvalidRequest, match=f"join_token_file: {file} is not UTF-8 text"):
        JoinTarget.from_options(target)


def test_a_node_without_an_id_generates_and_stores_one(tmp_path):
    settings = Settings.from_options({"path": str(tmp_path / "data")})
    node_id = settings.resolve_node_id()
    assert len(node_id) == 36
    assert settings.resolve_node_id() == node_id
    named = Settings.from_options({"path": str(tmp_path), "node_id": "x"})
    assert named.resolve_node_id() == "x"
    assert (tmp_path / "node-id").read_text() == "x\n"  # where `operator raft recover` looks

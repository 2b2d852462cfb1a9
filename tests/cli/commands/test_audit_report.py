"""``caveau audit report`` on files and on standard input."""

import json

import pytest
from caveau.tests.server.audit.anomalies.entries import START, line
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server


def test_the_readers_of_a_secret_are_listed(caveau, tmp_path):
    (tmp_path / "log").write_bytes(line() + line(START + 60, "userpass-bob", remote_address="10.0.0.2") + b"torn")
    result = caveau("audit", "report", "-path=secret/x", str(tmp_path / "log"))
    assert result.code == 0
    assert [row.split() for row in result.out.splitlines()[2:]] == [
        ["2025-06-15T15:07:40Z", "userpass-bob", "10.0.0.2", "1"],
        ["2025-06-15T15:06:40Z", "userpass-alice", "10.0.0.1", "1"],
    ]
    assert f"{tmp_path / 'log'}:3: no JSON" in result.err
    result = caveau("audit", "report", "-format=json", "-path=/v1/secret/x", "-", stdin=line())
    assert json.loads(result.out)["readers"][0]["identity"] == "userpass-alice"


def test_a_report_without_readers_states_when_the_log_starts(caveau):
    """The log may have been enabled only recently, and a path without its mount matches nothing."""
    for path, suffix in {"secret/y": "", "y": " The path of a secret begins with its mount"}.items():
        result = caveau("audit", "report", f"-path={path}", "-", stdin=line(START + 60) + line())
        assert result.out.startswith(f"This log has no read of {path} since its start (2025-06-15T15:06:40Z).{suffix}")


def test_unusual_requests_are_listed(caveau):
    usual = [line(START + hour * 3600 + n, path=f"secret/data/{n}") for hour in range(80) for n in range(3)]
    log = b"".join([*usual, line(START + 80 * 3600, path="secret/data/payments")])
    result = caveau("audit", "report", "-", stdin=log)
    assert result.out.splitlines()[2].endswith(
        "read secret/data/payments for the first time, after reading only 3 others since 2025-06-15"
    )
    findings = json.loads(caveau("audit", "report", "-format=json", "-", stdin=log).out)["findings"]
    assert [(finding["kind"], finding["identity"]) for finding in findings] == [("path", "userpass-alice")]
    result = caveau("audit", "report", "-learning-period=100h", "-", stdin=log)
    assert result.out == "No anomalies found in 241 entries.\n"


@pytest.mark.parametrize("content", [b"", b"not a log\n"])
def test_input_that_is_not_an_audit_log_is_reported(caveau, content):
    result = caveau("audit", "report", "-", stdin=content)
    assert result.code == 1
    assert "No audit entries found." in result.err


def entry(**changes):
    return json.dumps(json.loads(line()) | changes).encode() + b"\n"


def readers(caveau, log, path="secret/x"):
    return json.loads(caveau("audit", "report", "-format=json", f"-path={path}", "-", stdin=log).out)["readers"]


@pytest.mark.parametrize("mount", ["secret/", "team/secret/", ""], ids=["caveau", "openbao", "old vault"])
def test_every_spelling_of_a_path_finds_its_reader(caveau, mount):
    log = line(namespace={"id": "a", "path": "team/"}, mount_point=mount)
    for path in ("team/secret/x", "+/secret/x", "team/+/x", "+/+/x*", "team/secret/data/x", "team/"):
        assert readers(caveau, log, path), path
    assert not readers(caveau, log)


@pytest.mark.parametrize(
    "data",
    [{"http_status_code": "hmac-sha256:01"}, {"http_status_code": 404, "a": "b"}, {"data": None, "metadata": "a"}],
)
def test_the_fields_of_a_secret_cannot_hide_its_reads(caveau, data):
    assert readers(caveau, entry(response={"data": data}))


def test_a_held_request_is_no_read(caveau):
    request = json.loads(line())["request"] | {"wrap_ttl": 60}
    for wrap_info, count in (({"ttl": 60}, 1), ({"ttl": 86400}, 0), ({"ttl": 60, "awaits_approval": True}, 0)):
        assert len(readers(caveau, entry(request=request, response={"wrap_info": wrap_info}))) == count


def test_a_child_token_cannot_rename_its_user(caveau):
    login = {"client_token": "a", "entity_id": "e1", "display_name": "userpass-alice"}
    child = entry(auth=login | {"display_name": "token-bob", "metadata": {"role_name": "ci"}})
    assert [(each["identity"], each["reads"]) for each in readers(caveau, entry(auth=login) + child)] == [
        ("userpass-alice", 2)
    ]
    assert "token-bob of entity e1 " in caveau("audit", "report", "-path=secret/x", "-", stdin=child).out


def test_names_and_paths_cannot_control_the_terminal(caveau):
    log = line(name="a\x1b[2J") + 20 * line(path="secret/\x9b2J", error="permission denied")
    for flags, text in ((["-path=secret/x"], r"a\x1b[2J"), ([], r"secret/\x9b2J")):
        assert text in caveau("audit", "report", *flags, "-", stdin=log).out


@pytest.mark.parametrize(
    ("path", "log", "text"),
    [
        ("secret/y", line() + b"torn\n", "skipped lines may contain some"),
        ("secret/y", line() + b"2025-06-15T15:06:40Z stdout P {", "skipped lines may contain some"),
        ("secret/y", line() + b'{"time":"a","type":"request","auth":{"time":"a","type":"response","a":1}\n', "skipped"),
        ("*/x", line(), "wildcard only at the end"),
        ("secret/x", entry(type="request"), "no response entries"),
    ],
)
def test_a_report_without_readers_says_what_it_cannot_know(caveau, path, log, text):
    output = caveau("audit", "report", f"-path={path}", "-", stdin=log).out
    assert text in output


@pytest.mark.parametrize(
    ("limit", "flags", "warning"),
    [("access.MAX_READERS", ["-path=secret/x"], "most recent readers"), ("detector.MAX_CLIENTS", [], "not checked")],
)
def test_a_report_says_what_it_has_cut(caveau, monkeypatch, limit, flags, warning):
    monkeypatch.setattr(f"caveau.server.audit.anomalies.{limit}", 1)
    result = caveau("audit", "report", "-format=json", *flags, "-", stdin=line() + line(name="userpass-bob"))
    assert json.loads(result.out)["truncated"]
    assert warning in result.err


@pytest.mark.parametrize(("path", "count"), [("auth/userpass/login/ann", 1), ("auth/userpass/users/ann", 0)])
def test_failed_logins_count_whichever_tokens_they_carry(caveau, path, count):
    log = b"".join(line(name=f"token-{number}", path=path, error="invalid request") for number in range(20))
    assert len(json.loads(caveau("audit", "report", "-format=json", "-", stdin=log).out)["findings"]) == count


def test_a_check_out_is_a_read_of_its_library(caveau):
    log = line(operation="update", path="ldap/library/ops/check-out", mount_point="ldap/")
    for path in ("ldap/library/ops", "ldap/library/ops/check-out", "ldap/"):
        assert readers(caveau, log, path)
    assert not readers(caveau, log.replace(b"check-out", b"check-in"), "ldap/")


def test_only_the_flag_makes_the_path_relative_to_a_namespace(caveau, monkeypatch, tmp_path):
    log = line(namespace={"id": "a", "path": "team/"}) + line(name="userpass-bob")
    (tmp_path / "log").write_bytes(log)
    monkeypatch.setenv("VAULT_NAMESPACE", "team")

    def report(*flags):
        result = json.loads(caveau("audit", "report", "-format=json", *flags, str(tmp_path / "log")).out)
        return [each["identity"] for each in result["readers"]], " ".join(result["notes"])

    for flags in (["-namespace=team"], []):
        assert report(*flags, "-path=team/secret/x") == (["userpass-alice"], "")
    assert report("-namespace=team", "-path=secret/x") == (["userpass-alice"], "")
    identities, notes = report("-path=secret/x")
    assert identities == ["userpass-bob"]
    assert "-path=team/secret/x" in notes


def test_moves_and_times_without_auditing_are_named(caveau, tmp_path):
    def report(path):
        return caveau("audit", "report", f"-path={path}", str(tmp_path / "log")).out

    device = {"type": "file", "options": {"file_path": str(tmp_path / "log")}}
    with caveau_server() as server:
        api = Api(server)
        api.write("sys/audit/file", device)
        for name in ("home/wlan", "home/door", "other"):
            api.write(f"secret/data/{name}", {"data": {"a": "b"}})
        api.write("sys/move", {"from": "secret/home/", "to": "secret/house/"})
        api.write("sys/move", {"from": "secret/other", "to": "secret/unmoved", "dry_run": True})
        _, note = report("secret/house/wlan").splitlines()
        assert note.startswith("secret/data/home/wlan was moved to secret/data/house/wlan at ")
        assert len(report("secret/unmoved").splitlines()) == 1
        api.write("sys/remount", {"from": "secret", "to": "kv"})
        assert report("kv/other").endswith("These mounts have no later request: secret/\n")
        api.read("kv/config")
        assert report("kv/other").splitlines()[1].startswith("The mount secret/ was moved to kv/.")
        api.require("DELETE", "sys/audit/file")
        api.write("sys/audit/file", device)
        assert "the reads while it was disabled are missing" in report("kv/other")

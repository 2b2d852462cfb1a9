"""``kv`` cases that the comparison with the reference CLI does not cover: terminals, wrapping, and tokens without the
patch capability.
"""

import re
import sys

import pytest

from ..conftest import Runner
from ..stub import Stub, StubResponse, serving

MOUNT = StubResponse(200, {"data": {"path": "secret/", "options": {"version": "2"}}})
OLD_MOUNT = StubResponse(200, {"data": {"path": "secret/", "options": {"version": "1"}}})
CURRENT = StubResponse(200, {"data": {"data": {"user": "u", "password": "p", "host": "h"}, "metadata": {"version": 3}}})
WRITTEN = StubResponse(200, {"data": {"version": 4}})


def run(caveau: Runner, stub: Stub, *argv: str) -> tuple[int, str, str]:
    return caveau(*argv[:2], f"-address={stub.address}", *argv[2:])


def at_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True, raising=False)


def test_a_space_at_the_end_is_part_of_a_name(caveau: Runner) -> None:
    with serving(MOUNT, CURRENT) as stub:
        for argv in (("-mount=secret", "app "), ("secret/app ",)):
            assert run(caveau, stub, "kv", "get", "-field=user", *argv) == (0, "u", "")
            assert stub.requests[-1].path == "/v1/secret/data/app%20"
            stub.responses = [MOUNT, CURRENT]


def test_a_path_cannot_escape_the_data_prefix(caveau: Runner) -> None:
    """Deleting the metadata would delete all versions."""
    with serving(MOUNT, StubResponse(204)) as stub:
        assert run(caveau, stub, "kv", "delete", "-mount=secret", "../metadata/app")[0] == 0
    assert (stub.requests[-1].method, stub.requests[-1].path) == ("DELETE", "/v1/secret/data/metadata/app")


@pytest.mark.parametrize("action", ["delete", "undelete", "destroy"])
def test_empty_versions_do_not_mean_the_latest_version(caveau: Runner, action: str) -> None:
    """This happens with ``-versions="$VERSIONS"`` if the variable is unset."""
    with serving(MOUNT) as stub:
        code, _, err = run(caveau, stub, "kv", action, "-versions=", "secret/app")
    assert (code, "No version" in err) == (1, True)
    assert all(request.method == "GET" for request in stub.requests)


def test_put_warns_about_dropped_keys_at_a_terminal(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    at_terminal(monkeypatch)
    with serving(MOUNT, WRITTEN, CURRENT) as stub:
        code, _, err = run(caveau, stub, "kv", "put", "secret/db", "password=new")
    assert code == 0
    assert "no longer has: host, user." in err
    assert [request.method for request in stub.requests] == ["GET", "PUT", "GET"]
    assert "u" not in err.split(":")[0]


def test_put_does_not_warn_if_no_keys_are_dropped(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    at_terminal(monkeypatch)
    with serving(MOUNT, WRITTEN, CURRENT) as stub:
        assert run(caveau, stub, "kv", "put", "secret/db", "password=n", "user=u", "host=h", "x=y")[2] == ""
    with serving(MOUNT, WRITTEN, StubResponse(403, {"errors": ["permission denied"]})) as stub:
        assert run(caveau, stub, "kv", "put", "secret/db", "password=new")[::2] == (0, "")
    with serving(OLD_MOUNT, StubResponse(200, {"data": {"a": 1}}), StubResponse(204)) as stub:
        assert "no longer has: a." in run(caveau, stub, "kv", "put", "secret/db", "b=1")[2]


def test_put_sends_no_extra_request_without_a_terminal(caveau: Runner) -> None:
    with serving(MOUNT, WRITTEN) as stub:
        code, _, err = run(caveau, stub, "kv", "put", "secret/db", "password=new")
    assert (code, err) == (0, "")
    assert [request.method for request in stub.requests] == ["GET", "PUT"]


@pytest.mark.parametrize("status", [403, 405])
def test_patch_reads_and_writes_where_it_may_not_patch(caveau: Runner, status: int) -> None:
    with serving(MOUNT, StubResponse(status, {"errors": ["no"]}), CURRENT, WRITTEN) as stub:
        code, _, _ = run(caveau, stub, "kv", "patch", "-remove-data=host", "secret/db", "password=new")
    assert code == 0
    assert stub.requests[-1].body == {"data": {"user": "u", "password": "new"}, "options": {"cas": 3}}


def test_patch_by_method_does_not_fall_back(caveau: Runner) -> None:
    with serving(MOUNT, StubResponse(403, {"errors": ["no"]})) as stub:
        assert run(caveau, stub, "kv", "patch", "-method=patch", "secret/db", "a=b")[0] == 2
    assert len(stub.requests) == 2


def test_rollback_to_a_version_with_a_future_deletion_time(caveau: Runner) -> None:
    """Every version has one where ``delete_version_after`` is set."""
    expiring = {"data": {"data": {"user": "u"}, "metadata": {"version": 1, "deletion_time": "2999-01-01T00:00:00Z"}}}
    with serving(MOUNT, CURRENT, StubResponse(200, expiring), WRITTEN) as stub:
        assert run(caveau, stub, "kv", "rollback", "-version=1", "secret/db")[0] == 0
    assert stub.requests[-1].body == {"data": {"user": "u"}, "options": {"cas": 3}}


def test_a_wrapped_secret_is_shown_as_such(caveau: Runner) -> None:
    wrapped = StubResponse(200, {"wrap_info": {"token": "hvs.w", "ttl": 60, "creation_path": "secret/data/db"}})
    with serving(MOUNT, wrapped) as stub:
        code, out, _ = run(caveau, stub, "kv", "get", "-wrap-ttl=60", "-field=wrapping_token", "secret/db")
        assert (code, out) == (0, "hvs.w")
    assert "x-vault-wrap-ttl" not in stub.requests[0].headers  # the mount lookup must not be wrapped
    assert stub.requests[1].headers["x-vault-wrap-ttl"] == "1m0s"


def test_a_secret_that_waits_for_an_approval_is_not_called_missing(caveau: Runner) -> None:
    waiting = StubResponse(200, {"wrap_info": {"token": "hvs.w", "ttl": 60, "creation_path": "secret/data/db"}})
    with serving(MOUNT, waiting) as stub:
        assert "the response is wrapped" in run(caveau, stub, "kv", "get", "-field=user", "secret/db")[2]
    with serving(MOUNT, StubResponse(403, {"errors": ["no"]}), waiting) as stub:
        assert "needs an approval" in run(caveau, stub, "kv", "patch", "secret/db", "a=b")[2]
    with serving(MOUNT, waiting) as stub:
        assert "needs an approval" in run(caveau, stub, "kv", "rollback", "-version=1", "secret/db")[2]


def test_a_server_that_knows_no_mounts_endpoint_is_version_1(caveau: Runner) -> None:
    with serving(StubResponse(404, {"errors": []}), StubResponse(200, {"data": {"a": "1"}})) as stub:
        assert run(caveau, stub, "kv", "get", "-field=a", "secret/db")[:2] == (0, "1")
    assert stub.requests[1].path == "/v1/secret/db"


def test_mount_in_the_middle_of_a_path(caveau: Runner) -> None:
    nested = StubResponse(200, {"data": {"path": "team/kv/", "options": {"version": "2"}}})
    with serving(nested, CURRENT) as stub:
        assert run(caveau, stub, "kv", "get", "-field=user", "team/kv/team/kv/x")[1] == "u"
    assert stub.requests[1].path == "/v1/team/kv/data/team/kv/x"


def test_the_metadata_show_who_has_written_a_version(caveau: Runner) -> None:
    actor = {"operation": "create", "actor": "userpass-ann"}
    metadata = StubResponse(
        200, {"data": {"last_updated_by": actor, "versions": {"1": {"created_by": actor, "deleted_by": None}}}}
    )
    with serving(MOUNT, metadata) as stub:
        _, out, _ = caveau("kv", "metadata", "get", f"-address={stub.address}", "secret/app")
    assert 'created_by    {"actor":"userpass-ann","operation":"create"}\n' in out
    assert "deleted_by    <nil>\n" in out


def test_a_destroyed_version_shows_its_metadata_only(caveau: Runner) -> None:
    gone = StubResponse(404, {"data": {"data": None, "metadata": {"destroyed": True, "version": 1}}})
    with serving(MOUNT, gone) as stub:
        code, out, _ = run(caveau, stub, "kv", "get", "secret/db")
    assert code == 0
    assert "== Data ==" not in out
    assert "destroyed    true" in out


def test_a_mistyped_mount_lists_the_kv_mounts_at_a_terminal(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    denied = StubResponse(403, {"errors": ["preflight capability check returned 403"]})
    mounts = {"secret/": {"type": "kv"}, "pki/": {"type": "pki"}}
    with serving(denied, StubResponse(200, {"data": {"secret": mounts}})) as stub:
        assert "secret/" not in run(caveau, stub, "kv", "get", "-mount=secrets", "app")[2]
        at_terminal(monkeypatch)
        stub.responses.insert(0, denied)
        assert run(caveau, stub, "kv", "get", "-mount=secrets", "app")[2].endswith("Available mounts: secret/\n")


@pytest.mark.parametrize("command", ["put", "patch"])
def test_generated_fields_are_random_and_not_printed(caveau: Runner, command: str) -> None:
    forms = {"a": "[A-Za-z0-9]{32}", "b": "[A-Za-z0-9]{32}", "c=hex:16": "[0-9a-f]{32}", "d=base64": r"[\w+/]{43}="}
    with serving(MOUNT, WRITTEN) as stub:
        code, output, errors = run(caveau, stub, "kv", command, *(f"-generate={form}" for form in forms), "secret/app")
    fields = stub.requests[-1].body["data"]
    assert (code, len(set(fields.values()))) == (0, 4)
    for form, pattern in forms.items():
        assert re.fullmatch(pattern, fields[form[0]])
        assert fields[form[0]] not in output + errors


@pytest.mark.parametrize("form", ["", "a,b", "a=hex:0", "a=hex:9999", "a=hunter2", "user", "old"])
def test_an_invalid_or_conflicting_generated_field_writes_nothing(caveau: Runner, form: str) -> None:
    with serving() as stub:
        code, _, errors = run(caveau, stub, "kv", "patch", f"-generate={form}", "-remove-data=old", "kv/app", "user=u")
    assert (code, stub.requests, "hunter2" in errors) == (1, [], False)


@pytest.mark.parametrize(
    ("command", "flag"), [("put", "-generate=PW"), ("put", "--cas=0"), ("patch", "-remove-data=TZ")]
)
def test_a_flag_after_the_path_is_not_stored_as_a_field(caveau: Runner, command: str, flag: str) -> None:
    with serving(MOUNT, WRITTEN) as stub:
        code, _, errors = run(caveau, stub, "kv", command, "secret/app", "a=1", flag)
    assert (code, stub.requests, "before the arguments" in errors) == (1, [], True)


@pytest.mark.parametrize(
    "arguments", ["secret/app cas=0", "secret/app -Xmx=1g", "secret/app -format=json", "-- secret/app -cas=0"]
)
def test_other_fields_that_resemble_flags_are_stored(caveau: Runner, arguments: str) -> None:
    name, value = arguments.split()[-1].split("=")
    with serving(MOUNT, WRITTEN) as stub:
        assert run(caveau, stub, "kv", "put", *arguments.split())[0] == 0
    assert stub.requests[-1].body["data"] == {name: value}


def test_a_similar_field_is_suggested(caveau: Runner) -> None:
    with serving(MOUNT, CURRENT) as stub:
        code, _, errors = run(caveau, stub, "kv", "get", "-field=USER", "secret/app")
    assert (code, errors) == (1, 'Field "USER" not present in map\nDid you mean: user\n')

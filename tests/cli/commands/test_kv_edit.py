"""``kv edit``, ``kv history`` and ``kv diff``, against Caveau and Vault."""

import json
import re
import shlex
import sys
import uuid
from pathlib import Path

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, vault_server


@pytest.fixture(scope="module", params=[caveau_server, pytest.param(vault_server, marks=pytest.mark.peer)])
def api(request):
    with request.param() as server:
        api = Api(server)
        api.write("sys/mounts/old", {"type": "kv"})
        yield api


@pytest.fixture
def path(api, monkeypatch):
    monkeypatch.setenv("VAULT_ADDR", api.server.address)
    monkeypatch.setenv("VAULT_TOKEN", api.server.token)
    return f"secret/{uuid.uuid4().hex}"


@pytest.fixture
def drafts(tmp_path, monkeypatch):
    (directory := tmp_path / "memory").mkdir()
    monkeypatch.setattr("caveau.common.host.files._TMPFS_DIRECTORY", str(directory))
    return directory


@pytest.fixture
def editor(tmp_path, monkeypatch, drafts):
    """Set an editor that runs the next of some shell commands each time. The file is ``$1``."""

    def set_editor(*sessions):
        cases = "".join(f"{number}) {session};;\n" for number, session in enumerate(sessions, 1))
        script = tmp_path / "my editor"
        script.write_text(f'echo >>"$0.runs"\ncase $(($(wc -l <"$0.runs"))) in\n{cases}*) exit 9;;\nesac\n')
        Path(f"{script}.runs").unlink(missing_ok=True)
        monkeypatch.setenv("VISUAL", f"sh {shlex.quote(str(script))}")

    return set_editor


def data_path(path):
    return path.replace("secret/", "secret/data/")


def store(api, path, **fields):
    api.write(data_path(path), {"data": fields} if path.startswith("secret/") else fields)


def stored(api, path):
    data = api.read(data_path(path))
    return data["data"] if path.startswith("secret/") else data


def other_write(path, pairs):
    return f"{shlex.quote(sys.executable)} -m caveau kv put {path} {pairs} >/dev/null"


def test_unchanged_values_keep_their_type_and_bytes(caveau, api, path, editor, drafts, tmp_path):
    fields = {
        "pem": "a\r\nb \n",
        "odd": "é\u00a0\u2028\x7f\U000e0001",
        "port": 5432,
        "on": True,
        "n": None,
        "l": [{"a": 1.5}],
    }
    store(api, path, pw="old", **fields)
    editor(f'ls -ld "$1" "${{1%/*}}" >{tmp_path}/modes; cp "$1" "$1~"; sed -i s/old/new/ "$1"')
    assert caveau("kv", "edit", path).code == 0
    assert json.dumps(stored(api, path), sort_keys=True) == json.dumps(fields | {"pw": "new"}, sort_keys=True)
    assert [line[:10] for line in (tmp_path / "modes").read_text().splitlines()] == ["drwx------", "-rw-------"]
    assert not list(drafts.iterdir())


@pytest.mark.parametrize(
    ("session", "code"), [("true", 0), (': >"$1"', 0), ("false", 1), ("kill $PPID; exec sleep 60", 1)]
)
def test_a_cancelled_edit_leaves_no_version_and_no_file(caveau, api, path, editor, drafts, session, code):
    store(api, path, a="1")
    editor(session)
    assert caveau("kv", "edit", path).code == code
    assert (api.read(data_path(path))["metadata"]["version"], list(drafts.iterdir())) == (1, [])


def test_a_missing_or_deleted_secret_is_created(caveau, api, path, editor):
    for version in (1, 2):
        editor("""echo '{"a": 1}' >"$1" """)
        assert json.loads(caveau("kv", "edit", "-format=json", path).out)["data"]["version"] == version
        api.require("DELETE", data_path(path))


@pytest.mark.parametrize(
    ("text", "message"), [('{"pw": "hunter2",}', "line 1, column"), ('{"pw": "hunter2", "pw": 1}', "appears twice")]
)
def test_a_syntax_error_returns_to_the_edited_file(caveau, api, path, editor, drafts, text, message):
    editor(f"""echo '{text}' >"$1" """, """sed -i 's/,.*/}/' "$1" """)
    result = caveau("kv", "edit", path, typed="\n")
    assert (result.code, message in result.err, "hunter2" in result.err) == (0, True, False)
    assert (stored(api, path), list(drafts.iterdir())) == ({"pw": "hunter2"}, [])


@pytest.mark.parametrize("mount", ["secret", "old"])
def test_a_conflict_loses_neither_change(caveau, api, path, editor, mount):
    path = path.replace("secret", mount)
    store(api, path, mine="old", theirs="1", both="old")
    editor(f'sed -i s/old/new/ "$1"; {other_write(path, "mine=old theirs=2 both=2")}', 'touch "$1"')
    result = caveau("kv", "edit", path, typed="y\n")
    assert (result.code, "You both changed both." in result.err) == (0, True)
    assert stored(api, path) == {"mine": "new", "theirs": "2", "both": "new"}


def test_quitting_without_saving_after_a_conflict_keeps_the_other_value(caveau, api, path, editor, drafts):
    store(api, path, pw="old")
    editor(f'sed -i s/old/new/ "$1"; {other_write(path, "pw=theirs")}', "true")
    assert caveau("kv", "edit", path, typed="y\nn\n").code == 1
    assert stored(api, path) == {"pw": "theirs"}
    assert [json.loads(file.read_text()) for file in drafts.glob("*/*")] == [{"pw": "new"}]


def test_a_new_secret_with_the_same_version_number_is_a_conflict(caveau, api, path, editor):
    store(api, path, pw="leaked", note="old")
    delete = f"{shlex.quote(sys.executable)} -m caveau kv metadata delete {path} >/dev/null"
    editor(f'sed -i s/old/new/ "$1"; {delete}; {other_write(path, "pw=rotated")}')
    assert (caveau("kv", "edit", path).code, stored(api, path)) == (2, {"pw": "rotated"})


def test_an_unsaved_edit_is_kept_with_the_command_that_saves_it(caveau, api, path, editor):
    store(api, path, mine="old")
    editor(f'sed -i s/old/new/ "$1"; {other_write(path, "mine=old theirs=2")}')
    result = caveau("kv", "edit", path)
    assert (result.code, stored(api, path)["mine"]) == (2, "old")
    assert caveau(*shlex.split(re.search("caveau (kv put -cas=2 .*)", result.err)[1])).code == 0
    assert stored(api, path) == {"mine": "new", "theirs": "2"}


def test_a_denied_write_keeps_the_edit(caveau, api, path, editor, drafts, monkeypatch):
    store(api, path, a="old")
    api.policy("reader", {"secret/data/*": ["read"]})
    monkeypatch.setenv("VAULT_TOKEN", api.token("reader"))
    editor('sed -i s/old/new/ "$1"')
    assert caveau("kv", "edit", path, typed="n\n").code == 2
    assert [json.loads(file.read_text()) for file in drafts.glob("*/*")] == [{"a": "new"}]


def test_the_history_names_the_changed_fields_without_values(caveau, api, path):
    for fields in (
        {"pw": "hunter1", "on": 1},
        {"pw": "hunter2", "on": 1},
        {"x": 1},
        {"y": 1},
        {"on": True, "tz\n": "a"},
    ):
        store(api, path, **fields)
    api.write(path.replace("secret/", "secret/delete/"), {"versions": [3]})
    api.write(path.replace("secret/", "secret/destroy/"), {"versions": [4]})
    rows = [re.split(" {2,}", line) for line in caveau("kv", "history", path).out.splitlines()[2:]]
    assert [(row[0], row[3]) for row in rows] == [
        ("5", r"added tz\n; changed on; removed pw (since version 2)"),
        ("4", "(destroyed)"),
        ("3", "(deleted)"),
        ("2", "changed pw"),
        ("1", "added on, pw"),
    ]
    second = json.loads(caveau("kv", "history", "-format=json", path).out)[3]
    assert (second["changes"], second["compared_to"], second["created_by"][:5]) == ({"pw": "changed"}, 1, "token")


def test_the_history_has_no_fields_that_the_user_may_not_read(caveau, api, path, monkeypatch):
    store(api, path, confidential="a")
    api.policy("auditor", {"secret/metadata/*": ["read"]})
    monkeypatch.setenv("VAULT_TOKEN", api.token("auditor"))
    result = caveau("kv", "history", path)
    assert (result.code, "may not read" in result.out, "confidential" in result.out) == (0, True, False)


def test_the_oldest_kept_version_is_not_shown_as_adding_its_fields(caveau, api, path):
    api.write(path.replace("secret/", "secret/metadata/"), {"max_versions": 1})
    store(api, path, a=1)
    store(api, path, a=1)
    assert [each["changes"] for each in json.loads(caveau("kv", "history", "-format=json", path).out)] == [None]


def test_a_diff_hides_the_values_unless_asked(caveau, api, path):
    for password in ("hunter1", "hunter2", "hunter3"):
        store(api, path, pw=password, same="a")
    for format in ("table", "json"):
        output = caveau("kv", "diff", f"-format={format}", path).out
        assert ("pw" in output, "same" in output, "hunter" in output) == (True, False, False)
    assert re.search('pw +changed +"hunter2" +"hunter3"', caveau("kv", "diff", "-show-values", path).out)
    result = json.loads(caveau("kv", "diff", "-from=1", "-to=2", "-show-values", "-format=json", path).out)
    assert (result["from"]["values"], result["to"]["values"]) == ({"pw": "hunter1"}, {"pw": "hunter2"})
    assert caveau("kv", "diff", "-from=7", path)[::2] == (2, f"{path} version 7 does not exist.\n")


def test_two_secrets_are_compared_across_mounts(caveau, api, path):
    other = path.replace("secret", "old")
    store(api, path, a="1", b="1")
    store(api, other, b="1", c="1")
    assert json.loads(caveau("kv", "diff", "-format=json", path, other).out)["changes"] == {
        "a": "removed",
        "c": "added",
    }
    assert [caveau("kv", command, other).code for command in ("diff", "history")] == [1, 1]


def test_reading_a_folder_suggests_listing_it(caveau, api, path, monkeypatch):
    store(api, f"{path}/db", a=1)
    assert f"caveau kv list {path}\n" in caveau("kv", "get", f"{path}/").err
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True, raising=False)
    assert f"caveau kv list {path}" in caveau("kv", "get", path).err
    assert "caveau kv list secret" in caveau("kv", "get", "secret").err
    assert "kv list" not in caveau("kv", "get", f"{path}/typo").err


def test_a_command_that_has_no_effect_says_so(caveau, api, path, monkeypatch):
    store(api, f"{path}/a", pw="1")
    assert "none of the secrets in the folder" in caveau("kv", "delete", f"{path}/").err
    assert not caveau("kv", "delete", f"{path}/a").err
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True, raising=False)
    assert "caveau kv put" in caveau("kv", "patch", f"{path}/b", "pw=2").err
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True, raising=False)
    codes = [caveau("kv", "undelete", f"-versions={number}", f"{path}/a").code for number in (1, 2)]
    assert codes == [0, 2]

"""``caveau user import``."""

import bcrypt
import pytest
from caveau.tests.auth.test_imported_hashes import argon2id
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

FILE = f"""\
users:
  Ann:
    displayname: "Ann M\u00fcller"
    password: "{argon2id("ann's password")}"
    email: ann@example.com
    groups: [admins, media/tv]
  no:
    password: '{{CRYPT}}{bcrypt.hashpw(b"no", bcrypt.gensalt(4)).decode()}'
    disabled: true
    groups:
      - Media/TV
  tom:
    password: "$6$rounds=50000$salt$secret-hash"
    email: Ann@example.com
    groups: [staff]
    phone_number: "1"
  owner:
    password: "{argon2id("taken over")}"
    groups: [admins]
  a@b: &off {{disabled: true}}
  merged: {{<<: *off}}
  odd: {{disabled: maybe}}
"""


@pytest.fixture
def api(monkeypatch):
    with caveau_server() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        monkeypatch.setenv("VAULT_TOKEN", server.token)
        yield Api(server)


def test_users_are_imported_after_the_plan(caveau, api, tmp_path):
    (file := tmp_path / "users.yml").write_bytes(FILE.replace("\n", "\r\n").encode("utf-8-sig"))
    assert "Run: caveau auth enable" in caveau("user", "import", str(file)).err
    api.write("sys/auth/userpass", {"type": "userpass"})
    api.write("auth/userpass/users/owner", {"password": "mine"})
    api.write("identity/group", {"name": "admins", "policies": "admin"})
    api.write("identity/group", {"name": "staff", "type": "external"})
    plan = caveau("user", "import", str(file), "-dry-run")
    assert (plan.code, caveau("user", "import", str(file), typed="n\n").code) == (3, 1)
    for text in ("admins (policies: admin)", "unchanged:\n  owner", "password of tom", "email address of tom",
                 "a@b", "odd", "phone_number", "membership of tom in staff"):  # fmt: skip
        assert text in plan.out
    assert "secret-hash" not in plan.out
    assert "use -yes" in caveau("user", "import", str(file)).err
    assert caveau("list", "auth/userpass/users").out.split()[2:] == ["owner"]

    result = caveau("user", "import", str(file), typed="y\n")
    assert (result.code, result.out.count("/ui/#/invitation/"), "Imported users: 3" in result.out) == (3, 1, True)
    ann, disabled = (api.read(f"identity/entity/name/{name}") for name in ("ann", "no"))
    assert (ann["name"], ann["metadata"]) == ("Ann", {"name": "Ann M\u00fcller", "email": "ann@example.com"})
    assert {*api.read("identity/group/name/media/tv")["member_entity_ids"]} == {ann["id"], disabled["id"]}
    assert api.read("identity/group/name/admins")["member_entity_ids"] == [ann["id"]]

    def logs_in(name, password):
        return caveau("write", f"auth/userpass/login/{name}", f"password={password}").code == 0

    assert [logs_in("ann", "ann's password"), logs_in("no", "no"), logs_in("owner", "mine")] == [True, False, True]
    api.write("identity/entity/name/no", {"disabled": False})
    assert logs_in("no", "no")
    assert "Users to add" not in caveau("user", "import", str(file), "-yes").out


@pytest.mark.parametrize(
    ("text", "problem"), [("server: {}", 'no "users" section'), ('users:\n a: "secret-hash" b', "YAML in line 2.")]
)
def test_another_file_is_rejected_with_the_cause(caveau, text, problem):
    result = caveau("user", "import", "-", stdin=text)
    assert (result.code, problem in result.err, "secret-hash" in result.err) == (1, True, False)

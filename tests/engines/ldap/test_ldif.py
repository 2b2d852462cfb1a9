"""Tests for LDIF templates as they are written for Vault."""

import base64

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.ldap.ldif import parse

ACTIVE_DIRECTORY = """
dn: CN={{.Username}},OU=Apps,DC=corp,DC=example
changetype: add
objectClass: top
objectClass: user
sAMAccountName: {{.Username}}

dn: CN={{.Username}},OU=Apps,DC=corp,DC=example
changetype: modify
replace: unicodePwd
unicodePwd::{{ printf "%q" .Password | utf16le | base64 }}
-
replace: userAccountControl
userAccountControl: 66048
-

dn: CN=devs,OU=Apps,DC=corp,DC=example
changetype: modify
add: member
member: CN={{.Username}},OU=Apps,DC=corp,DC=example
-
"""


def render(text, **fields):
    return [
        (rendered.kind, rendered.dn, rendered.parts)
        for rendered in (change.render(fields, 0.0) for change in parse(text))
    ]


def test_an_account_of_active_directory():
    dn = "CN=app,OU=Apps,DC=corp,DC=example"
    password = 'p"ä\\'
    assert render(ACTIVE_DIRECTORY, Username="app", Password=password) == [
        ("add", dn, [("add", "objectClass", [b"top", b"user"]), ("add", "sAMAccountName", [b"app"])]),
        ("modify", dn, [("replace", "unicodePwd", [f'"{password}"'.encode("utf-16-le")]),
                        ("replace", "userAccountControl", [b"66048"])]),
        ("modify", "CN=devs,OU=Apps,DC=corp,DC=example", [("add", "member", [dn.encode()])]),
    ]  # fmt: skip


def test_braces_that_are_never_closed_are_text():
    assert render("dn: uid={{.Username}} {{ b\nchangetype: delete", Username="a") == [("delete", "uid=a {{ b", [])]


def test_the_forms_of_a_file():
    lines = "\ufeffversion: 1", "# who", "dn: uid=a,", " dc=x", "objectClass: person", "cn:: w6Q=", "   ", ""
    text = "\r\n".join((*lines, "dn: uid=b", "changetype: delete", ""))
    assert render(text) == [
        ("add", "uid=a,dc=x", [("add", "objectClass", [b"person"]), ("add", "cn", ["ä".encode()])]),
        ("delete", "uid=b", []),
    ]
    indented = "\n    dn: uid=b\n    changetype: delete\n  "
    assert render(indented) == [("delete", "uid=b", [])]


@pytest.mark.parametrize("value", ["x\ncn: other", " leading", ": y", "<file:///x", base64.b64encode(b"x").decode()])
def test_a_value_stays_a_value(value):
    """Whatever a password contains, it is not read as LDIF."""
    text = "dn: uid=a\nobjectClass: person\nuserPassword: {{.Password}}"
    assert render(text, Password=value)[0][2][1] == ("add", "userPassword", [value.encode()])


@pytest.mark.parametrize(("text", "problem"), [
    ("x", "line 1: it must have the form"),
    ("cn: x", "line 1: a record must begin with a dn: line"),
    ("dn: uid=a", "the entry has no attributes"),
    ("dn: uid=a\nchangetype: modrdn\nnewrdn: uid=b", "changetype must be"),
    ("dn: uid=a\nchangetype: modify\ncn: x", "line 3: a modification must begin with"),
    ("dn: uid=a\nchangetype: modify\nadd: cn\nsn: x", "line 4: expected a value of cn"),
    ("dn: uid=a\njpegPhoto:< file:///etc/passwd", "cannot come from files"),
    ("dn: uid={{.Nobody}}\ncn: x", "unknown field .Nobody"),
    ("dn: uid=a\ncn:: {{.Username}}", "does not result in base64"),
])  # fmt: skip
def test_error_messages(text, problem):
    with pytest.raises(InvalidRequest, match=problem):
        render(text, Username="not base64")

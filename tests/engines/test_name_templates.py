"""Tests that username templates support the documented functions, and nothing else."""

import re

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.engines.name_templates import reject_old_syntax, render, render_text
from caveau.tests.server.harness import Server

FIELDS = {"DisplayName": "token-alice", "RoleName": "Reports"}
NOW = 1_766_298_645.5  # 2025-12-21 06:30:45


@pytest.mark.parametrize(
    ("template", "name"),
    [
        ("app", "app"),
        ("{{.RoleName}}-{{.DisplayName | truncate 5}}", "Reports-token"),
        ('{{ .RoleName | lowercase | replace "re" "x" }}', "xports"),
        ("{{uppercase .RoleName}}", "REPORTS"),
        ("\ufeff{{.RoleName}}\r\n", "Reports"),  # from a file
        ("{{ .RoleName -}}  x\n  {{- .DisplayName }}", "Reportsxtoken-alice"),
        ('{{printf "v-%s-%d%%" (.RoleName | truncate 2) 7}}', "v-Re-7%"),
        ("{{.DisplayName | truncate_sha256 10}}", "toc26a7f01"),
        ("{{unix_time}}.{{unix_time_millis}}", "1766298645.1766298645500"),
        ('{{timestamp "2006-01-02T15:04:05Z"}}', "2025-12-21T06:30:45Z"),
        ('{{timestamp "02_01_2006"}}', "21_12_2025"),  # "_2" alone is the day, with a space before one digit
        ("{{.RoleName | base64}}", "UmVwb3J0cw=="),
        ("{{.RoleName | sha256 | truncate 8}}", "dacca3cb"),
        ('{{if eq .RoleName "Reports"}}r{{else}}o{{end}}-{{if .RoleName}}y{{end}}', "r-y"),
        ('{{ if (ne .RoleName "Reports") }}\n a\n{{ else if .DisplayName }}\n b{{ if "" }}c{{ end }}\n{{ end }}', "b"),
        ('{{`a"b`}}{{"\\"" }}', 'a"b"'),
        ("{{truncate 010 .DisplayName}}-{{truncate 08 .DisplayName}}", "token-alic-token-al"),  # not octal
        ('{{printf "%s%s" .RoleName.DisplayName}}', "Reportstoken-alice"),
        ('{{/* comment */}}{{"}}"}}', "}}"),
    ],
)
def test_functions(template, name):
    assert render(template, FIELDS, NOW) == name


def test_names_are_random():
    assert re.fullmatch(r"[0-9a-f-]{36}:[A-Za-z0-9]{12}", render("{{uuid}}:{{random 12}}", FIELDS, NOW))
    assert render("{{random 20}}", FIELDS, NOW) != render("{{random 20}}", FIELDS, NOW)


def test_the_default_name_for_postgresql():
    name = render(PostgreSql.username_template, FIELDS, NOW)
    assert re.fullmatch(r"v-token-al-Reports-[A-Za-z0-9]{20}-1766298645", name)


@pytest.mark.parametrize(
    ("template", "message"),
    [
        ("{{foo}}", "function 'foo' not defined"),
        ("{{.Secret}}", "unknown field .Secret"),
        ("{{.RoleName.x}}", "unknown field .x"),
        ("{{random}}", "random takes a number"),
        ('{{truncate "a" 1}}', "truncate takes a number, a text"),
        ('{{printf "%x" 1}}', "printf supports"),
        ("{{(.RoleName}}", r"a \) is missing"),
        ("{{" + "(" * 50 + ".RoleName", "needs a closing"),
        ("{{" + "(" * 50 + ".RoleName}}", "too many parentheses"),
        ("{{range .RoleName}}x{{end}}", "function 'range' not defined"),
        ("{{with .RoleName}}x{{end}}", "function 'with' not defined"),
        ('{{define "a"}}x{{end}}y', "function 'define' not defined"),
        ('{{template "a"}}', "function 'template' not defined"),
        ('{{env "HOME"}}', "function 'env' not defined"),
        ("{{$x := .RoleName}}", "template variables such as"),
        ("{{truncate -1 .RoleName}}", "unsupported literal or variable"),
        (r'{{"a\nb"}}', "unsupported literal or variable"),
        ("{{if .RoleName}}x{{else}}{{.Secret}}{{end}}", "unknown field .Secret"),
        ('{{random 1000 | replace "" "aaaaa"}}', "the result of replace is longer than"),
        ("{{if .RoleName}}x", "an if has no end"),
        ("{{if .RoleName}}x{{else}}y{{else}}z{{end}}", "an if has no end"),
        ("x{{end}}", "unexpected 'end'"),
        ("{{if}}x{{end}}", "missing"),
        ("{{if 1}}" * 50 + "x", "too many nested ifs"),
        ("{{", "needs a closing"),
        ("{{}}", "missing"),
        ("", "one line"),
        ("a\nb", "one line"),
        ("{{random 1000}}{{random 1000}}", "at most"),
        ("x" * 5000, "more than 4096"),
    ],
)
def test_invalid_templates_are_rejected(template, message):
    with pytest.raises(InvalidRequest, match=message):
        render(template, FIELDS, NOW)


@pytest.mark.parametrize(
    ("old", "corrected", "text"),
    [
        ("{{truncate 010 .DisplayName}}", "{{truncate 10 .DisplayName}}", "token-alic"),
        ("{{truncate 2.RoleName}}", "{{truncate 2 .RoleName}}", "Re"),
        ("{{replace `a` .RoleName.RoleName}}", "{{replace `a` .RoleName .RoleName}}", "Reports"),
        ("{{.RoleName}}{{x", '{{.RoleName}}{{"{{"}}x', "Reports{{x"),
        ("{{`a\rb`}}", '{{(printf "%s%s%s" `a` "\r" `b`)}}', "a\rb"),
    ],
)
def test_the_old_syntax_is_accepted_only_if_it_is_already_stored(old, corrected, text):
    with pytest.raises(InvalidRequest, match=re.escape(f"write {corrected}")):
        reject_old_syntax("username_template", old)
    reject_old_syntax("username_template", old, old)
    reject_old_syntax("username_template", corrected)
    assert render_text(old, FIELDS, NOW) == render_text(corrected, FIELDS, NOW) == text


def test_what_both_syntaxes_read_alike_is_accepted():
    reject_old_syntax("username_template", '010{{random 07}}{{/* 010 */}}{{"}}010" | sha256}}{{timestamp `02 010`}}')


LDIF = "dn: cn=TEMPLATE,dc=example\nobjectClass: person"
LDAP_ROLE = {"creation_ldif": "dn: cn=a\ncn: a", "deletion_ldif": "dn: cn=a\nchangetype: delete"}
RABBITMQ = {"connection_uri": "http://127.0.0.1", "username": "a", "password": "b", "verify_connection": False}
DATABASE = {
    "plugin_name": "postgresql-database-plugin",
    "connection_url": "postgres://a@127.0.0.1",
    "verify_connection": False,
}
KUBERNETES_ROLE = {"allowed_kubernetes_namespaces": "*", "service_account_name": "a"}


@pytest.mark.parametrize(
    ("path", "setting", "others"),
    [
        ("aws/config/root", "username_template", {}),
        ("database/config/a", "username_template", DATABASE),
        ("gcp/config", "username_template", {}),
        ("kubernetes/roles/a", "name_template", KUBERNETES_ROLE),
        ("ldap/role/a", "username_template", LDAP_ROLE),
        ("ldap/role/a", "creation_ldif", LDAP_ROLE),
        ("rabbitmq/config/connection", "username_template", RABBITMQ),
    ],
)
async def test_engines_reject_new_templates_in_the_old_syntax(path, setting, others):
    server, engine = await Server().start(), path.partition("/")[0]
    await server.call("update", f"sys/mounts/{engine}", {"type": engine})
    text = (LDIF if setting == "creation_ldif" else "TEMPLATE").replace("TEMPLATE", "v{{random 010 | lowercase}}")
    with pytest.raises(InvalidRequest, match=rf"{setting}: .*write .*random 10 "):
        await server.call("update", path, others | {setting: text})
    await server.call("update", path, others | {setting: text.replace("010", "10")})

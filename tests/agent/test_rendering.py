"""Rendered files are updated when their secrets change."""

import errno
import json
import os
import stat
import subprocess
import sys
import time
from dataclasses import replace

import pytest
from caveau.agent.config import FileTemplateConfig
from caveau.agent.errors import format_error
from caveau.agent.files import Destination
from caveau.agent.kv_versions import Offer, Version
from caveau.agent.load import load
from caveau.agent.run import create_client
from caveau.agent.sources import Key, Sources
from caveau.agent.template import TemplateError
from caveau.cli.http.client import APIError
from caveau.server.config import ConfigError
from caveau.testing import Server
from caveau.tests.agent.conftest import Home, advance_system_clock, lookup_token
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key, pkcs12

HEAD = """
vault {{ address = "{address}" }}
auto_auth {{
  method "token_file" {{
    min_backoff = "20ms"
    max_backoff = "50ms"
    config = {{ token_file_path = "$HOME/root" }}
  }}
}}
template_config {{
  static_secret_render_interval = "100ms"
  {settings}
}}
"""
PASSWORD = '{{ with secret "secret/data/app" }}{{ .Data.data.password }}{{ end }}'


def make_config(server: Server, home: Home, template: str, settings: str = "") -> str:
    home.write("root", server.token)
    return HEAD.format(address=server.address, settings=settings) + f"template {{\n{template}\n}}\n"


def test_a_changed_secret_is_rendered_and_the_command_runs_once_for_it(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"password": "first"}})
    home.write("app.ctmpl", PASSWORD)
    template = """
        source      = "$HOME/app.ctmpl"
        destination = "$HOME/made/app"
        perms       = "0600"
        backup      = true
        command     = "cat $HOME/made/app >> $HOME/commands; echo >> $HOME/commands" """
    with home.agent(make_config(caveau, home, template)):
        until(lambda: home.read("commands") == "first\n")
        assert stat.S_IMODE((home.directory / "made/app").stat().st_mode) == 0o600
        caveau.seed({"secret/app": {"password": "second"}})
        until(lambda: home.read("commands") == "first\nsecond\n")
        assert home.read("made/app.bak") == "first"
        time.sleep(0.3)  # it is read several times
        assert home.read("commands") == "first\nsecond\n"


def test_a_secret_that_does_not_exist_yet_is_waited_for(
    caveau: Server, home: Home, caplog: pytest.LogCaptureFixture
) -> None:
    template = f'contents = <<EOF\n{PASSWORD}\nEOF\ndestination = "$HOME/app"'
    with home.agent(make_config(caveau, home, template)):
        until(lambda: "cannot render" in caplog.text)
        with caveau.failing(503):
            caplog.clear()
            until(lambda: "cannot render" in caplog.text)
        caveau.seed({"secret/app": {"password": "there"}})
        assert until(lambda: home.read("app")) == "there\n"


def test_the_agent_exits_after_the_last_retry_with_exit_on_retry_failure(caveau: Server, home: Home) -> None:
    text = make_config(caveau, home, f"contents = <<EOF\n{PASSWORD}\nEOF\ndestination = \"$HOME/app\"",
                  "exit_on_retry_failure = true")  # fmt: skip
    with home.agent(text.replace("vault {", "vault { retry { num_retries = 2 }")) as agent:
        assert agent.exit_codes.get(timeout=120) == 1


def test_the_agent_exits_immediately_with_error_on_missing_key(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"user": "shop"}})
    template = f'contents = <<EOF\n{PASSWORD}\nEOF\ndestination = "$HOME/app"\nerror_on_missing_key = true'
    with home.agent(make_config(caveau, home, template, "exit_on_retry_failure = true")) as agent:
        assert agent.exit_codes.get(timeout=60) == 1  # 12 attempts would take minutes


@pytest.mark.parametrize("contents", [PASSWORD, PASSWORD.replace(".Data.data", 'printf "%s" .Data.data')])
def test_a_missing_value_never_replaces_a_working_one(caveau: Server, home: Home, caplog, contents) -> None:
    caveau.seed({"secret/app": {"password": "working"}})
    template = f'contents = {json.dumps(contents)}\ndestination = "$HOME/app"\ncommand = "echo >>$HOME/runs"'
    with home.agent(make_config(caveau, home, template)):
        until(lambda: home.read("runs"))
        caveau.seed({"secret/app": {"user": "shop"}})
        until(lambda: "cannot render" in caplog.text)
        assert (home.read("app"), home.read("runs")) == ("working", "\n")
        caveau.seed({"secret/app": {"password": "new"}})
        until(lambda: home.read("app") == "new")


@pytest.mark.parametrize("before", [None, "", "old <no value>"])
def test_a_missing_value_is_rendered_if_no_working_file_is_lost(caveau: Server, home: Home, before) -> None:
    caveau.seed({"secret/app": {"user": "shop"}})
    if before is not None:
        home.write("app", before)
    with home.agent(make_config(caveau, home, f'contents = {json.dumps(PASSWORD)}\ndestination = "$HOME/app"')):
        until(lambda: home.read("app") == "<no value>")


@pytest.mark.parametrize(
    "fields", [{"certificate": "PEM", "expiration": 4_000_000_000}, {"secret_id": "ID", "secret_id_ttl": 86400}]
)
def test_a_kv_secret_is_read_again_whatever_it_looks_like(caveau: Server, home: Home, fields) -> None:
    caveau.write("sys/mounts/one", {"type": "kv"})
    caveau.write("one/app", fields | {"key": "first"})
    contents = '{{ with secret "one/app" }}{{ .Data.key }}{{ end }}'
    with home.agent(make_config(caveau, home, f'contents = {json.dumps(contents)}\ndestination = "$HOME/app"')):
        until(lambda: home.read("app") == "first")
        caveau.write("one/app", fields | {"key": "second"})
        until(lambda: home.read("app") == "second")


def test_leases_are_renewed_and_replaced_at_their_maximum(caveau: Server, home: Home) -> None:
    contents = '{{ with secret "auth/token/create" "ttl=1s" "explicit_max_ttl=2s" "policies=default" }}'
    contents += "{{ .Auth.ClientToken }}{{ end }}"
    with home.agent(make_config(caveau, home, f'contents = {json.dumps(contents)}\ndestination = "$HOME/app"')):
        first = until(lambda: home.read("app"))
        until(lambda: lookup_token(caveau, home.read("app")).get("last_renewal_time"))
        until(lambda: home.read("app") != first and lookup_token(caveau, home.read("app")))


def test_a_lease_that_expired_during_a_clock_jump_is_replaced(
    caveau: Server, home: Home, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.agent.rendering.MAX_SLEEP_SECONDS", 0.05)
    contents = '{{ with secret "auth/token/create" "ttl=1h" "policies=default" }}{{ .Auth.ClientToken }}{{ end }}'
    with home.agent(make_config(caveau, home, f'contents = {json.dumps(contents)}\ndestination = "$HOME/app"')):
        first = until(lambda: home.read("app"))
        caveau.write("auth/token/revoke", {"token": first})
        advance_system_clock(monkeypatch)
        until(lambda: home.read("app") != first)


def test_leases_are_renewed_although_another_secret_was_deleted(
    caveau: Server, home: Home, caplog: pytest.LogCaptureFixture
) -> None:
    caveau.seed({"secret/app": {"password": "there"}})
    contents = '{{ with secret "auth/token/create" "period=2s" "policies=default" }}{{ .Auth.ClientToken }}{{ end }}'
    text = make_config(caveau, home, f'contents = {json.dumps(PASSWORD)}\ndestination = "$HOME/app"')
    text += f'template {{\ncontents = {json.dumps(contents)}\ndestination = "$HOME/lease"\n}}'
    with home.agent(text):
        until(lambda: home.read("app") and home.read("lease"))
        caveau.client.delete("secret/metadata/app")
        until(lambda: "cannot render" in caplog.text)
        deleted = time.time()
        until(lambda: lookup_token(caveau, home.read("lease")).get("last_renewal_time", 0) > deleted + 1)
        assert home.read("app") == "there"


def test_a_rate_limited_renewal_is_retried_and_keeps_the_lease(caveau: Server, home: Home) -> None:
    text = make_config(caveau, home, 'contents = "a"\ndestination = "$HOME/app"').replace("$HOME", str(home.directory))
    settings = load([str(home.write("agent.hcl", text))])
    now, errors = 0.0, []  # a fake clock, because a short lease could expire on a busy machine
    sources = Sources(create_client(settings.vault, ""), settings.template_config, clock=lambda: now)
    sources.set_token(caveau.token)

    def on_error(key: Key, error: Exception) -> float:
        errors.append(str(error))
        return 1.0

    key = Key("secret", "auth/token/create", (("period", "1h"), ("policies", "default")))
    lease = sources.get(key)
    now += 3000
    with caveau.failing(429, "auth/token/renew-self"):
        assert list(sources.refresh(on_error)) == []
    assert "Code: 429" in errors[0]
    now += 1
    assert list(sources.refresh(on_error)) == [(key, False)]
    assert sources.get(key) is lease
    assert lookup_token(caveau, lease.fields["Auth"].fields["ClientToken"])["last_renewal_time"]


def mount_pki(caveau: Server) -> None:
    caveau.write("sys/mounts/pki", {"type": "pki"})
    caveau.write("pki/root/generate/internal", {"common_name": "ca", "key_type": "ec", "ttl": "10h"})
    caveau.write("pki/roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})


def test_a_certificate_is_kept_over_a_restart_of_the_agent(caveau: Server, home: Home) -> None:
    mount_pki(caveau)
    contents = '{{ with pkiCert "pki/issue/web" "common_name=a.example" }}{{ .Cert }}{{ .Data.CA }}{{ .Key }}{{ end }}'
    text = make_config(caveau, home, f'contents = {json.dumps(contents)}\ndestination = "$HOME/web.pem"')
    text += 'template {\ncontents = "done"\ndestination = "$HOME/done"\n}'
    rendered = []
    for _ in range(2):
        (home.directory / "done").unlink(missing_ok=True)
        with home.agent(text):
            until(lambda: home.read("done"))
            rendered.append(home.read("web.pem"))
    assert rendered[0].count("-----BEGIN CERTIFICATE") == 2
    assert "PRIVATE KEY" in rendered[0]
    assert rendered[0] == rendered[1]


@pytest.mark.parametrize("restart_after", [0, 600, 1100])
def test_a_certificate_is_replaced_at_the_threshold_despite_restarts(caveau, home, monkeypatch, restart_after):
    mount_pki(caveau)
    text = make_config(caveau, home, 'contents = "a"\ndestination = "$HOME/app"').replace("$HOME", str(home.directory))
    settings = load([str(home.write("agent.hcl", text))])
    config = replace(settings.template_config, lease_renewal_threshold=0.25)
    key, now, started = Key("pkiCert", "pki/issue/web", (("common_name", "a.example"),)), 0, time.time()
    monkeypatch.setattr(time, "time", lambda: started + now)

    def start():
        sources = Sources(create_client(settings.vault, ""), config, clock=lambda: now)
        sources.set_token(caveau.token)
        return sources

    def render():
        list(sources.refresh(lambda _, error: pytest.fail(str(error))))
        fields = sources.get(key, str(home.directory / "app")).fields
        return home.write("app", fields["Cert"] + fields["Key"]).read_text()

    sources = start()
    first = render()
    for now in (600, 700, 1100):
        sources = start() if now == restart_after else sources
        assert (render() == first) == (now < 900)


def start_sources(caveau: Server, home: Home) -> Sources:
    text = make_config(caveau, home, 'contents = "a"\ndestination = "$HOME/app"').replace("$HOME", str(home.directory))
    settings = load([str(home.write("agent.hcl", text))])
    sources = Sources(create_client(settings.vault, ""), settings.template_config)
    sources.set_token(caveau.token)
    return sources


def test_a_certificate_of_an_old_ca_is_rendered_and_kept_over_a_restart(caveau: Server, home: Home) -> None:
    def openssl(arguments):
        subprocess.run([find("openssl"), *arguments.split()], cwd=home.directory, check=True)

    def read():
        key = Key("pkiCert", "pki/issue/web", (("common_name", "a.example"),))
        return start_sources(caveau, home).get(key, str(home.directory / "app")).fields

    home.write("old", "[req]\nprompt=no\nutf8=yes\nstring_mask=nombstr\ndistinguished_name=dn\n[dn]\nL=Köln\nCN=CA\n")
    openssl(
        "req -x509 -config old -newkey ed25519 -nodes -keyout key -out ca -addext basicConstraints=critical,CA:TRUE "
        "-addext keyUsage=keyCertSign,cRLSign"
    )
    caveau.write("sys/mounts/pki", {"type": "pki"})
    caveau.write("pki/config/ca", {"pem_bundle": home.read("ca") + home.read("key")})
    caveau.write("pki/roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    first = read()
    assert first["CA"] == home.read("ca")
    home.write("app", first["Cert"] + first["CA"] + first["Key"])
    openssl("verify -no_check_time -CAfile ca app")
    assert read()["Cert"] == first["Cert"]


@pytest.mark.parametrize(("path", "form", "issued"), [
    ("issue/web", "pkcs12_bundle", 0), ("issue/web", "der", 0), ("root/sign-intermediate", "pem", 1),
])  # fmt: skip
def test_an_unusable_certificate_is_not_issued_at_every_retry(caveau, home, path, form, issued):
    mount_pki(caveau)
    request = caveau.client.write("pki/intermediate/generate/internal", common_name="a", key_type="ec")["data"]["csr"]
    key = Key("pkiCert", f"pki/{path}", (("common_name", "a"), ("format", form), ("csr", request), ("ttl", "1h")))
    sources = start_sources(caveau, home)
    for _ in range(3):
        with pytest.raises(TemplateError, match="use the function secret"):
            sources.get(key)
    assert len(caveau.client.list("pki/certs")["data"]["keys"]) == 1 + issued


def test_the_function_secret_renders_a_pkcs12_archive(caveau: Server, home: Home) -> None:
    mount_pki(caveau)
    contents = "{{ (secret `pki/issue/web` `common_name=a` `format=pkcs12_bundle`).Data.certificate | base64Decode }}"
    archive = home.directory / "web.p12"
    with home.agent(make_config(caveau, home, f'contents = "{contents}"\ndestination = "{archive}"')):
        until(archive.exists)
    key, certificate, _ = pkcs12.load_key_and_certificates(archive.read_bytes(), b"changeit")
    assert key.public_key() == certificate.public_key()


def public_keys(home: Home) -> tuple[bytes, bytes]:
    """Return the public keys of the certificate in ``web.crt`` and of the private key in ``web.key``."""
    certificate = x509.load_pem_x509_certificate(home.read("web.crt").encode())
    key = load_pem_private_key(home.read("web.key").encode(), None)
    return tuple(
        public_key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        for public_key in (certificate.public_key(), key.public_key())
    )


def test_a_certificate_and_its_key_can_have_a_file_each(caveau: Server, home: Home) -> None:
    mount_pki(caveau)
    text = ""
    for part, file in (("Cert", "web.crt"), ("Key", "web.key"), ("Cert", "other.crt")):
        name = f"{file.partition('.')[0]}.example"
        contents = f'{{{{ with pkiCert "pki/issue/web" "common_name={name}" }}}}{{{{ .{part} }}}}{{{{ end }}}}'
        text += f'}}\ntemplate {{\ncontents = {json.dumps(contents)}\ndestination = "$HOME/{file}"\n'
    text = make_config(caveau, home, text.removeprefix("}\ntemplate {\n"))
    rendered = []
    for _ in range(2):  # the second agent finds both files
        with home.agent(text + 'template {\ncontents = "done"\ndestination = "$HOME/done"\n}'):
            until(lambda: home.read("done"))
        (home.directory / "done").unlink()
        rendered.append(home.read("web.crt"))
        certificate, key = public_keys(home)
        assert certificate == key
    assert rendered[0] == rendered[1]
    (home.directory / "web.key").unlink()  # the certificate is useless without its key
    with home.agent(text):
        until(lambda: home.read("web.key") and home.read("web.crt") != rendered[0])
    certificate, key = public_keys(home)
    assert certificate == key


def test_a_certificate_for_a_csr_has_no_key(caveau: Server, home: Home) -> None:
    mount_pki(caveau)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "a.example")])
    key = ec.generate_private_key(ec.SECP256R1())
    request = x509.CertificateSigningRequestBuilder().subject_name(name).sign(key, SHA256())
    home.write("csr", request.public_bytes(Encoding.PEM).decode())
    contents = '{{ with pkiCert "pki/sign/web" (file "$HOME/csr" | print "csr=") }}{{ .Cert }}'
    contents += "{{ range .CAChain }}{{ . }}{{ end }}{{ end }}"
    template = f'contents = {json.dumps(contents)}\ndestination = "$HOME/web.pem"'
    rendered = []
    for _ in range(2):
        with home.agent(make_config(caveau, home, template)):
            until(lambda: home.read("web.pem"))
        rendered.append(home.read("web.pem"))
    assert rendered[0].count("-----BEGIN CERTIFICATE") == 2
    assert rendered[0] == rendered[1]
    assert len(caveau.client.list("pki/certs")["data"]["keys"]) == 2  # including the CA certificate


def test_a_changed_template_is_rendered_after_a_signal(
    caveau: Server, home: Home, caplog: pytest.LogCaptureFixture
) -> None:
    caveau.seed({"secret/app": {"password": "first"}})
    home.write("app.ctmpl", PASSWORD)
    with home.agent(make_config(caveau, home, 'source = "$HOME/app.ctmpl"\ndestination = "$HOME/app"')) as agent:
        until(lambda: home.read("app") == "first")
        home.write("app.ctmpl", "{{ nonsense }}")
        agent.renderer.reload()
        until(lambda: "failed to reload the template" in caplog.text and "nonsense" in caplog.text)
        home.write("app.ctmpl", f"new {PASSWORD}")
        agent.renderer.reload()
        until(lambda: home.read("app") == "new first")


def test_write_to_file_works_unless_it_is_on_the_denylist(caveau: Server, home: Home) -> None:
    text = '{{ "key" | writeToFile "$HOME/tls/key" "" "" "0600" }}'
    text += '{{ "a" | writeToFile "$HOME/log" "" "" "0644" "append" }}.'
    template = f'contents = <<EOF\n{text}\nEOF\ndestination = "$HOME/app"\n'
    home.write("log", "b")
    with home.agent(make_config(caveau, home, template)):
        assert until(lambda: home.read("app")) == ".\n"
        assert (home.read("tls/key"), home.read("log")) == ("key", "ba")
        assert stat.S_IMODE((home.directory / "tls/key").stat().st_mode) == 0o600
    denied = make_config(caveau, home, template + 'function_denylist = ["writeToFile"]')
    with pytest.raises(ConfigError, match="disabled by function_denylist"), home.agent(denied):
        pass


def test_a_command_that_times_out_is_killed_with_its_children(
    caveau: Server, home: Home, caplog: pytest.LogCaptureFixture
) -> None:
    template = """
        contents    = "a"
        destination = "$HOME/app"
        exec {
          command = "sleep 1000 > $HOME/lives & sleep 1000"
          timeout = "1s"
        }"""
    os.mkfifo(home.directory / "lives")
    # Open without waiting for a writer: on a busy machine, the command may be killed before it opens the FIFO.
    with open(home.directory / "lives", "rb", opener=lambda path, flags: os.open(path, flags | os.O_NONBLOCK)) as lives:
        with home.agent(make_config(caveau, home, template)):
            until(lambda: "the command timed out after 1 seconds" in caplog.text)
        os.set_blocking(lives.fileno(), True)
        assert lives.read() == b""  # returns when no process has the file open any more


def test_files_are_read_and_written_as_they_are(caveau: Server, home: Home) -> None:
    (home.directory / "app.ctmpl").write_bytes(b'\xef\xbb\xbfa\r\n{{ file "$HOME/key" | base64Encode }}\r\n'.replace(
        b"$HOME", bytes(home.directory)))  # fmt: skip
    (home.directory / "key").write_bytes(b"\xff\xfe\r\n\x00a")  # also valid UTF-16
    with home.agent(make_config(caveau, home, 'source = "$HOME/app.ctmpl"\ndestination = "$HOME/app"')):
        until(lambda: (home.directory / "app").exists())
    assert (home.directory / "app").read_bytes() == b"a\r\n//4NCgBh\r\n"


def test_an_empty_template_makes_an_empty_file(caveau: Server, home: Home) -> None:
    home.write("app.ctmpl", "")
    with home.agent(make_config(caveau, home, 'source = "$HOME/app.ctmpl"\ndestination = "$HOME/app"')):
        until(lambda: (home.directory / "app").exists())
    assert home.read("app") == ""


def test_other_permissions_apply_to_a_file_with_the_same_content(home: Home) -> None:
    path = home.write("app", "same")
    path.chmod(0o644)
    private = FileTemplateConfig(destination=str(path), perms=0o600)
    assert not Destination(private).write(b"same", {})  # the command does not have to run
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_file_with_the_same_content_gets_its_owner(home: Home) -> None:
    path, last = home.write("app", "same"), home.write("app.bak", "last")
    other_owner = FileTemplateConfig(destination=str(path), user="65534", backup=True)
    assert Destination(other_owner).write(b"same", {})
    assert last.read_text() == "last"
    assert not Destination(other_owner).write(b"same", {})
    assert path.stat().st_uid == 65534


def test_a_missing_command_is_reported(caveau: Server, home: Home, caplog: pytest.LogCaptureFixture) -> None:
    with home.agent(make_config(caveau, home, 'contents = "a"\ndestination = "$HOME/a"\ncommand = "/no/such"')):
        until(lambda: "the command failed: /no/such: No such file or directory" in caplog.text)


def test_a_command_of_several_templates_runs_once_after_all_of_them(caveau: Server, home: Home) -> None:
    template = 'contents = "{0}"\ndestination = "$HOME/{0}"\ncommand = "cat $HOME/[a-z] >> $HOME/commands"'
    text = make_config(caveau, home, template.format("a")) + f"template {{\n{template.format('b')}\n}}\n"
    text += 'template {\ncontents = "c"\ndestination = "$HOME/c"\ncommand = "touch $HOME/done"\n}'
    with home.agent(text):
        until(lambda: (home.directory / "done").exists())
    assert home.read("commands") == "abc"


def test_a_secret_is_found_after_an_upgrade_to_kv_v2(caveau: Server, home: Home) -> None:
    caveau.write("sys/mounts/old", {"type": "kv"})
    caveau.write("old/app", {"password": "first"})
    contents = '{{ with secret "old/app" }}{{ .Data | toJSON }}{{ end }}{{ range secrets "old/" }}{{ . }}{{ end }}'
    with home.agent(make_config(caveau, home, f'contents = {json.dumps(contents)}\ndestination = "$HOME/app"')):
        until(lambda: home.read("app") == '{"password":"first"}app')
        caveau.write("sys/mounts/old/tune", {"options": {"version": "2"}})
        after = until(lambda: '"first"}app' not in home.read("app") and home.read("app"))
    assert '"data":{"password":"first"}' in after
    assert after.endswith("}app")


def test_a_file_is_watched(caveau: Server, home: Home) -> None:
    home.write("other", "one")
    template = 'contents = "{{ file \\"$HOME/other\\" }}"\ndestination = "$HOME/app"'
    with home.agent(make_config(caveau, home, template)):
        assert until(lambda: home.read("app")) == "one"
        home.write("other", "two")
        until(lambda: home.read("app") == "two")


def test_a_write_error_includes_the_path():
    assert (
        format_error(OSError(errno.EROFS, "Read-only file system", "/etc/app.env"))
        == "/etc/app.env: Read-only file system"
    )
    renamed = OSError(errno.EISDIR, "Is a directory", "/etc/app.1.new", None, "/etc/app")
    assert format_error(renamed) == "/etc/app: Is a directory"


@pytest.mark.parametrize("directive", ["user", "group"])
@pytest.mark.parametrize("name", ["no-such-name", "99999999999", "²"])
def test_an_unknown_owner_is_reported_with_its_directive(directive, name) -> None:
    with pytest.raises(ConfigError, match=f'^agent.hcl:6: {directive} "{name}" does not exist'):
        Destination(FileTemplateConfig(origin="agent.hcl:6", destination="out", **{directive: name}))


def test_a_template_with_only_the_ca_does_not_cause_a_new_certificate(caveau, home):
    mount_pki(caveau)
    text = make_config(caveau, home, 'contents = "a"\ndestination = "$HOME/a"')
    for part in ("CA", "Cert", "Key"):
        contents = f"{{{{ (pkiCert `pki/issue/web` `common_name=a`).{part} }}}}"
        text += f'template {{\ncontents = "{contents}"\ndestination = "$HOME/{part}"\n}}\n'
    for _ in range(2):
        with home.agent(f"exit_after_auth = true\n{text}") as agent:
            assert agent.exit_codes.get(timeout=120) == 0
    assert len(caveau.client.list("pki/certs")["data"]["keys"]) == 2  # including the CA certificate


@pytest.mark.parametrize("capabilities", ['"update"', '"read", "update"'])
def test_an_empty_argument_writes(caveau, home, capabilities):
    caveau.write("sys/policies/acl/app", {"policy": f'path "sys/tools/random" {{ capabilities = [{capabilities}] }}'})
    sources = start_sources(caveau, home)
    sources.set_token(caveau.write("auth/token/create", {"policies": ["app"]})["auth"]["client_token"])
    secret = sources.functions(set())["secret"]
    first = secret("sys/tools/random", "")
    assert first.fields["Data"]["random_bytes"]
    assert secret("sys/tools/random", "") is first


def test_an_empty_argument_never_erases_a_secret(caveau, home):
    caveau.seed({"secret/app": {"password": "kept"}})
    caveau.write("sys/policies/acl/app", {"policy": 'path "secret/data/app" { capabilities = ["update"] }'})
    sources = start_sources(caveau, home)
    sources.set_token(caveau.write("auth/token/create", {"policies": ["app"]})["auth"]["client_token"])
    with pytest.raises(APIError, match="no data provided"):
        sources.functions(set())["secret"]("secret/app", "")
    sources.set_token(caveau.token)
    assert sources.functions(set())["secret"]("secret/app").fields["Data"]["data"] == {"password": "kept"}


@pytest.mark.parametrize("command", ['""', '" "', '[""]', "[]"])
def test_an_empty_command_is_not_run(caveau, home, caplog, command):
    text = make_config(caveau, home, f'contents = "a"\ndestination = "$HOME/a"\ncommand = {command}')
    with home.agent(f"exit_after_auth = true\n{text}") as agent:
        assert agent.exit_codes.get(timeout=120) == 0
    assert "the command failed" not in caplog.text


def test_a_deleted_file_comes_back_unless_its_own_command_has_moved_it(caveau, home):
    text = make_config(
        caveau,
        home,
        'contents = "a"\ndestination = "$HOME/moved"\ncommand = "cat $HOME/moved >>$HOME/all; rm $HOME/moved"',
    )
    text += 'template {\ncontents = "b"\ndestination = "$HOME/deleted"\n}'
    with home.agent(text):
        for _ in range(2):
            until(lambda: home.read("deleted"))
            (home.directory / "deleted").unlink()
        until(lambda: home.read("deleted"))
    assert home.read("all") == "a"


def test_a_lease_is_renewed_while_a_command_runs_but_no_file_changes(caveau, home):
    caveau.seed({"secret/app": {"password": "first"}})
    lease = '{{ with secret "auth/token/create" "period=2s" "policies=default" }}{{ .Auth.ClientToken }}{{ end }}'
    text = make_config(caveau, home, f'contents = {json.dumps(PASSWORD)}\ndestination = "$HOME/app"')
    text += f'template {{\ncontents = {json.dumps(lease)}\ndestination = "$HOME/lease"\n'
    text += 'exec {\ncommand = "until test -e $HOME/go; do sleep 0.05; done"\ntimeout = "5m"\n}\n}'
    with home.agent(text):
        try:
            until(lambda: home.read("lease"))
            caveau.seed({"secret/app": {"password": "second"}})
            until(lambda: sum("auth/token/renew-self" in request for request in caveau.requests))
            assert home.read("app") == "first"
        finally:
            home.write("go", "")
        until(lambda: home.read("app") == "second")


def test_a_file_is_kept_if_the_server_has_lost_its_version(caveau: Server, home: Home) -> None:
    def render(password: str) -> list[str]:
        caveau.seed({"secret/app": {"password": password}})
        with home.agent(config):
            until(lambda: home.read("app") == password, ignoring=OSError)
        return [file.read_text() for file in home.directory.glob(".app.*.old")]

    home.write("app.ctmpl", PASSWORD)
    config = make_config(caveau, home, 'source = "$HOME/app.ctmpl"\ndestination = "$HOME/app"')
    assert render("first") == render("rotated") == []
    caveau.client.delete("secret/metadata/app")
    assert render("older") == render("rotated again") == ["rotated"]


@pytest.mark.parametrize("max_versions", [0, 1])
def test_a_file_is_kept_if_later_writes_hide_that_its_version_is_lost(caveau, home, max_versions):
    def render(*passwords: str) -> list[str]:
        for password in passwords:
            caveau.seed({"secret/app": {"password": password, "user": "ann"}})
        with home.agent(config):
            until(lambda: home.read("app") == passwords[-1], ignoring=OSError)
        return [file.read_text() for file in home.directory.glob(".app.*.old")]

    home.write("app.ctmpl", PASSWORD)
    config = make_config(caveau, home, 'source = "$HOME/app.ctmpl"\ndestination = "$HOME/app"')
    assert render("first") == render("missed", "only copy") == []
    caveau.client.delete("secret/metadata/app")
    caveau.client.write_data("secret/metadata/app", data={"max_versions": max_versions})
    assert render("1", "2", "3", "4") == ["only copy"]


@pytest.mark.skipif(sys.platform != "linux", reason="needs extended attributes")
@pytest.mark.parametrize("is_partial", [False, True])
def test_a_file_is_kept_privately_if_one_of_its_secrets_is_no_longer_offered(tmp_path, monkeypatch, is_partial):
    def setxattr_as_owner(file, *arguments, setxattr=os.setxattr):  # Root needs no permission.
        assert os.stat(file).st_mode & 0o200
        setxattr(file, *arguments)

    monkeypatch.setattr(os, "setxattr", setxattr_as_owner)
    file = tmp_path / "app"
    file.write_text("a placeholder")
    config = FileTemplateConfig(origin="agent.hcl:1", destination=str(file), perms=0o444)
    Destination(config).write(b"only copy", {"kv/app": Offer(Version(1, 1.0), Version)})
    assert file.stat().st_mode & 0o777 == 0o444
    Destination(config).write(b"an empty folder", {}, is_partial=is_partial)
    kept = [(copy.read_text(), copy.stat().st_mode & 0o777) for copy in tmp_path.glob(".app.*.old")]
    assert kept == ([] if is_partial else [("only copy", 0o600)])


@pytest.mark.parametrize(
    "layout", ["PW={}\nTOKEN={}", '{{"PW":"{}","TOKEN":"{}"}}', "db://ann:{}@host?token={}", "{}:{}"]
)
def test_rotations_of_one_value_in_a_file_do_not_displace_the_only_copy_of_another(tmp_path, layout):
    destination = Destination(FileTemplateConfig(origin="agent.hcl:1", destination=str(tmp_path / "app")))
    for number in range(1, 21):
        offer = Offer(Version(number, number), lambda _: Version())  # as with max_versions=1
        destination.write(layout.format("lost" if number == 3 else "restored", number).encode(), {"kv/app": offer})
    kept = [file.read_text() for file in tmp_path.glob(".app.*.old")]
    assert (len(kept), layout.format("lost", 3) in kept) == (11, True)

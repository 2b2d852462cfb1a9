"""The CLI as a whole: dispatch, exit codes, streams and startup."""

import gc
import io
import json
import subprocess
import sys
from pathlib import Path

import pytest
from caveau import __version__
from caveau.cli import terminal
from caveau.cli.main import EscapingWriter, main

from .conftest import Runner
from .stub import StubResponse, serving


@pytest.mark.parametrize("argv", [["version"], ["-v"], ["-version"], ["--version"], ["version", "x", "-zz"]])
def test_version(caveau: Runner, argv: list[str]) -> None:
    assert caveau(*argv) == (0, f"Caveau v{__version__}\n", "")


@pytest.mark.parametrize("argv", [[], ["-zz"], ["-version", "x"]])
def test_no_such_command_shows_the_commands_and_is_127(caveau: Runner, argv: list[str]) -> None:
    result = caveau(*argv)
    assert (result.code, result.out) == (127, "")
    assert result.err.startswith("Usage: caveau <command> [args]")


@pytest.mark.parametrize("argv", [["zz"], ["zz", "-h"], ["help", "zz"]])
def test_an_unknown_command_is_named_without_the_help_page(caveau: Runner, argv: list[str]) -> None:
    assert caveau(*argv) == (127, "", "Unknown command: caveau zz\nTo list the commands, run: caveau help\n")


@pytest.mark.parametrize("words", [[], ["kv"], ["kv", "get"], ["auth", "help"]])
def test_help_is_a_command(caveau: Runner, words: list[str]) -> None:
    result = caveau("help", *words)
    assert (result.code, result.out.startswith(" ".join(["Usage: caveau", *words]))) == (0, True)


@pytest.mark.parametrize("flag", ["-h", "-help", "--help"])
def test_help_goes_to_standard_output(caveau: Runner, flag: str) -> None:
    for words in ([], ["kv"], ["kv", "metadata"], ["kv", "get"], ["kv", "get", "secret/a"], ["kv", "zz"]):
        result = caveau(*words, flag)
        assert (result.code, result.err) == (0, "")
        assert result.out.startswith("Usage: caveau ")
    assert caveau("kv").code == 1
    assert caveau("kv").out == ""


def test_help_after_two_dashes_is_an_argument(caveau: Runner) -> None:
    with serving(StubResponse(404, {"errors": []})) as stub:
        result = caveau("read", f"-address={stub.address}", "--", "-h")
    assert result.code == 2
    assert result.err.endswith("No value found at -h\n")


def test_a_flag_before_the_command_says_where_it_belongs(caveau: Runner) -> None:
    result = caveau("-format=json", "read", "secret/a")
    assert result.code == 1
    assert "after the" in result.err


def test_commands_start_without_the_servers_libraries() -> None:
    """Every import is slow on a Raspberry Pi, and the client needs none of these."""
    code = (
        "import sys; from caveau.cli.main import main; main(['{}']); "
        "print(sorted({{'aiohttp', 'cryptography', 'yaml', 'asyncio', 'orjson', 'caveau.server'}} & set(sys.modules)))"
    )
    for command in ("version", "kv", "policy", "status"):
        result = subprocess.run([sys.executable, "-c", code.format(command)], capture_output=True, text=True)
        assert result.stdout.splitlines()[-1] == "[]", command
    light = code.replace("'aiohttp'", "'http.client', 'ssl', 'dataclasses', 'argparse', 'aiohttp'").format("version")
    assert subprocess.run([sys.executable, "-c", light], capture_output=True, text=True).stdout.endswith("[]\n")


def test_a_closed_pipe_causes_no_traceback() -> None:
    result = subprocess.run(
        f"{sys.executable} -m caveau read -h | true; exit ${{PIPESTATUS[0]}}",
        shell=True, executable="/bin/bash", capture_output=True, text=True,
    )  # fmt: skip
    assert "Traceback" not in result.stderr


def test_a_full_disk_is_an_error_but_a_closed_stream_is_not() -> None:
    caveau = f"{sys.executable} -m caveau version"
    result = subprocess.run(
        f"{caveau} >/dev/full; echo $?; {caveau} <&- >&-; echo $?",
        shell=True, executable="/bin/bash", capture_output=True, text=True,
    )  # fmt: skip
    assert (result.stdout, result.stderr) == ("1\n0\n", "standard output: No space left on device\n")


@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_a_value_of_which_only_a_part_could_be_written_is_an_error(tmp_path: Path, unbuffered: str) -> None:
    """The container image sets PYTHONUNBUFFERED. Python then writes once, and ignores how much of it was written."""
    with serving(StubResponse(200, {"data": {"a": "x" * 100_000}})) as stub:  # without -B, it truncates .pyc files too
        result = subprocess.run(
            f"ulimit -f 10; {sys.executable} -B -m caveau read -address={stub.address} -field=a b >{tmp_path}/out",
            shell=True, executable="/bin/bash", capture_output=True, text=True, env={"PYTHONUNBUFFERED": unbuffered},
        )  # fmt: skip
    assert (result.returncode, result.stderr) == (1, "standard output: File too large\n")


def test_a_token_file_that_cannot_be_read_is_an_error(caveau: Runner, home: Path) -> None:
    (home / ".vault-token").mkdir()
    for words in (["read", "secret/a"], ["token", "capabilities", "secret/a"]):
        result = caveau(*words)
        assert result.code
        assert "cannot read the token file" in result.err


def test_control_characters_are_escaped_on_a_terminal() -> None:
    """A secret must not rewrite what is on the screen."""
    screen = io.BytesIO()
    terminal_out = EscapingWriter(screen, "utf-8")
    terminal_out.write("a\033[2J\x9b1Ab\tü\n")
    terminal_out.flush()
    assert screen.getvalue().decode() == "a\\x1b[2J\\x9b1Ab\tü\n"


def test_interruption_is_130(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(*_: object, **_options: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("caveau.cli.main._run_command", interrupted)
    assert caveau("status").code == 130


def test_format_comes_from_flag_then_environment(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(StubResponse(200, {"data": {"keys": ["a"]}})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("list", "x").out == "Keys\n----\na\n"
        monkeypatch.setenv("VAULT_FORMAT", "JSON")
        assert json.loads(caveau("list", "x").out) == ["a"]
        monkeypatch.setenv("BAO_FORMAT", "yaml")
        assert caveau("list", "x").out == "- a\n"
        assert caveau("list", "-format=table", "x").out == "Keys\n----\na\n"
        assert caveau("list", "-format", "zz", "x") == (1, "", "Invalid output format: zz\n")


def test_no_colour_for_scripts_and_colour_for_people(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "\033" not in caveau("read").err
    monkeypatch.setattr("sys.stderr.isatty", lambda: True, raising=False)
    monkeypatch.setenv("TERM", "xterm")
    assert terminal.supports_colour()
    for name in ("NO_COLOR", "VAULT_CLI_NO_COLOR", "BAO_CLI_NO_COLOR"):
        monkeypatch.setenv(name, "1")
        assert not terminal.supports_colour()
        monkeypatch.delenv(name)
    monkeypatch.setenv("TERM", "dumb")
    assert not terminal.supports_colour()


def test_the_token_is_in_no_output_of_a_failure(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.very-secret")
    with serving(StubResponse(500, {"errors": ["internal error"]})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        for argv in (["read", "x"], ["write", "x", "password=hunter2"], ["kv", "put", "x/y", "password=hunter2"],
                     ["write", "-output-curl-string", "x", "a=b"], ["token", "lookup"], ["status"]):  # fmt: skip
            result = caveau(*argv)
            assert "very-secret" not in result.out + result.err
            assert "hunter2" not in result.out + result.err


def test_a_dry_run_sends_nothing_and_a_failed_one_says_so(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving() as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("read", "-output-curl-string", "a").out.startswith("curl ")
        assert caveau("read", "-output-policy", "a").out == 'path "a" {\n  capabilities = ["read"]\n}\n'
        assert not stub.requests
    result = caveau("read", "-output-curl-string", "a", "b")
    assert result.code == 1
    assert result.err.endswith("Unable to generate cURL string from command\n")
    assert caveau("kv", "get", "-output-policy", "a/b").err.endswith("Unable to generate policy from command\n")


@pytest.mark.parametrize(
    ("path", "needs_sudo"),
    [
        ("auth/token/accessors", True),
        ("sys/auth/team/ldap/tune", True),
        ("auth/token/revoke-orphan", True),
        ("pki/root", True),
        ("pki/root/sign-self-issued", True),
        ("sys/problems", True),
        ("sys/rotate", True),
        ("sys/rotate/config", False),
        ("sys/audit-hash/file", False),
        ("secret/sys/seal", False),
    ],
)
def test_the_printed_policy_has_sudo_where_a_route_requires_it(caveau: Runner, path: str, needs_sudo: bool) -> None:
    capabilities = '["read", "sudo"]' if needs_sudo else '["read"]'
    assert caveau("read", "-output-policy", path).out == f'path "{path}" {{\n  capabilities = {capabilities}\n}}\n'


def test_dry_run_quotes_for_the_shell(caveau: Runner, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("VAULT_ADDR", "unix:///run/caveau.sock")
    text = caveau("write", "-output-curl-string", "-tls-skip-verify", '-header=X-A=$(id)"', "a$HOME", "b=it's").out
    assert text == (
        "curl -X PUT --insecure --unix-socket '/run/caveau.sock' -H \"X-Vault-Request: true\" "
        '-H "X-A: \\$(id)\\"" -d \'{"b":"it\'"\'"\'s"}\' "http://localhost/v1/a\\$HOME"\n'
    )
    monkeypatch.setenv("VAULT_ADDR", "https://x")
    text = caveau("scan", "-output-curl-string", "-ca-cert=c a", "-client-cert=c", "-client-key=k", "a").out
    assert "--cacert 'c a' --cert 'c' --key 'k'" in text
    assert caveau("scan", "-output-policy", "a").out == 'path "a" {\n  capabilities = ["scan"]\n}\n'


def test_the_curl_string_uses_the_name_of_the_binary(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "t")
    monkeypatch.setattr(sys, "argv", ["/usr/local/bin/vault"])
    assert "$(vault print token)" in caveau("read", "-output-curl-string", "a").out


def test_main_reads_the_process_arguments(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(sys, "argv", ["caveau", "version"])
    monkeypatch.setattr(gc, "set_threshold", lambda *_: None)  # otherwise the setting leaks into later tests
    assert main() == 0
    assert capsys.readouterr().out.startswith("Caveau v")


def test_secrets_typed_at_a_prompt_are_not_shown() -> None:
    """On a real terminal, the prompt is displayed but the input is not echoed."""
    import os
    import pty

    with serving(StubResponse(200, {"sealed": True, "t": 3, "n": 5, "progress": 1, "type": "shamir"})) as stub:
        pid, terminal_end = pty.fork()
        if pid == 0:
            os.environ["VAULT_ADDR"] = stub.address
            os.execv(sys.executable, [sys.executable, "-m", "caveau", "operator", "unseal"])
        output = b""
        while b"hidden)" not in output:
            output += os.read(terminal_end, 1024)
        os.write(terminal_end, b"my-share\n")
        try:
            while chunk := os.read(terminal_end, 1024):
                output += chunk
        except OSError:  # Linux raises this when the other end is closed
            pass
        os.close(terminal_end)
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
        assert stub.requests[0].body["key"] == "my-share"
    assert b"Unseal Progress    1/3" in output
    assert b"my-share" not in output


def test_text_goes_through_as_it_is_whatever_the_locale() -> None:
    result = subprocess.run(
        [sys.executable, "-m", "caveau", "write", "-output-curl-string", "secret/a", "b=-"],
        input="ü\r\n".encode(),
        capture_output=True,
        env={"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
        check=True,
    )
    assert '{"b":"ü\\r\\n"}'.encode() in result.stdout


def test_a_raw_response_need_not_be_text() -> None:
    with serving(StubResponse(200, b"\x30\x82\xff")) as stub:
        result = subprocess.run(
            [sys.executable, "-m", "caveau", "read", "-format=raw", f"-address={stub.address}", "pki/ca"],
            capture_output=True,
            check=True,
        )
    assert result.stdout.removesuffix(b"\n") == b"\x30\x82\xff"

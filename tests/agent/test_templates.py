"""Templates render the same as in ``bao agent``."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from caveau.agent.load import load
from caveau.agent.run import create_client
from caveau.agent.sources import Sources
from caveau.agent.template import UNSUPPORTED_FUNCTIONS, Template, TemplateError
from caveau.testing import Server
from caveau.tests.agent.template_cases import CASES, SECRETS
from caveau.tests.support.peers import bao_binary, clean_environment


@pytest.fixture(scope="module")
def seeded_server(caveau_server: Server) -> Iterator[Server]:
    caveau_server.seed({f"secret/{path}": data for path, data in SECRETS.items()})
    caveau_server.write("sys/mounts/old", {"type": "kv"})
    caveau_server.write("old/app", {"user": "ann", "id": 7})
    yield caveau_server
    caveau_server.reset()


@pytest.fixture(scope="module")
def template_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("templates")
    (directory / "some-file").write_text("from a file\n")
    return directory


@pytest.fixture(scope="module")
def sources(seeded_server: Server, template_dir: Path) -> Sources:
    (template_dir / "token").write_text(seeded_server.token)
    blocks = ""
    for number, text in enumerate(CASES):
        (template_dir / f"{number}.ctmpl").write_text(text.replace("$HOME", str(template_dir)))
        blocks += f'template {{ source = "{number}.ctmpl", destination = "{number}.out" }}\n'
    (template_dir / "agent.hcl").write_text(
        f'vault {{ address = "{seeded_server.address}" }}\n'
        'auto_auth { method "token_file" { config = { token_file_path = "token" } } }\n' + blocks
    )
    config = load([str(template_dir / "agent.hcl")])
    template_sources = Sources(create_client(config.vault, ""), config.template_config)
    template_sources.set_token(seeded_server.token)
    return template_sources


@pytest.fixture(scope="module")
def expected(sources: Sources, template_dir: Path) -> Path:
    """The directory with the output of ``bao agent`` for every case."""
    command = [bao_binary(), "agent", "-exit-after-auth", "-config=agent.hcl"]
    result = subprocess.run(
        command, cwd=template_dir, capture_output=True, env=clean_environment(template_dir), check=False
    )
    missing = [text for number, text in enumerate(CASES) if not (template_dir / f"{number}.out").exists()]
    assert result.returncode == 0, (missing, result.stderr.decode()[-2000:])
    return template_dir


def render(sources: Sources, text: str) -> str:
    template = Template(text)
    functions = sources.functions(set())
    template.check(functions, UNSUPPORTED_FUNCTIONS)
    return template.render(functions)


@pytest.mark.peer
@pytest.mark.parametrize("number", range(len(CASES)))
def test_a_template_gives_the_same_as_with_bao(number: int, sources: Sources, expected: Path) -> None:
    assert render(sources, (expected / f"{number}.ctmpl").read_text()) == (expected / f"{number}.out").read_text()


def test_the_keys_of_a_secret_are_read_without_its_values(sources: Sources) -> None:
    text = '{{ with secret "secret/subkeys/other/one" }}{{ .Data.subkeys | toJSON }}{{ end }}'
    assert render(sources, text) == '{"v":null}'


def test_a_secret_may_look_like_one_of_an_approle(sources: Sources, seeded_server: Server) -> None:
    seeded_server.write("old/approle", {"secret_id": "x", "secret_id_ttl": "24h"})
    assert render(sources, '{{ with secret "old/approle" }}{{ .Data.secret_id_ttl }}{{ end }}') == "24h"


INVALID_TEMPLATES = {
    "{{ nonsense 1 }}": 'line 1: function "nonsense" not defined',
    "{{ key `a` }}": 'line 1: function "key": it reads from Consul',
    "\n{{ if true }}": "line 2: {{if}} has no {{end}}",
    "{{ end }}": "unexpected {{end}}",
    "{{ }}": "missing value",
    "{{ 'ab }}": "unexpected",
    "{{ `a": "unexpected",
    "{{ 1": "unclosed action",
    "{{/* a": "unclosed comment",
    "{{ (1 }}": "a parenthesis is not closed",
    '{{ "\\y" }}': "unknown escape",
    "{{ $x }}": "undefined variable $x",
    "{{ 1 2 }}": "not a function",
    "{{ nil }}": "nil is not a command",
    '{{ template "x" }}': 'template "x" not defined',
    '{{ define "x" }}{{ template "x" }}{{ end }}{{ template "x" }}': "check for infinite recursion",
    "{{ toUpper 1 }}": "toUpper takes a string here, not a integer",
    "{{ toUpper }}": "toUpper takes 1 arguments, not 0",
    "{{ eq 1 `1` }}": "cannot be compared",
    "{{ index (parseJSON `[1]`) 5 }}": "out of range",
    "{{ divide 0 1 }}": "division by zero",
    "{{ regexMatch `(` `a` }}": "invalid regular expression",
    "{{ range 1.5 }}{{ end }}": "range cannot iterate",
    "{{ parseJSON `{` }}": "the value is not JSON",
    "{{ sprig_max }}": "invalid arguments for sprig_max",
    "{{ `a b` | base64Decode }}": "the value is not base64",
    '{{ secret "secret/app" "x" }}': "name=value",
    "(" * 200 + "{{ " + "(" * 200 + " }}": "nested deeper",
    "{{ if 1 }}" * 200: "nested deeper",
}


@pytest.mark.parametrize("text", INVALID_TEMPLATES, ids=lambda text: text[:30])
def test_an_invalid_template_reports_the_reason(text: str, sources: Sources) -> None:
    with pytest.raises(TemplateError) as caught:
        render(sources, text)
    assert INVALID_TEMPLATES[text] in str(caught.value)


def test_a_missing_key_is_an_error_only_in_strict_mode(sources: Sources) -> None:
    text = '{{ with secret "secret/data/app" }}{{ .Data.data.passwort }}{{ end }}'
    assert Template(text).render(sources.functions(set())) == "<no value>"
    with pytest.raises(TemplateError, match='no entry for key "passwort"'):
        Template(text, strict=True).render(sources.functions(set()))


def test_other_delimiters_leave_the_usual_ones_alone(sources: Sources) -> None:
    assert Template("<< 1 >> {{ x }} <<- `>>` ->> .", "<<", ">>").render(sources.functions(set())) == "1 {{ x }}>>."

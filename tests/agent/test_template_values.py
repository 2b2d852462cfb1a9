"""Binary strings, regular expressions and YAML scalars render to the same bytes as in ``vault agent``."""

import base64
import json
import subprocess
import sys

import pytest
from caveau.agent.template import FUNCTIONS, Template, TemplateError
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.tools import require

ALL_BYTES = bytes(range(256))
BINARY_EXPRESSIONS = [
    "$b", "len $b", "index $b 0", "index $b 7", "slice $b 2 4", 'slice "äb" 1', 'index "äb" 2',
    'printf "%x|%X|% x|%q|%+q|%10s|%.3s" $b $b $b $b $b $b $b', r'printf "%q" "\a\v\u00a0\u200b\b\f\\u0001"',
    "toJSON $b", "toJSONPretty $b", "toUnescapedJSON $b", "toYAML $b", 'sprig_dict "k" $b | toTOML',
    'sprig_dict "k" $b "long" (sprig_repeat 9 $b) | toYAML', "eq $b (sprig_repeat 1 $b | toYAML | parseYAML)",
    "toUpper $b", "toLower $b", 'toLower "İΣ"', "toTitle $b", "sprig_title $b", "sprig_swapcase $b",
    "sprig_untitle $b", "sprig_camelcase $b", "html $b", "urlquery $b", "sprig_quote $b", "indent 1 $b",
    "base64Encode $b", "sprig_b32enc $b | sprig_b32dec", "sha256Hex $b", "hmacSHA256Hex $b $b",
    'split "" $b | len', r'split "\xa4" $b', 'replaceAll "" "-" $b', r'replaceAll "\xc3" "X" $b',
    r'trimPrefix "\xff" $b', r'trimSuffix "\xa4" "ä"', r'trim "\xff" $b', r'trimSpace "\x1ca\u0085"',
    r'sprig_contains "\xa4" $b', r'sprig_hasPrefix "\xc3" "ä"', r'in "ä" "\xa4"',
    r'eq (print "\xc3" "\xa4") "ä"', r'"\xff\303\244\u00ff"', r"'\xff'", r'lt "\xff" "😀"',
    r'sprig_dict "\xff" 1 "😀" 2', r'parseJSON "\"a\xffb\\udc80\""',
    'sprig_wrapWith 3 "|" "äöü äöü"', 'sprig_abbrevboth 5 9 "äöüäöüäöü"',
    'regexReplaceAll "." "<$0>" $b', 'regexReplaceAll "" "-" $b', 'regexReplaceAll "[^a]+" "_" $b',
    'regexMatch "^.{7}$" $b', r'regexReplaceAll `\x{fffd}` "?" $b',
]  # fmt: skip
REGEX_EXPRESSIONS = [
    'regexReplaceAll "(.*)" "<$1>" "hunter2"', 'regexReplaceAll "a*" "-" "baaac"', r'regexReplaceAll `\b` "|" "ab cd"',
    'regexReplaceAll "(?P<n>a)(b)?" "$n.$nx.${n}x.$2.$01.$$.$.${.${n.$1a.$ä.${9}" "a"',
    r'regexReplaceAll `\pL` "_" "ä1"', 'regexReplaceAll "(?i)Ä" "_" "ä"', 'regexReplaceAll "a(?m)$" "_" "a\\na"',
    'sprig_regexFindAll "a*" "baaac" -1 | toJSON', 'sprig_regexReplaceAllLiteral "a*" "baaac" "$0"',
    *(f'sprig_regexSplit "{pattern}" "{text}" {limit} | printf "%q"'
      for pattern in ("", "a*", ",") for text in ("", "baaac", ",a,") for limit in (-1, 0, 1, 2)),
]  # fmt: skip
YAML_SCALARS = [
    "12:30", "-12:30", "1:2:3", "190:20:30.15", "0o17", "017", "08", "09.5", "0x1F", "-0X1f", "0b101", "0b2", "0x",
    "1_000", "1__0", "_1", "1_", "1e3", "1.e3", "1E+3", "1e", "1e999", ".5", "-.5", "._5", ".5_0", "1.", "+1", "-0",
    ".inf", "-.Inf", ".NaN", "inf", "9223372036854775807", "18446744073709551616", "-9223372036854775809", "1,000",
    "y", "NO", "on", "yEs", "TRUE", "~", "Null", "nUll", "=", "<<", "2024-01-02", "2024-01-02T03:04:05Z", "'12'",
    "!!binary /wCA", "!!str 12", "!!float 1", "!!int '12'", "!!bool yes", "!!timestamp 2024-01-02", "!custom 12",
    "1\n---\na: 2",
]  # fmt: skip
TEMPLATES = [
    f'{{{{ base64Decode "{base64.b64encode(ALL_BYTES).decode()}" }}}}',
    *(f'{{{{ $b := base64Decode "/wBhw6SA4oI=" }}}}{{{{ {expression} }}}}' for expression in BINARY_EXPRESSIONS),
    *(f"{{{{ {expression} }}}}" for expression in REGEX_EXPRESSIONS),
    *(f'{{{{ printf "%T %v" (parseYAML {document}).a (parseYAML {document}).a }}}}'
      for document in (json.dumps(f"a: {scalar}") for scalar in YAML_SCALARS)),
]  # fmt: skip
SEPARATOR = "\n--- next template ---\n"


def _run_agent(command, server, directory):
    """Run an agent that renders all templates into one file, and return the output bytes by template."""
    directory.mkdir()
    (directory / "token").write_text(server.token)
    (directory / "in").write_text(SEPARATOR.join(TEMPLATES))
    (directory / "agent.hcl").write_text(
        f'vault {{ address = "{server.address}" }}\n'
        'auto_auth { method "token_file" { config = { token_file_path = "token" } } }\n'
        "template_config { exit_on_retry_failure = true }\n"
        'template { source = "in", destination = "out" }\n'
    )
    arguments = [*command, "agent", "-exit-after-auth", "-config=agent.hcl"]
    result = subprocess.run(arguments, cwd=directory, capture_output=True, env=clean_environment(directory))
    assert result.returncode == 0, result.stderr.decode(errors="replace")[-2000:]
    return dict(zip(TEMPLATES, (directory / "out").read_bytes().split(SEPARATOR.encode()), strict=True))


@pytest.mark.peer
@pytest.mark.slow
def test_the_rendered_file_has_the_same_bytes_as_with_vault(caveau_server, tmp_path):
    require("vault")
    rendered = _run_agent([sys.executable, "-m", "caveau"], caveau_server, tmp_path / "caveau")
    assert rendered[TEMPLATES[0]] == ALL_BYTES
    assert rendered == _run_agent(["vault"], caveau_server, tmp_path / "vault")


@pytest.mark.parametrize(("source", "message"), [
    ('{{ regexMatch "(?!a)b" "b" }}', "no lookaround or backreferences"),
    ('{{ base64Decode "Pz8-Pz8-Pz8-Pz8-" }}', "not base64"),  # Python would skip the dashes and decode the rest
    ('{{ parseYAML "!!int x" }}', "not YAML"),
    ('{{ parseYAML "[a]: 1" }}', "not YAML"),
    (r'{{ "\ud800" }}', "unknown escape"),
])  # fmt: skip
def test_invalid_values_fail_instead_of_rendering_something_else(source, message):
    with pytest.raises(TemplateError, match=message):
        Template(source).render(FUNCTIONS)

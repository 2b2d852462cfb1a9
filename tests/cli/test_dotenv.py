"""Reading and writing ``.env`` files. The UI's tests use the same vectors."""

import contextlib
import itertools
import json
import random
import re
import subprocess
from pathlib import Path

import caveau
import pytest
from caveau.cli.dotenv import DotenvError, parse, parse_raw, quoted_names, render, render_raw, templates, update
from caveau.tests.support.tools import require

VECTORS = json.loads((Path(caveau.__file__).parent / "ui/tests/secrets/dotenv-vectors.json").read_bytes())


def random_text(generator):
    return "".join(generator.choices(VECTORS["fragments"], k=generator.randrange(9)))


def random_secrets(count):
    generator = random.Random(64)
    return [{name: random_text(generator) for name in ("A", "export", "C")} for _ in range(count)]


@pytest.mark.parametrize("vector", VECTORS["valid"], ids=lambda vector: vector["name"])
def test_a_file_is_read_as_compose_reads_it(vector):
    warnings = []
    assert parse(vector["text"], warnings.append) == vector["variables"]
    assert re.findall(r"value of (.*?)\.", "".join(warnings)) == ([vector["warned"]] if "warned" in vector else [])


@pytest.mark.parametrize("vector", VECTORS["ambiguous"], ids=lambda vector: vector["name"])
def test_an_ambiguous_line_is_reported_with_its_number_and_without_its_value(vector):
    with pytest.raises(DotenvError) as error:
        parse(vector["text"])
    assert re.fullmatch("\n".join(f"line {n}: .*{vector['reason']}.*" for n in vector["lines"]), str(error.value))
    assert "hunter2" not in str(error.value)


def test_cr_ends_a_line_only_in_a_file_without_other_line_endings():
    assert parse("# note\rA=\rB='1\r2' # note\rC=3\r") == {"A": "", "B": "1\n2", "C": "3"}
    assert parse("A='1\r2'\r\n") == {"A": "1\r2"}


@pytest.mark.parametrize("text", ["A=1\nA=$HOME", "A=$HOME\nA=1", "KEY=first line\nsecond line"])
def test_skipping_references_does_not_accept_other_ambiguous_lines(text):
    with pytest.raises(DotenvError, match="line 2"):
        parse(text, skip_unresolved=True)


def test_values_are_quoted_only_as_much_as_needed():
    for vector in VECTORS["rendered"]:
        assert render({"A": vector["value"]}) == vector["text"]


@pytest.mark.parametrize("name", ["", "a b", "A=1\nB", "A\n"])
def test_a_name_cannot_add_lines_to_the_file(name):
    with pytest.raises(DotenvError, match="so rename"):
        render({name: "1"})


@pytest.mark.parametrize(("name", "value"), VECTORS["unsafe"])
def test_a_variable_that_a_shell_evaluates_is_not_written(name, value):
    with pytest.raises(DotenvError, match="could run a command"):
        render({name: value})


@pytest.mark.parametrize(("name", "value"), VECTORS["evaluated"])
def test_an_evaluated_variable_is_written_with_a_warning_unless_the_file_has_a_command_for_it(name, value):
    warnings = []
    assert parse(render({name: value, "PASSWORD": "$(id)[]"}, warnings.append)) == {name: value, "PASSWORD": "$(id)[]"}
    assert len(warnings) == 1
    with pytest.raises(DotenvError, match="could run a command"):
        render({"A": "a[$(id)]", name: value})


def test_similar_variables_that_are_harmless_are_written():
    assert parse(render(dict(VECTORS["safe"]))) == dict(VECTORS["safe"])


def test_no_exported_variable_makes_bash_run_a_command(tmp_path):
    """Tries every variable that bash defines, and random values, in an interactive shell that exports and traces."""

    def runs_command(text):
        (tmp_path / "app.env").write_text(text)
        subprocess.run(
            ["bash", "--norc", "-i"], input=b"set -ax\n. ./app.env\n/bin/bash -c :\n", cwd=tmp_path,
            env={"HOME": str(tmp_path)}, capture_output=True, start_new_session=True, check=False,
        )  # fmt: skip
        return (tmp_path / "marker").exists()

    listing = subprocess.run(["bash", "--norc", "-c", "compgen -v"], env={}, capture_output=True, text=True, check=True)
    names = [*listing.stdout.split(), "BASH_ENV", "MAILCHECK", "PROMPT_COMMAND", "PS0", "PS1", "Z[A]"]
    values = "a[$(>marker)]", "a[`>marker`]", "A", "a[A]", "$A", "${A}", ">marker"
    for command, value in itertools.product(("$(>marker)", "a[$(>marker)]"), values):
        lines = []
        for name in names:
            with contextlib.suppress(DotenvError):
                lines.append(render({"A": command, name: value}))
        # A line at a time would take seconds, and assigning a read-only variable only skips its own line.
        assert not runs_command("".join(lines))
    generator = random.Random(3)
    values = [f"{random_text(generator)}$(>marker)`>marker`;>marker\n{random_text(generator)}" for _ in range(500)]
    assert not runs_command("".join(render({"B": value, "C": value.replace("\n", "")}) for value in values))
    assert runs_command("".join(lines) + "OPTIND=A\n")


def test_every_value_survives_a_round_trip():
    for variables in random_secrets(2000):
        assert parse(render(variables)) == variables


def unquoted_values():
    values = map("".join, itertools.product("a!#*?^[]~:=/{},é", repeat=3))
    return [value for value in values if not quoted_names({"A": value})]


@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("prefix", ["", "export "])
def test_a_shell_reads_an_unquoted_value_unchanged(shell, prefix):
    script = "".join(f'{prefix}{render({"A": value})}echo "$A"\n' for value in unquoted_values())
    assert subprocess.check_output([shell], input=script.encode()).decode().splitlines() == unquoted_values()


def test_the_raw_form_has_no_quoting():
    variables = {"A": "'a' $$b #c ", "B": ""}
    assert parse_raw("\ufeff# note\r\n\r\n A='a' $$b #c \r\nB=") == parse_raw(render_raw(variables)) == variables
    assert update("# note\nA=1 #2\nC=3", variables, raw=True) == "# note\nA='a' $$b #c \nB=\n"
    with pytest.raises(DotenvError, match="line 2"):
        parse_raw("A=1\nB\n")
    with pytest.raises(DotenvError, match="line break"):
        render_raw({"A": "1\nPATH=/tmp"})


def test_an_update_changes_only_the_lines_whose_values_change():
    text = '# note\r\nexport B=old # why\r\nGONE="1\n2"\nA=two words\nE=1 # empty\nURL=x${B}'
    variables = {"A": "two words", "B": "n$w", "E": "", "NEW": "1", "URL": "xold"}
    assert update(text, variables) == "# note\r\nexport B='n$w' # why\r\nA=two words\nE='' # empty\nURL=xold\nNEW=1\n"
    assert update("# note\nA=1\nB=$A\nC=$B", {"B": "1", "C": "1"}) == "# note\nB=1\nC=$B\n"
    for before, after in itertools.pairwise(random_secrets(500)):
        assert update(update("# note\n", before), after) == f"# note\n{update('', after)}"
        assert parse(update("", after)) == after


def test_a_value_cannot_add_a_variable_for_a_reader_that_ignores_quotes():
    assert list(parse_raw(update("", {"A": "1\nLD_PRELOAD=x\n#"}))) == ["A"]


@pytest.mark.long
def test_the_parser_of_compose_agrees():
    require("go")
    expected = {vector["text"]: vector["variables"] for vector in VECTORS["valid"]}
    expected |= {render(variables): variables for variables in random_secrets(20_000)}
    expected |= {update("", variables): variables for variables in random_secrets(20_000)}
    expected |= {render({"A": value}): {"A": value} for value in unquoted_values()}
    generator, accepted = random.Random(6), {}
    for _ in range(200_000):
        start, end = generator.choice([("", ""), ("B=", ""), ("B='", "'"), ('B="', '"')])
        text = f"A=1\n{start}{random_text(generator)}{end}\nC=2"
        with contextlib.suppress(DotenvError):
            accepted[text] = parse(text)
    assert len(accepted) > 50_000
    expected |= accepted
    output = subprocess.run(
        ["go", "run", "."], cwd=Path(__file__).with_name("compose_dotenv"), input=json.dumps(list(expected)).encode(),
        stdout=subprocess.PIPE, check=True,
    ).stdout  # fmt: skip
    for (text, variables), compose_variables in zip(expected.items(), json.loads(output), strict=True):
        assert variables == compose_variables, text


def test_the_templates_are_the_values_that_compose_expands():
    text = """A=$PW # $NOTE\nB='$PW'\nno assignment\nexport C="x\nD=${PW}"\nE: ${PW:-none}\n# F=$PW\n"""
    assert templates(text) == [("A", "$PW"), ("C", '"x\nD=${PW}"'), ("E", "${PW:-none}")]


def test_no_template_is_missed_after_faulty_lines_or_without_a_space():
    assert templates("INHERITED\n" * 25 + "URL:db://${PW}\n") == [("URL", "db://${PW}")]

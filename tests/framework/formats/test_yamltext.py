"""YAML from clients is parsed safely, in bounded time and memory."""

import pytest
from caveau.agent.template import TemplateError
from caveau.agent.template.serialization import parse_yaml
from caveau.cli import dev_seed
from caveau.cli.errors import CommandError
from caveau.framework.formats.yamltext import loads
from caveau.server.apply.documents import parse
from caveau.server.apply.entry import ConfigFilesError


@pytest.mark.parametrize(("text", "value"), [
    ("a: [b, 1]\r\n", {"a": ["b", 1]}),
    ('{\t"a": "b"}', {"a": "b"}),  # JSON with a tab, which YAML does not allow there
    ("a: &x [get, list]\nb: *x", {"a": ["get", "list"], "b": ["get", "list"]}),
    ("a: &x {b: c}\nd: {<<: *x}", {"a": {"b": "c"}, "d": {"b": "c"}}),
    ("a: 1\n---\nb: [", {"a": 1}),
    ("# nothing", None),
])  # fmt: skip
def test_ordinary_yaml_is_parsed(text, value):
    assert loads(text) == value


def _doubled(form: str) -> str:
    """Return YAML in which each line refers to the previous one twice, so that it expands exponentially."""
    return "a0: &a0 {x: y}\n" + "".join(form.format(n=n, m=n - 1) for n in range(1, 60))


@pytest.mark.parametrize(("text", "problem"), [
    (_doubled("a{n}: &a{n} [*a{m}, *a{m}]\n"), "more than 20,000 values"),
    (_doubled("a{n}: &a{n} {{<<: [*a{m}, *a{m}]}}\n"), "more than 20,000 values"),
    ("&a [*a]", "more than 20,000 values"),
    ("[" * 60_000, "more than 100 levels|nesting depth"),  # the limit of PyYAML 6.0.5 applies first
    ("- " * 30_000, "more than 100 levels"),
    ("a: " + "1:" * 30_000 + "1", "a number that is too long"),
    ("x" * 65_537, "more than 65,536 characters"),
    ("!!python/object/apply:os.getcwd []", "could not determine a constructor"),
    ("a: b\nc: d: e", "in line 2"),
    ("!!bool x", "not YAML"),
    ("a: 2020-13-45", "month must be"),
    ("\0", "not YAML"),
])  # fmt: skip
def test_dangerous_and_invalid_yaml_is_rejected(text, problem):
    with pytest.raises(ValueError, match=problem):
        loads(text)


def _of_a_file(text, tmp_path):
    return list(parse("a.yaml", text))


def _of_a_dev_server(text, tmp_path):
    (tmp_path / "seed.yaml").write_text(text)
    return dev_seed.load_seed(str(tmp_path / "seed.yaml"))


def _of_a_template(text, tmp_path):
    return parse_yaml(text)


@pytest.mark.parametrize("read", [_of_a_file, _of_a_dev_server, _of_a_template])
@pytest.mark.parametrize("text", [
    _doubled("a{n}: &a{n} [*a{m}, *a{m}]\n"), _doubled("a{n}: &a{n} {{<<: [*a{m}, *a{m}]}}\n"),
    "shop/db: &a [*a]", "shop/db: " + "[" * 50_000, "shop/db:\n " + "- " * 50_000, '{"shop/db": ' + "[" * 50_000,
    f"shop/a: &a {{b: {'x' * 1_000_000}}}\nshop/b: [{'*a, ' * 1000}]",
], ids=["aliases", "merges", "circle", "brackets", "dashes", "json", "long text"])  # fmt: skip
def test_no_yaml_reader_crashes_or_exhausts_memory(read, text, tmp_path):
    """Some of these inputs expand to 2^60 values, and the others would crash the process."""
    with pytest.raises((ConfigFilesError, CommandError, TemplateError)):
        read(text, tmp_path)


@pytest.mark.parametrize("read", [_of_a_file, _of_a_dev_server, _of_a_template])
def test_ordinary_anchors_and_merges_work(read, tmp_path):
    text = "shop/base: &base {user: app, hosts: [a, b]}\n" + "".join(
        f"shop/{number}: {{<<: *base, port: {number}}}\n" for number in range(500)
    )
    assert len(read(text, tmp_path)) == 501

"""``policy fmt`` formats like ``bao policy fmt`` and never changes the meaning."""

import itertools
import json
from pathlib import Path

import pytest
from caveau.cli.hcl_format import format_hcl, is_equivalent
from hypothesis import given
from hypothesis import strategies as st

from .conftest import Runner

MESSY = """# top
path "a/*"   {
capabilities=["read",   "list"]
  // why
    min_wrapping_ttl = "1s"   # trailing
  allowed_parameters={
   "x"=["1"]
     "longer_key" = []
  }
}
path "b" { capabilities = ["deny"] }
path "c" {
  policy = "write"


  required_parameters = [
  "a",
     "b"
  ]
}
/* block
comment */
path "d" {}
"""
TIDY = """# top
path "a/*" {
  capabilities = ["read", "list"]

  // why
  min_wrapping_ttl = "1s" # trailing

  allowed_parameters = {
    "x"          = ["1"]
    "longer_key" = []
  }
}

path "b" {
  capabilities = ["deny"]
}

path "c" {
  policy = "write"

  required_parameters = [
    "a",
    "b",
  ]
}

/* block
comment */
path "d" {}
"""
SAMPLES = [
    MESSY,
    TIDY,
    'path "a" {capabilities=["read"]}',
    'name = "x"\npath "a" {\n\n\ncapabilities = ["read"]\nmax_wrapping_ttl = 10\n\n}\n\n\n\npath "b" {\n}\n',
    'path "{{identity.entity.id}}/*" {\n\tcapabilities = ["create","update","read","delete","list"]\n}\n',
    'path "a" {\n  # one\n  # two\n  capabilities = ["read"]\n}\n',
    'path "a" {\n  capabilities = ["read" # one\n    , "update", "list"]\n}\n',
    'path "a" {\n  capabilities # one\n  = ["read"]\n}\n',
    'path "a" {\n  capabilities = ["read",\n "list"]\n}\n',
]


def test_layout() -> None:
    assert format_hcl(MESSY) == TIDY


@pytest.mark.parametrize("source", SAMPLES)
def test_formatting_is_idempotent(source: str) -> None:
    assert format_hcl(format_hcl(source)) == format_hcl(source)


def test_heredocs_stay_as_they_are() -> None:
    source = "a {\nb = <<EOT\n  x\n y\nEOT\nc=1\n}\n"
    assert format_hcl(source) == "a {\n  b = <<EOT\n  x\n y\nEOT\n\n  c = 1\n}\n"


@pytest.mark.peer
@pytest.mark.parametrize("source", SAMPLES)
def test_the_output_matches_bao(caveau: Runner, bao: Runner, tmp_path: Path, source: str) -> None:
    ours, theirs = tmp_path / "ours.hcl", tmp_path / "theirs.hcl"
    for file, runner in ((ours, caveau), (theirs, bao)):
        file.write_text(source)
        assert runner("policy", "fmt", str(file)) == (0, f"Success! Formatted policy: {file}\n", "")
    assert ours.read_text() == theirs.read_text()


@pytest.mark.parametrize("source", ['path "a" { foo = ', 'path  "a" { capabilities = ["raed"] }', 'paht "a" { }'])
def test_a_file_with_errors_is_not_changed(caveau: Runner, tmp_path: Path, source: str) -> None:
    file = tmp_path / "bad.hcl"
    file.write_text(source)
    result = caveau("policy", "fmt", str(file))
    assert (result.code, result.out) == (1, "")
    assert result.err.startswith("failed to parse policy: ")
    assert file.read_text() == source


STRINGS = st.text(st.characters(codec="ascii", min_codepoint=32, exclude_characters='"\\{}$')).map('"{}"'.format)
WORDS = st.text("abc_1", min_size=1, max_size=6).map("k{}".format)
SCALARS = STRINGS | st.integers(0, 99).map(str) | st.sampled_from(["true", "false"])
GAP = "\0"  # where comments may be
VALUES = SCALARS | st.lists(SCALARS, max_size=3).map(lambda items: f"[{GAP}" + f"{GAP},{GAP}".join(items) + f"{GAP}]")
ITEMS = st.recursive(
    st.tuples(WORDS, VALUES).map(f"{GAP}={GAP}".join),
    lambda inner: st.tuples(WORDS, STRINGS, st.lists(inner, max_size=3)).map(
        lambda parts: f"{parts[0]}{GAP}{parts[1]}{GAP}{{{GAP}" + f"\n{GAP}".join(parts[2]) + f"{GAP}\n}}"
    ),
    max_leaves=8,
)
COMMENTS = st.sampled_from([" ", "\n", " # a\n", "\n// b {\n", " /* c\n  d */ "])


@given(st.lists(ITEMS, max_size=4).map(f"\n{GAP}\n".join), st.lists(COMMENTS, min_size=3, max_size=9))
def test_meaning_and_comments_stay(source: str, comments: list[str]) -> None:
    parts = source.split(GAP)
    source = "".join(part + comment for part, comment in zip(parts, itertools.cycle(comments), strict=False)) + "\n"
    tidy = format_hcl(source)
    assert is_equivalent(source, tidy)
    assert format_hcl(tidy) == tidy


def test_a_change_of_meaning_or_comments_is_seen() -> None:
    assert is_equivalent("a=1 # b", "# b\na = 1")
    assert not is_equivalent("a = 1", "a = 2")
    assert not is_equivalent("a = 1 # b", "a = 1")


def test_json_is_left_alone(caveau: Runner, tmp_path: Path) -> None:
    file = tmp_path / "app.json"
    file.write_text('{"path": {"a": {"capabilities": ["read"]}}}')
    assert caveau("policy", "fmt", str(file)) == (1, "", f"{file} is JSON, but only HCL can be formatted\n")
    assert json.loads(file.read_text())["path"] == {"a": {"capabilities": ["read"]}}


def test_a_layout_that_means_something_else_is_not_written(
    caveau: Runner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("caveau.cli.hcl_format.format_hcl", lambda source: "")
    file = tmp_path / "app.hcl"
    file.write_text(MESSY)
    result = caveau("policy", "fmt", str(file))
    assert (result.code, "was not changed" in result.err, file.read_text()) == (1, True, MESSY)

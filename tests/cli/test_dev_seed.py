"""The seed secrets of a dev server keep their values exactly as written."""

import pytest
from caveau.cli.dev_seed import load_seed
from caveau.cli.errors import CommandError


def test_yaml_keeps_what_is_written(tmp_path):
    file = tmp_path / "seed.yaml"
    file.write_text(
        "secret/base: &base {user: ann}\n"
        "secret/a:\n  <<: *base\n  pin: 0123\n  time: 12:30\n  country: NO\n  day: 2024-02-31\n  id: 1_000\n"
        "  yes: +49\n  404: 0x1f\n  n: 12\n  f: -1.5\n  t: true\n  e:\n  quoted: '12'\n"
    )
    assert load_seed(str(file))["secret/a"] == {
        "user": "ann", "pin": "0123", "time": "12:30", "country": "NO", "day": "2024-02-31", "id": "1_000",
        "yes": "+49", "404": "0x1f", "n": 12, "f": -1.5, "t": True, "e": None, "quoted": "12",
    }  # fmt: skip


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_json_as_windows_saves_it(tmp_path, encoding):
    file = tmp_path / "seed.json"
    file.write_bytes('{"secret/a": {"x": "é"}}\r\n'.encode(encoding))
    assert load_seed(str(file)) == {"secret/a": {"x": "é"}}


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("a: {b: !!binary aGk=}", "cannot be stored in a secret: Object of type bytes"),
        ("a: {b: !!timestamp 2024-02-31}", "neither JSON nor YAML"),
        ("a: {[1]: b}", "neither JSON nor YAML"),
        ("a:\n\tb: c", "neither JSON nor YAML"),
        ("", "must map each secret path"),
        ("a: b", "must map each secret path"),
        ("secret:\n  shop: {password: x}", "secret is not the path of a secret, such as"),
    ],
)
def test_invalid_seeds_are_rejected(tmp_path, text, problem):
    (tmp_path / "seed.yaml").write_text(text)
    with pytest.raises(CommandError, match=problem):
        load_seed(str(tmp_path / "seed.yaml"))

"""``apply`` keeps apart numbers and text that resembles them."""


def applied_value(api, cli, tmp_path, text):
    (tmp_path / "home.yaml").write_text(f"secret/router:\n  value: {text}\n")
    assert cli("apply", "home.yaml").returncode == 0
    return api.read("secret/data/router")["data"]["value"]


def test_apply_keeps_a_password_that_looks_like_a_number(api, cli, tmp_path):
    assert applied_value(api, cli, tmp_path, "48151e62") == "48151e62"


def test_apply_keeps_numbers(api, cli, tmp_path):
    assert applied_value(api, cli, tmp_path, "[8080, 0.5, 2.0, 1e6]") == [8080, 0.5, 2.0, 1e6]

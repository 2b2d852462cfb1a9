"""A shell can read the output of ``kv export`` without running a command."""

import subprocess


def test_an_exported_file_runs_no_command(api, cli, tmp_path):
    api.write("secret/data/app", {"data": {"A": "a[$(>marker)]", "OPTIND": "A"}})
    (tmp_path / "app.env").write_text(cli("kv", "export", "secret/app").stdout)
    subprocess.run(["bash", "--norc", "app.env"], cwd=tmp_path, check=False)
    assert not (tmp_path / "marker").exists()


def test_ordinary_variables_with_the_names_of_a_shell_are_exported(api, cli):
    api.write("secret/data/app", {"data": {"PERIOD": "daily", "PROMPT": "Offer $5", "UID": "sa", "map[key]": "a"}})
    result = cli("kv", "export", "secret/app")
    assert result.stdout == "PERIOD=daily\nPROMPT='Offer $5'\nUID=sa\nmap[key]=a\n"

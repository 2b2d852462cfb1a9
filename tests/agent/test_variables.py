"""Field names become environment variables, except for names that could make a process run other code."""

from __future__ import annotations

import subprocess

import pytest
from caveau.agent.variables import left_out, objection

ORDINARY = """
    DATABASE_URL db_password PGPASSWORD MYSQL_PWD AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_REGION API_KEY api-key
    password username user pwd path home env key token prompt PORT HOST TZ LANG DEBUG LOG_LEVEL HTTPS_PROXY
    SMTP_HOST SECRET_KEY_BASE RAILS_MASTER_KEY DJANGO_SETTINGS_MODULE GOOGLE_APPLICATION_CREDENTIALS KUBECONFIG
    CERT_PATH LOG_PATH DB_OPTIONS FEATURE_FLAGS S3_BUCKET POSTGRES_PASSWORD_FILE VAULT_TOKEN
    spring.datasource.password 1password größe GIT_TOKEN GITHUB_TOKEN NPM_TOKEN npm_token NODE_AUTH_TOKEN
    CARGO_REGISTRY_TOKEN LD_SDK_KEY SSH_PRIVATE_KEY SSH_KNOWN_HOSTS NODE_ENV PYTHONUNBUFFERED DOTNET_ENVIRONMENT
"""
OBEYED = """
    PATH HOME SHELL ENV IFS PS4 BASH_ENV PROMPT_COMMAND SHELLOPTS ZDOTDIR FPATH fish_function_path LD_PRELOAD
    LD_LIBRARY_PATH LD_AUDIT DYLD_INSERT_LIBRARIES GCONV_PATH GLIBC_TUNABLES PYTHONPATH PYTHONSTARTUP PYTHONHOME
    PERL5OPT PERL5LIB PERL5DB RUBYOPT RUBYLIB NODE_OPTIONS NODE_PATH npm_config_script_shell NPM_CONFIG_SCRIPT_SHELL
    JAVA_TOOL_OPTIONS _JAVA_OPTIONS JDK_JAVA_OPTIONS JAVA_HOME CLASSPATH MAVEN_OPTS DOTNET_STARTUP_HOOKS
    CORECLR_PROFILER_PATH GOFLAGS RUSTC_WRAPPER LUA_INIT ERL_FLAGS R_PROFILE PHPRC GIT_SSH_COMMAND GIT_CONFIG_KEY_0
    GIT_EXEC_PATH SSH_ASKPASS EDITOR GIT_PAGER LESSOPEN BROWSER MAKEFLAGS OPENSSL_CONF AWS_CONFIG_FILE
    AWS_SHARED_CREDENTIALS_FILE PIP_CONFIG_FILE XDG_CONFIG_HOME
"""


@pytest.mark.parametrize("name", [*ORDINARY.split(), "API key"])
def test_ordinary_names_are_set(name: str) -> None:
    assert objection(name) == ""


@pytest.mark.parametrize("name", OBEYED.split())
def test_names_that_programs_obey_are_left_out(name: str) -> None:
    assert objection(name).startswith("obeyed by ")


@pytest.mark.parametrize("name", [
    "", "a=b", "a\0b", "a\n", "a\rb", "a/b", "..", ".profile", "-x", "BASH_FUNC_ls%%", "BASH_FUNC_ls()", "\ud800",
    "a" * 201,
])  # fmt: skip
def test_names_that_are_none_are_left_out(name: str) -> None:
    assert objection(name) == "no ordinary name"


def test_a_variable_with_the_path_of_a_file_counts_with_its_whole_name() -> None:
    """The file contains the secret's value, so ``aws`` would run a ``credential_process`` defined in it."""
    assert objection("AWS_CONFIG") == ""
    assert objection("AWS_CONFIG", "_FILE")
    assert objection("PATH")
    assert objection("PATH", "_FILE") == ""
    assert objection("", "_FILE")


def test_a_message_shows_no_control_characters_and_has_an_end() -> None:
    text = left_out("secret/a", {f"\x1b]0;{number}": "no ordinary name" for number in range(1000)}, "Name it.")
    assert text.isprintable()
    assert len(text) < 1000
    assert text.endswith(" and 980 more. Name it.")


@pytest.mark.parametrize(("variable", "value"), [
    ("BASH_ENV", "$(echo ran >&2)"), ("BASH_FUNC_true%%", "() { echo ran; }"),
])  # fmt: skip
def test_a_shell_obeys_what_is_left_out(variable: str, value: str) -> None:
    result = subprocess.run(["bash", "-c", "true"], env={variable: value}, capture_output=True, text=True, check=False)
    assert "ran" in result.stdout + result.stderr
    assert objection(variable)

"""Field names become environment variables, except for names that could make a process run other code."""

import subprocess

import pytest
from caveau.agent.variables import format_skipped_fields, rejection_reason

ORDINARY = """
    DATABASE_URL db_password PGPASSWORD MYSQL_PWD AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_REGION API_KEY api-key
    password username user pwd path home env key token prompt PORT HOST TZ LANG DEBUG LOG_LEVEL HTTPS_PROXY
    SMTP_HOST SECRET_KEY_BASE RAILS_MASTER_KEY DJANGO_SETTINGS_MODULE GOOGLE_APPLICATION_CREDENTIALS KUBECONFIG
    CERT_PATH LOG_PATH DB_OPTIONS FEATURE_FLAGS S3_BUCKET POSTGRES_PASSWORD_FILE VAULT_TOKEN
    spring.datasource.password 1password größe GIT_TOKEN GITHUB_TOKEN NPM_TOKEN npm_token NODE_AUTH_TOKEN
    CARGO_REGISTRY_TOKEN LD_SDK_KEY SSH_PRIVATE_KEY SSH_KNOWN_HOSTS NODE_ENV PYTHONUNBUFFERED DOTNET_ENVIRONMENT
"""
DANGEROUS = """
    PATH HOME SHELL ENV IFS PS4 BASH_ENV PROMPT_COMMAND SHELLOPTS ZDOTDIR FPATH fish_function_path LD_PRELOAD
    LD_LIBRARY_PATH LD_AUDIT DYLD_INSERT_LIBRARIES GCONV_PATH GLIBC_TUNABLES PYTHONPATH PYTHONSTARTUP PYTHONHOME
    PERL5OPT PERL5LIB PERL5DB RUBYOPT RUBYLIB NODE_OPTIONS NODE_PATH npm_config_script_shell NPM_CONFIG_SCRIPT_SHELL
    JAVA_TOOL_OPTIONS _JAVA_OPTIONS JDK_JAVA_OPTIONS JAVA_HOME CLASSPATH MAVEN_OPTS DOTNET_STARTUP_HOOKS
    CORECLR_PROFILER_PATH GOFLAGS RUSTC_WRAPPER LUA_INIT ERL_FLAGS R_PROFILE PHPRC GIT_SSH_COMMAND GIT_CONFIG_KEY_0
    GIT_EXEC_PATH SSH_ASKPASS EDITOR GIT_PAGER LESSOPEN BROWSER MAKEFLAGS OPENSSL_CONF AWS_CONFIG_FILE
    AWS_SHARED_CREDENTIALS_FILE PIP_CONFIG_FILE XDG_CONFIG_HOME npm_config_node-options Npm_config_node_options
    R_PROFILE_USER R_ENVIRON_USER R_LIBS_USER R_MAKEVARS_USER
"""


@pytest.mark.parametrize("name", [*ORDINARY.split(), "API key"])
def test_ordinary_names_are_set(name: str) -> None:
    assert rejection_reason(name) == ""


@pytest.mark.parametrize("name", DANGEROUS.split())
def test_dangerous_names_are_skipped(name: str) -> None:
    assert rejection_reason(name).startswith("affects ")


@pytest.mark.parametrize("name", [
    "", "a=b", "a\0b", "a\n", "a\rb", "a/b", "..", ".profile", "-x", "BASH_FUNC_ls%%", "BASH_FUNC_ls()", "\ud800",
    "a" * 201,
])  # fmt: skip
def test_invalid_names_are_skipped(name: str) -> None:
    assert rejection_reason(name) == "invalid variable name"


def test_a_file_variable_is_checked_with_its_suffix() -> None:
    """The file contains the secret's value, so ``aws`` would run a ``credential_process`` defined in it."""
    assert rejection_reason("AWS_CONFIG") == ""
    assert rejection_reason("AWS_CONFIG", "_FILE")
    assert rejection_reason("PATH")
    assert rejection_reason("PATH", "_FILE") == ""
    assert rejection_reason("", "_FILE")


def test_the_warning_is_truncated_and_has_no_control_characters() -> None:
    text = format_skipped_fields(
        "secret/a", {f"\x1b]0;{number}": "invalid variable name" for number in range(1000)}, "Name it."
    )
    assert text.isprintable()
    assert len(text) < 1000
    assert text.endswith(" and 980 more. Name it.")


@pytest.mark.parametrize(("variable", "value"), [
    ("BASH_ENV", "$(echo ran >&2)"), ("BASH_FUNC_true%%", "() { echo ran; }"),
])  # fmt: skip
def test_skipped_variables_would_run_code_in_bash(variable: str, value: str) -> None:
    result = subprocess.run(["bash", "-c", "true"], env={variable: value}, capture_output=True, text=True, check=False)
    assert "ran" in result.stdout + result.stderr
    assert rejection_reason(variable)

"""Each restricting directive of the agent has an effect on every kind of template, or is rejected there."""

import dataclasses
import stat

import pytest
from caveau.agent import config
from caveau.server.config.directives import directives
from caveau.tests.support.forked import Forked
from caveau.tests.support.peers import clean_environment

pytestmark = pytest.mark.slow

AUTO_AUTH = """
vault { address = "$ADDRESS" }
template_config { exit_on_retry_failure = true }
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
  $SINK
}
"""
MODES = {
    "contents": 'template {\ndestination = "new/out"\ncontents = <<END\n$TEXT\nEND\n$DIRECTIVE\n}',
    "source": 'template {\ndestination = "new/out"\nsource = "template"\n$DIRECTIVE\n}',
    "variable": 'exec { command = ["true"] }\nenv_template "A" {\ncontents = <<END\n$TEXT\nEND\n$DIRECTIVE\n}',
}
_WRITE = '{{ "x" | writeToFile "extra" "" "" "0600" }}done'
TEMPLATE_RESTRICTIONS = {
    "function_denylist": (['["writeToFile"]', '["write*"]', '["*"]'], _WRITE),
    "function_blacklist": (['["*ToFile"]'], _WRITE),
    "sandbox_path": (['"new"'], '{{ file "template" }}'),
    "error_on_missing_key": (["true"], '{{ (parseJSON "{}").missing }}'),
    "create_dest_dirs": (["false"], "text"),
}
"""The strict values of each directive, and a template that they must stop."""
FILE_MODES = {"perms", "config.mode"}
HARMLESS = {
    "They apply to the connection, which has one mode": "address namespace ca_cert ca_path client_cert client_key "
    "tls_server_name tls_skip_verify retry.num_retries mount_path disable_idle_connections disable_keep_alives",
    "They say what is written where, and for whom": "source contents destination left_delimiter right_delimiter backup "
    "user uid group gid config.path config.owner config.group config.uid config.gid path",
    "They select the form of a sink's token, which test_login.py unwraps and decrypts": "wrap_ttl dh_type dh_path "
    "derive_key aad aad_env_var",
    "They concern timing and commands": "min_backoff max_backoff exit_on_err exit_after_auth exit_on_retry_failure "
    "enable_reauth_on_new_credentials command exec.command command_timeout exec.timeout wait restart_stop_signal "
    "restart_on_secret_changes static_secret_render_interval lease_renewal_threshold",
    "They turn on features of the proxy, which test_proxy.py covers": "use_auto_auth_token enable_quit "
    "prepend_configured_namespace cache_static_secrets disable_caching_dynamic_secrets keep_after_import "
    "service_account_token_file static_secret_token_capability_refresh_interval "
    "static_secret_token_capability_refresh_behavior",
}


def test_every_directive_is_covered_or_harmless():
    blocks = [
        each for each in vars(config).values() if dataclasses.is_dataclass(each) and each.__module__ == config.__name__
    ]
    names = {name for block in blocks for name in directives(block)}
    assert names == {*TEMPLATE_RESTRICTIONS, *FILE_MODES, *" ".join(HARMLESS.values()).split()}


@pytest.fixture
def succeeds(caveau, tmp_path_factory):
    """Run an agent once in a new directory. Return that, or None if the agent fails."""

    def run(mode, text, directive="", sink=""):
        home = tmp_path_factory.mktemp("agent")
        hcl = AUTO_AUTH.replace("$ADDRESS", caveau.address).replace("$SINK", sink)
        hcl += MODES[mode].replace("$TEXT", text).replace("$DIRECTIVE", directive)
        for name, content in {"agent.hcl": hcl, "token": caveau.token, "template": text, "log": ""}.items():
            (home / name).write_text(content)
        arguments = ["agent", "-config=agent.hcl", *["-exit-after-auth"] * (mode != "variable")]
        agent = Forked(arguments, home / "log", home / "log", home, clean_environment(home))
        return None if agent.wait(120) else home

    return run


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("name", TEMPLATE_RESTRICTIONS)
def test_a_restriction_stops_a_template(succeeds, name, mode):
    values, text = TEMPLATE_RESTRICTIONS[name]
    assert succeeds(mode, text)
    assert [value for value in values if succeeds(mode, text, f"{name} = {value}")] == []


def test_a_pattern_spares_other_functions_and_those_of_go(succeeds):
    assert succeeds("contents", '{{ printf "%s" "a" | toUpper }}', 'function_denylist = ["write*", "p*"]')


def test_files_get_their_modes(succeeds):
    home = succeeds("source", "text", 'perms = "0400"', 'sink "file" { config = { path = "sink", mode = 0400 } }')
    assert [stat.S_IMODE((home / name).stat().st_mode) for name in ("new/out", "sink")] == [0o400, 0o400]

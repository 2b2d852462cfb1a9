"""The commands ``caveau agent`` and ``caveau proxy``."""

from dataclasses import replace
from typing import Any

from ..cli import environment
from ..cli.command import Arity, Command
from ..cli.errors import CommandError, require_unix
from ..cli.flags import Flag, Flags
from ..cli.invocation import Invocation
from .config import AgentConfig

_VAULT_FLAGS = {"address": "address", "ca-cert": "ca_cert", "ca-path": "ca_path", "client-cert": "client_cert",
          "client-key": "client_key", "tls-server-name": "tls_server_name"}  # fmt: skip
_LOG_FLAGS = ("log-level", "log-format", "log-file", "log-rotate-bytes", "log-rotate-duration", "log-rotate-max-files")

_FLAGS = (
    Flag(
        "config",
        "strings",
        "Path of a configuration file, or of a directory that contains *.hcl and *.json files. May be repeated.",
    ),
    Flag(
        "exit-after-auth",
        "bool",
        "Log in once, write the token sinks, and exit with code 0. An agent also renders its templates first.",
    ),
    Flag("log-level", "string", "Log level: trace, debug, info, warn or error.", env="LOG_LEVEL"),
    Flag("log-format", "string", "Log format: standard or json.", env="LOG_FORMAT"),
    Flag(
        "log-file",
        "string",
        "Write a copy of the log to this file. If the path ends in a slash, create the log files in that directory.",
    ),
    Flag("log-rotate-bytes", "int", "Rotate the log file when it reaches this many bytes. The default is no limit."),
    Flag("log-rotate-duration", "string", "Rotate the log file at this interval. The default is 24h."),
    Flag("log-rotate-max-files", "int", "Number of rotated log files to keep. Use 0 to keep all, or -1 to keep none."),
)


def agent(run: Invocation) -> int:
    return _run(run, "agent")


def proxy(run: Invocation) -> int:
    return _run(run, "proxy")


def _run(run: Invocation, name: str) -> int:
    """Load the configuration, run the agent or proxy (``name``), and return the exit status.

    Raises CommandError if the configuration is missing or invalid.
    """
    require_unix()
    from ..server.config import ConfigError
    from .run import run as work

    paths = run.flags.get_strings("config")
    if not paths and (path := environment.lookup(f"{name.upper()}_CONFIG_PATH")):
        paths = [path]
    if not paths:
        raise CommandError("Must specify at least one config path using -config", 1)
    try:
        config = load_agent_config(paths, run.flags, name)
        return work(
            config,
            run.flags.get_string("namespace").strip("/"),
            name,
            lambda: load_agent_config(paths, run.flags, name),
        )
    except ConfigError as error:
        raise CommandError(str(error), 1) from None


def load_agent_config(paths: list[str], flags: Flags, name: str) -> AgentConfig:
    """Load the configuration of ``caveau NAME``. Flags and environment variables take precedence over the files.

    Raises ConfigError if the configuration is invalid.
    """
    from ..server.config import ConfigError, parse_directive
    from ..server.config.values import INTEGER, SECONDS
    from .config import FEATURES
    from .load import load

    config = load(paths)
    if name == "proxy":
        config = _without_templates(config)
    vault_overrides: dict[str, Any] = {
        name: flags.get_string(flag) for flag, name in _VAULT_FLAGS.items() if flags.get_string(flag)
    }
    if flags.get_bool("tls-skip-verify"):
        vault_overrides["tls_skip_verify"] = True
    vault_overrides["ca_cert_pem"] = environment.lookup("CACERT_BYTES")  # the agent injector for Kubernetes sets it
    agent_overrides: dict[str, Any] = {}
    for variable, target, directive, kind in (
        ("MAX_RETRIES", vault_overrides, "num_retries", INTEGER),
        ("CLIENT_TIMEOUT", vault_overrides, "timeout", SECONDS),
        (f"{name.upper()}_DISABLE_IDLE_CONNECTIONS", agent_overrides, "disable_idle_connections", FEATURES),
        (f"{name.upper()}_DISABLE_KEEP_ALIVES", agent_overrides, "disable_keep_alives", FEATURES),
    ):
        if text := environment.lookup(variable):
            try:
                target[directive] = kind.parse(text)
            except ValueError as error:
                raise ConfigError(f"{environment.variable_name(variable)}: {error}") from None
    vault = replace(config.vault, **vault_overrides)
    process = config.process
    for flag in _LOG_FLAGS:
        if value := flags.get_string(flag) or flags.get_int(flag):
            name = flag.replace("-", "_")
            try:
                process = replace(process, **{name: parse_directive(name, value)})
            except ValueError as error:
                raise ConfigError(f"-{flag}: {error}") from None
    if flags.is_set("exit-after-auth"):
        agent_overrides["exit_after_auth"] = flags.get_bool("exit-after-auth")
    return replace(config, vault=vault, process=process, **agent_overrides)


def _without_templates(config: AgentConfig) -> AgentConfig:
    """Remove templates and ``exec`` from a configuration, with a warning. As in Vault, a proxy can use an agent's
    file.
    """
    if not (config.templates or config.env_templates):
        return config
    notice = ("warn", "templates and exec are ignored: only caveau agent supports them")
    process = replace(config.process, notices=(*config.process.notices, notice))
    return replace(config, process=process, templates=(), env_templates=(), exec=None)


def _generate(run: Invocation) -> int:
    """Run the command that generates an agent configuration, importing its module only now. Return the exit code."""
    from .generate import generate

    return generate(run)


_GENERATE = Command(
    "generate-config",
    _generate,
    "Generates a configuration file for the agent. With this configuration, the agent starts an application and\n"
    "passes KV secrets to the application as environment variables. The configuration is written to FILE, which\n"
    "defaults to agent.hcl.\n\n"
    "    $ caveau agent generate-config -type=env-template -path=secret/shop/* -exec=./shop agent.hcl",
    summary="Generate an agent configuration file",
    usage="[options] [FILE]",
    arity=Arity(0, 1),
    flags=(
        Flag("exec", "string", 'Command that starts the application, with its arguments. The default is "env".'),
        Flag(
            "path",
            "strings",
            "Path of a KV secret to pass to the application. To select all secrets in a folder and its subfolders, "
            "end the path with /*. May be repeated.",
        ),
        Flag("type", "string", 'Type of configuration to generate. Required. The only type is "env-template".'),
    ),
)
AGENT = Command(
    "agent", agent,
    "Runs an agent that logs in to the Caveau server on behalf of an application (auto-auth). The agent can render\n"
    "secrets to files or environment variables, and can proxy the application's API requests. Use the agent for\n"
    "applications that cannot log in to Caveau themselves.\n\n"
    "    $ caveau agent -config=/etc/caveau/agent.hcl",
    summary="Run an agent that authenticates and renders secrets", flags=_FLAGS, children=(_GENERATE,),
)  # fmt: skip
PROXY = Command(
    "proxy", proxy,
    "Runs a proxy that forwards API requests from applications to the Caveau server. The proxy can log in on behalf\n"
    "of the applications (auto-auth), and can cache the server's responses.\n\n"
    "    $ caveau proxy -config=/etc/caveau/proxy.hcl",
    summary="Run an API proxy with auto-auth and caching", flags=_FLAGS,
)  # fmt: skip

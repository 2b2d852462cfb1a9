"""Generates server and agent configurations, and finds out which of them the imported version of Caveau accepts.

As a script, it reads more directive names from standard input, and prints the configurations that it accepts.
"""

from __future__ import annotations

import json
import re
import sys
import tempfile
from pathlib import Path

import caveau
from caveau.agent import config as agent
from caveau.agent.load import load as load_agent
from caveau.server import config as server
from caveau.server.config.blocks import directives  # the releases define it in different modules

try:
    from caveau.server.config import ignored_directives
except ImportError:  # the module's name in earlier releases
    from caveau.server.config import known as ignored_directives

_LISTENER = 'listener "tcp" {\n address = "127.0.0.1:8200"\n tls_disable = true\n %s\n}\n'
_TLS_LISTENER = 'listener "tcp" {\n tls_cert_file = "cert.pem"\n tls_key_file = "key.pem"\n %s\n}\n'
_STORAGE = 'storage "inmem" {}\n'
_SERVER = _STORAGE + _LISTENER % ""
_AUTO_AUTH = 'auto_auth {\n method "token_file" {\n config { token_file_path = "token" }\n %s\n}\n %s\n}\n'
_SINK = 'sink "file" {\n config { path = "sink" }\n %s\n}'
_AGENT = _AUTO_AUTH % ("", _SINK % "") + _LISTENER % ""
_TEMPLATE = 'template {\n contents = "x"\n destination = "file"\n %s\n}'

PLACES = {
    "server": (_SERVER + "%s", "ServerConfig", ignored_directives.SERVER),
    "server listener": (_STORAGE + _TLS_LISTENER, "ListenerConfig", ignored_directives.LISTENER),
    "server telemetry": (_SERVER + "telemetry {\n %s\n}", "TelemetryConfig", ignored_directives.TELEMETRY),
    "agent": (_AGENT + "%s", "AgentConfig", {}),
    "agent listener": (_LISTENER, "ListenerConfig", ignored_directives.LISTENER),
    "agent telemetry": (_AGENT + "telemetry {\n %s\n}", "TelemetryConfig", ignored_directives.TELEMETRY),
    "agent vault": (_AGENT + "vault {\n %s\n}", "VaultConfig", {}),
    "agent cache": (_AGENT + "cache {\n %s\n}", "CacheConfig", {}),
    "agent api_proxy": (_AGENT + "api_proxy {\n %s\n}", "ProxyConfig", {}),
    "agent template_config": (_AGENT + "template_config {\n %s\n}", "TemplatesConfig", {}),
    "agent template": (_AGENT + _TEMPLATE, "FileTemplateConfig", {}),
    "agent method": (_AUTO_AUTH % ("%s", _SINK % ""), "MethodConfig", {}),
    "agent sink": (_AUTO_AUTH % ("", _SINK), "SinkConfig", {}),
}
"""For each block: a template with a slot for one directive, its configuration class, and its ignored directives."""
_VALUES = ("true", "600", '"30s"', '["text"]')


def names():
    """Return the names of the directives that this version knows in each place."""
    by_place = {}
    for place, (_, class_name, ignored) in PLACES.items():
        cls = getattr(agent, class_name, None) or getattr(server, class_name, None)  # a release may lack it
        by_place[place] = [*(directives(cls) if cls else ()), *ignored]
    return by_place


def generate(more_names):
    """Yield a label and the text of each configuration: every directive with each kind of value, and the examples of
    the documentation. The label starts with ``server`` or ``agent``."""
    for place, own_names in names().items():
        for name in sorted({*own_names, *more_names[place]}):
            block, _, inner = name.rpartition(".")
            for value in _VALUES:
                line = f"{block} {{ {inner} = {value} }}" if block else f"{name} = {value}"
                yield f"{place}: {line}", PLACES[place][0] % line
    for page in sorted(Path(caveau.__file__).with_name("docs").glob("*.md")):
        for number, text in enumerate(re.findall(r"^```hcl\n(.*?)^```", page.read_text(), re.M | re.S)):
            if not text.lstrip().startswith("path "):  # a policy
                for label, base in (("server", ""), ("server", _SERVER), ("agent", ""), ("agent", _AGENT)):
                    yield f"{label}: example {number} of {page.name}", base + text


def problem(label, text, directory):
    """Return why this version does not start with a configuration, or an empty string."""
    file = Path(directory, "config.hcl")
    file.write_text(text)
    try:
        _ = server.check(server.load([str(file)], {})) if label.startswith("server") else load_agent([str(file)])
    except server.ConfigError as error:
        return str(error).replace(f"{directory}/", "")
    return ""


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        print(json.dumps([config for config in generate(json.load(sys.stdin)) if not problem(*config, scratch)]))

"""The CLI and the agent of each product. The CPU time is that of the command and the server together."""

import json
from collections.abc import Iterator
from dataclasses import replace

from servers import Server
from session import Operation, Session, scenario

from .access import policy
from .kv import fields, fill


@scenario("CLI", 200, "fields, secrets or rules")
def cli(s: Session, size: int) -> Iterator[Operation]:
    fill(s, size)
    s.put("kv/data/large", data=fields(size))
    (s.server.directory / "large.json").write_text(json.dumps(fields(size)))
    (s.server.directory / "policy.hcl").write_text(policy(size))
    for line in (
        "version", "status", "kv get kv/large", "kv get -format=json kv/large", "kv get -format=yaml kv/large",
        "kv get -field=FIELD_0 kv/large", "kv put kv/other @large.json", "kv patch kv/large a=b", "kv list kv/app",
        "policy write large policy.hcl", "policy read large", "policy fmt policy.hcl", "token create", "token lookup",
        "secrets list", "operator raft snapshot save saved.snap",
    ):  # fmt: skip
        yield Operation(line, lambda _, line=line: s.cli(*line.split()))
    yield Operation("exec", lambda _: s.cli("exec", "-env=A=kv/app/s0#FIELD_0", "--", "true"), only_caveau=True)
    yield Operation("kv export", lambda _: s.cli("kv", "export", "kv/large"), only_caveau=True)


def _agent_config(s: Session, rest: str) -> str:
    (s.server.directory / "token").write_text(s.put("auth/token/create", ttl="2h")["auth"]["client_token"])
    method = f'method "token_file" {{ config = {{ token_file_path = "{s.server.directory}/token" }} }}'
    return f'vault {{ address = "{s.server.address}" }}\nauto_auth {{\n{method}\n}}\n{rest}'


@scenario("Agent", 10, "secrets")
def agent(s: Session, size: int) -> Iterator[Operation]:
    fill(s, size)
    text = "".join(
        f'{{{{ with secret "kv/data/app/s{n}" }}}}{{{{ .Data.data | toJSON }}}}{{{{ end }}}}\n' for n in range(size)
    )
    (s.server.directory / "app.tpl").write_text(text)
    template = 'exit_after_auth = true\ntemplate {\nsource = "app.tpl"\ndestination = "app.txt"\n}\n'
    (s.server.directory / "agent.hcl").write_text(_agent_config(s, template))
    yield Operation("render a template and exit", lambda _: s.cli("agent", "-config=agent.hcl"))

    def proxy_config(_: object, port: int) -> str:
        listener = f'listener "tcp" {{\naddress = "127.0.0.1:{port}"\ntls_disable = true\n}}\n'
        return _agent_config(s, f"api_proxy {{ use_auto_auth_token = true }}\ncache {{}}\n{listener}")

    command = *s.server.product.command[:-1], "proxy"
    proxy = Server(replace(s.server.product, command=command, config=proxy_config), s.server.directory / "proxy")
    s.cleanup.callback(proxy.stop)
    proxy.start()
    s.other_pids = [proxy.pid]
    proxy.client.token = s.token
    client = Session(proxy, s.cleanup)
    yield Operation("read through the proxy", lambda n: client.get(f"kv/data/app/s{n % size}"))


@scenario("Declarative configuration", 20, "policies and roles")
def declarative(s: Session, size: int) -> Iterator[Operation]:
    s.enable_auth("approle")
    s.each(lambda n: s.put(f"sys/policies/acl/p{n}", policy=policy(5)), range(size))
    s.each(lambda n: s.put(f"auth/approle/role/r{n}", token_policies=f"p{n}"), range(size))
    s.cli("export", "declared")
    yield Operation("export", lambda n: s.cli("export", f"exported{n}"), only_caveau=True)
    yield Operation("plan", lambda _: s.cli("plan", "declared"), only_caveau=True)
    yield Operation("apply without changes", lambda _: s.cli("apply", "declared"), only_caveau=True)

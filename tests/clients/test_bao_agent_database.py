"""The real ``bao agent`` and ``caveau agent`` keep dynamic database credentials in a file valid across several
leases.
"""

import contextlib
import subprocess
from pathlib import Path

import hvac
import pytest
from caveau.tests.support.peers import Server, clean_environment
from caveau.tests.support.postgresql import Cluster

from .test_bao_agent import AGENT_BINARIES, TIMEOUT_SECONDS, command, wait_for_agent

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.own_client]

LIFETIMES = 3
CREATE = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
CONFIG = """
vault {{
  address = "{address}"
}}
auto_auth {{
  method "token_file" {{
    config = {{
      token_file_path = "token"
    }}
  }}
}}
template {{
  contents = <<TEXT
{{{{ with secret "{name}/creds/web" }}}}{{{{ .Data.username }}}} {{{{ .Data.password }}}}{{{{ end }}}}
TEXT
  destination = "user"
}}
"""


def test_the_agent_renders_users_that_can_log_in(
    root: hvac.Client, dev_server: Server, name: str, postgresql: Cluster, tmp_path: Path
) -> None:
    user, _, password = postgresql.url("").removeprefix("postgres://").partition("@")[0].partition(":")
    root.sys.enable_secrets_engine("database", path=name)
    database = root.secrets.database
    database.configure(
        "pg", "postgresql-database-plugin", allowed_roles=["*"], mount_point=name, username=user, password=password,
        connection_url=postgresql.url("postgres", "{{username}}", "{{password}}") + "?sslmode=disable",
    )  # fmt: skip
    database.create_role("web", "pg", [CREATE], default_ttl="3s", max_ttl="5s", mount_point=name)
    seen: dict[Path, list[str]] = {tmp_path / program: [] for program in AGENT_BINARIES}

    def next_working_user(home: Path) -> str:
        """Return the rendered credentials if they are new and PostgreSQL accepts them, and otherwise ``""``.

        Credentials last only a few seconds, so on a busy machine they can expire before they are tried.
        """
        rendered = (home / "user").read_text()
        if rendered in seen[home]:
            return ""
        url = postgresql.url("postgres", *rendered.split())
        return rendered if postgresql.run("psql", url, "-XAtc", "SELECT 1", check=False) == "1\n" else ""

    with contextlib.ExitStack() as stack:
        for home in seen:
            home.mkdir()
            (home / "token").write_text(root.token)
            (home / "agent.hcl").write_text(CONFIG.format(address=dev_server.address, name=name))
            log = stack.enter_context((home / "agent.log").open("wb"))
            agent = subprocess.Popen(
                [*command(home.name), "agent", "-config=agent.hcl"],
                cwd=home, stdout=log, stderr=log, env=clean_environment(home),
            )  # fmt: skip
            stack.callback(agent.wait, TIMEOUT_SECONDS)
            stack.callback(agent.terminate)
        for _ in range(LIFETIMES):
            for home, users in seen.items():
                users.append(wait_for_agent(lambda home=home: next_working_user(home), home))
    root.sys.disable_secrets_engine(name)
    assert not postgresql.psql(f"SELECT 1 FROM pg_roles WHERE rolname = '{seen[home][-1].split()[0]}'")

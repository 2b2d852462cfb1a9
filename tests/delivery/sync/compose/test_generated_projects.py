"""Rotates the secrets of random projects. The oracle is the command with which the owner starts each.

``CAVEAU_COMPOSE_SEED`` selects other projects.
"""

import json
import os
import random
import re
from pathlib import Path

import pytest
from caveau.cli.main import main
from caveau.tests.delivery.sync.compose import conftest
from caveau.tests.delivery.sync.compose.conftest import containers, docker, inside, running, service, write_project
from caveau.tests.support.docker import import_busybox

pytestmark = pytest.mark.peer

HARMLESS = ("nothing", "stopped service", "recreated by 0.7.0", "applied edit")
HARMFUL = ("guessed command", "shell variable", "pulled image", "unapplied edit", "deleted override")
EVENTS = HARMLESS + HARMFUL
CI_SAMPLE = (1, 4)


class Owner:
    """Writes a project. ``options`` and ``variables`` are how it is started."""

    def __init__(self, generator, event):
        ways = [way for way in ("-f", "--env-file", "-p") if generator.random() < 0.4]
        if event == "guessed command" and not ways:
            ways = [generator.choice(["-f", "--env-file", "-p"])]
        self.env_file = "prod.env" if "--env-file" in ways else ".env"
        self.override = Path("prod.yaml" if "-f" in ways else "compose.override.yaml")
        words = {"-f": "-f compose.yaml -f prod.yaml", "--env-file": "--env-file prod.env", "-p": "-p shop"}
        self.options = [word for way in ways for word in words[way].split()]
        self.variables = {"DATA": "./tank"} if event == "shell variable" else {}
        uses = [
            {}, conftest.USES_PASSWORD, conftest.MOUNTS_PASSWORD, {"env_file": self.env_file}, {"secrets": ["file"]},
            {"secrets": ["variable"]},
        ]  # fmt: skip
        self.uses = {"db": generator.choice(uses[1:]), "web": generator.choice(uses), "other": generator.choice(uses)}
        services = {name: service(**use) for name, use in self.uses.items()}
        services["web"] |= generator.choice([{"container_name": "www"}, {"depends_on": ["db"]}, {"profiles": ["x"]}])
        if "profiles" in services["web"]:
            self.options += ["--profile", "x"]
        if generator.random() < 0.5 and event != "stopped service":
            services["other"]["network_mode"] = "service:db"
            del services["db"]["network_mode"]
        if generator.random() < 0.4 or event == "recreated by 0.7.0":
            services["job"] = service(command=["sh", "-c", "true"], **conftest.USES_PASSWORD)
            services["other"]["depends_on"] = {"job": {"condition": "service_completed_successfully"}}
        write_project(services, secrets={"file": {"file": "pw"}, "variable": {"environment": "PW"}})
        Path(".env").rename(self.env_file)
        self.override.write_text(json.dumps({"services": {"db": {"volumes": ["${DATA:-.}/data:/data"]}}}))

    def compose(self, *words):
        docker("compose", *self.options, *words, **self.variables)

    def cause(self, event):
        match event:
            case "stopped service":
                docker("stop", running()["db"])
            case "recreated by 0.7.0":
                self.compose("up", "-d", "--force-recreate", "--no-deps", *running())
            case "applied edit" | "unapplied edit":
                Path(self.env_file).write_text(Path(self.env_file).read_text() + "DATA=./edited\n")
                if event == "applied edit":
                    self.compose("up", "-d")
            case "guessed command":
                project = Path("caveau.toml")
                project.write_text(re.sub("compose = .*", 'compose = ["docker", "compose"]', project.read_text()))
            case "pulled image":
                import_busybox("box")
            case "deleted override":
                self.override.rename("deleted")


@pytest.mark.parametrize(
    "number", [pytest.param(n, marks=() if n in CI_SAMPLE else pytest.mark.long) for n in range(27)]
)
def test_containers_are_as_the_owner_would_leave_them_or_untouched(host, number):
    event = EVENTS[number % len(EVENTS)]
    owner = Owner(random.Random(f"{os.environ.get('CAVEAU_COMPOSE_SEED', '')}/{number}"), event)
    owner.compose("up", "-d")
    host.sync("add", f"-file={owner.env_file}", "secret/nas/app")
    with pytest.MonkeyPatch.context() as shell:
        for name, value in owner.variables.items():
            shell.setenv(name, value)
        assert ("wait for you" in host.sync("add", "-file=pw", "-field=PW", "secret/nas/app")) == bool(owner.variables)
    owner.cause(event)
    before, services = _lifetimes(), running().keys()

    host.rotate("hunter2")
    if event in HARMFUL:
        main(["sync"])
        advice = host.sync(code=2)  # A second pass must not give in.
        assert (_lifetimes(), host.statuses(), Path("pw").read_text()) == (before, ["restart"], "hunter2")
        if event == "deleted override":
            Path("deleted").rename(owner.override)
        owner.compose("up", "-d")
        if main(["sync"]):
            conftest.follow_advice(advice, **owner.variables)
    host.sync()

    assert (host.statuses(), running().keys()) == (["current"], services)
    assert {name: inside(name) for name in services} == {name: "hunter2" * bool(owner.uses[name]) for name in services}
    if event in HARMFUL:  # Compose 2.26 recreates a service once more if it was recreated without its dependencies.
        return
    after = running(), _ids()
    if event != "stopped service":
        owner.compose("up", "-d")
    elif replaced := [name for name, (id_, _) in _lifetimes().items() if name != "db" and id_ != before[name][0]]:
        # With --no-deps, Compose 2.26 would also recreate a container that the owner has started with its dependency.
        owner.compose("up", "-d", "--no-deps", *replaced)
    assert (running(), _ids()) == after


def _lifetimes():
    return {name: (each["Id"], each["State"]) for name, each in containers().items()}


def _ids():
    return docker("ps", "-aq")

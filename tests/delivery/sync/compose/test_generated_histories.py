"""Random projects live through rotations and other events. The oracle is the value that each container really has.

``CAVEAU_COMPOSE_SEED`` selects other histories.
"""

import os
import random
import shutil
from pathlib import Path

import pytest
from caveau.cli.main import main
from caveau.tests.delivery.sync.compose import conftest
from caveau.tests.delivery.sync.compose.conftest import (
    containers,
    docker,
    follow_advice,
    running,
    service,
    write_project,
)

pytestmark = pytest.mark.peer

USES = (conftest.USES_PASSWORD, conftest.MOUNTS_PASSWORD, {"env_file": ".env"}, {"secrets": ["file"]}, {})
SHAPES = ("links", "job", "guest", "dependency", "manager", "bridge links")
GUEST_SHAPES = ("guest", "bridge links")
EVENTS = ("update", "stop", "edit", "rollback", "update", "repair", "undone edit", "late daemon")
READ_VALUE = "echo $PW; cat /pw /run/secrets/* /loaded 2>&-; true"
CI_SAMPLE = 1


class History:
    """``edited`` has the services in which the owner's ``up -d`` would change more than the secret."""

    def __init__(self, host, generator, shape):
        self.host, self.generator, self.shape = host, generator, shape
        self.passwords, self.edited = ["hunter1"], set()
        choices = {"db": USES[:-1], "web": USES, "other": USES[::2]}
        if shape == "manager":
            choices = dict.fromkeys(choices, USES[:3:2])
        uses = {name: generator.choice(options) for name, options in choices.items()}
        self.users = {name for name, use in uses.items() if use}
        self.services = {name: service(image=f"box-{name}", **use) for name, use in uses.items()}
        db, web = self.services["db"], self.services["web"]
        if shape == "links":
            del db["network_mode"], web["network_mode"]
            web["links"] = ["db"]
        elif shape == "bridge links":
            db["network_mode"] = "bridge"
            web.update(network_mode="bridge", links=["db"])
        elif shape == "guest":
            web["network_mode"] = "service:db"
        elif shape == "dependency":
            web["depends_on"] = ["db"]
        elif shape == "job":
            shared = {"volumes": ["./out:/out"]}
            self.services["job"] = service(command=["sh", "-c", "echo $$PW >/out/pw"], **USES[0], **shared)
            web = service(image="box-web", command=["sh", "-c", "cat /out/pw >/loaded; sleep 9999"], **shared)
            self.services["web"] = web | {"depends_on": {"job": {"condition": "service_completed_successfully"}}}
            self.users.add("web")
        # These are recreated along with a user of the secret, so an edit of theirs is a reason to wait.
        self.involved = self.users | ({"web"} if shape in GUEST_SHAPES else set())
        for name in uses:
            docker("tag", "box", f"box-{name}")
        write_project(self.services, secrets={"file": {"file": "pw"}})
        self.up()
        host.sync("add", "secret/nas/app")
        host.sync("add", "-file=pw", "-field=PW", "secret/nas/app")

    def up(self):
        if self.shape != "manager":
            docker("compose", "up", "-d")
            return
        elsewhere = shutil.copytree(".", "../7")
        docker("compose", "-p", "stack", "--project-directory", elsewhere, "up", "-d")
        shutil.rmtree(elsewhere)

    def live_through(self, event):
        # Docker cannot start a guest again once its host has been replaced, and a link breaks likewise.
        name = self.generator.choice(["other"] if self.shape in GUEST_SHAPES else ["db", "web", "other"])
        password = f"hunter{len(self.passwords) + 1}"
        print(f"{event} {name}")
        if event == "update":
            conftest.update_like_watchtower(name)
        elif event == "stop":
            docker("stop", running()[name])
        elif event == "edit":
            conftest.edit(name, hostname=f"edit{len(self.passwords)}")
            self.edited.add(name)
        elif event == "rollback" and self.passwords[1:]:
            password = self.passwords[-2]
        elif event in ("repair", "late daemon") and self.edited:
            # Without a comparison from before the change, sync waits for an edit of any service.
            self.up()
            self.edited.clear()
        self.passwords.append(password)
        self.host.rotate(password)
        if event == "undone edit":
            self.sync_during_edit(name)
        elif event == "late daemon":
            conftest.sync_without_docker(self.host)
        self.check()
        if event == "repair" and self.shape != "manager":
            self.revert_and_repair()
            self.check()
        if event == "stop":
            docker("start", containers()[name]["Id"])
            self.check()

    def sync_during_edit(self, name):
        original, before = Path("compose.yaml").read_text(), running()
        conftest.edit(name, labels={"undone": "soon"})
        main(["sync"])
        assert running()[name] == before[name]
        Path("compose.yaml").write_text(original)

    def revert_and_repair(self):
        contents = {file: file.read_text() for file in (Path(".env"), Path("pw"))}
        for file, text in contents.items():
            file.write_text(text.replace(self.passwords[-1], self.passwords[-2]))
        docker("compose", "up", "-d", "--force-recreate")
        self.host.sync(code=2)
        assert (self.host.statuses(), self.stale()) == (["edited"], self.users)
        for file, text in contents.items():
            if self.generator.random() < 0.5:
                file.unlink()
            else:
                file.write_text(text)

    def check(self):
        before = running()
        main(["sync"])
        (status,), after = self.host.statuses(), running()
        assert after.keys() == before.keys()
        if status == "restart":
            assert self.stale()
            assert after == before
            assert self.shape == "manager" or self.edited & self.involved
            advice = self.host.sync(code=2)
            if self.shape == "manager":
                self.up()
            else:
                follow_advice(advice)
            self.edited -= {name for name, each in running().items() if each != before.get(name)}
            self.host.sync()
        else:
            assert status == "current"
            followers = {"web"} - self.edited if self.shape == "links" else set()
            untouched = before.keys() - (self.involved - self.edited) - followers
            assert {name: after[name] for name in untouched} == {name: before[name] for name in untouched}
        assert not self.stale()
        if self.shape == "guest":
            assert len({conftest.inside(name, "readlink /proc/self/ns/net") for name in ("db", "web")}) == 1
        if self.shape == "bridge links":
            assert conftest.inside("db", "hostname") in conftest.inside("web", "cat /etc/hosts")

    def stale(self):
        values = {name: docker("exec", each, "sh", "-c", READ_VALUE).strip() for name, each in running().items()}
        return {name for name, value in values.items() if value != self.passwords[-1] * (name in self.users)}


@pytest.mark.parametrize(
    "number", [pytest.param(n, marks=() if n == CI_SAMPLE else pytest.mark.long) for n in range(18)]
)
def test_a_project_is_current_exactly_if_no_running_container_has_an_old_value(host, number):
    generator = random.Random(f"{os.environ.get('CAVEAU_COMPOSE_SEED', '')}/{number}")
    history = History(host, generator, SHAPES[number % len(SHAPES)])
    for event in generator.sample(EVENTS, 2 if number == CI_SAMPLE else 5):
        history.live_through(event)

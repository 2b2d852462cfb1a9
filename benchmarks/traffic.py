"""Five days of synthetic traffic for the anomaly detector: four for learning, and one with planted anomalies.

Services, cron jobs, CI, Terraform and people follow a randomized daily routine. The last day also has events that are
new but harmless: deployments, a mass restart after an outage, a failover to another site and a monthly job. The planted
cases are those that an operator should investigate. All labels were chosen by a language model.
"""

from dataclasses import dataclass, field
from random import Random

from caveau.server.audit.anomalies.access import Access

DAY = 86400.0
START = 20255 * DAY  # 00:00 UTC
LEARNING_DAYS = 4


@dataclass(frozen=True)
class Actor:
    """A client with its usual address, and the secrets that it usually reads."""

    name: str
    entity_id: str
    address: str
    paths: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Case:
    """A planted anomaly that the detector should find. ``client`` is as in ``Access.client``."""

    kind: str
    client: str
    begin: float
    end: float


class Traffic:
    """Generated ``accesses`` in chronological order, and the planted ``cases``. ``size`` scales the number of
    services.
    """

    def __init__(self, seed: int, size: int = 20) -> None:
        self.random = Random(seed)
        self.accesses: list[Access] = []
        self.cases: list[Case] = []
        rng = self.random
        self.shared = [f"secret/data/shared/{n}" for n in range(6)]
        self.services = [self._service(n) for n in range(size)]
        self.pipelines = [self._client("jwt-ci", n, "", rng.randint(3, 8)) for n in range(max(2, size // 6))]
        self.people = [self._person(n) for n in range(max(6, size // 3))]
        self.backup = self._client("approle (backup)", 0, "10.0.0.9", 30)
        self.terraform = self._client("approle (terraform)", 0, "10.0.0.8", rng.randint(60, 150))
        self.all_paths = [path for actor in (*self.services, self.backup, self.terraform) for path in actor.paths]
        self.office = {actor.name for actor in self.people[::2]}  # these work only from the office
        for day in range(LEARNING_DAYS + 1):
            self._add_routine(START + day * DAY)
        self._add_harmless_events(START + LEARNING_DAYS * DAY)
        self._add_anomalies(START + LEARNING_DAYS * DAY)
        self.accesses.sort()

    # Clients

    def _client(self, name: str, number: int, address: str, secrets: int) -> Actor:
        place = f"{name.partition('(')[2].strip(')') or name}-{number}"
        return Actor(name, f"{place}-entity", address, [f"secret/data/{place}/{n}" for n in range(secrets)])

    def _service(self, number: int) -> Actor:
        actor = self._client(f"kubernetes-app-{number}", number, self._internal_address(), self.random.randint(1, 6))
        return Actor(actor.name, actor.entity_id, actor.address, actor.paths + self.random.sample(self.shared, 1))

    def _person(self, number: int) -> Actor:
        return Actor(f"oidc-person-{number}", f"person-{number}", f"80.10.1.{number}")

    def _internal_address(self) -> str:
        return f"10.0.{self.random.randint(1, 30)}.{self.random.randint(1, 250)}"

    def _external_address(self) -> str:
        return ".".join(str(self.random.randint(20, 180)) for _ in range(4))

    # Activity

    def _add_access(
        self,
        time: float,
        actor: Actor,
        path: str,
        address: str = "",
        operation: str = "read",
        *,
        refused: bool = False,
        login: bool = False,
    ) -> None:
        """Record one request by ``actor``."""
        read = operation == "read" and not refused
        mount = "auth/x/" if login else "secret/"
        self.accesses.append(
            Access(
                time,
                actor.entity_id,
                actor.name,
                operation,
                "",
                path,
                mount,
                address or actor.address,
                login,
                refused,
                read,
            )
        )

    def _add_session(
        self, time: float, actor: Actor, paths: list[str], address: str = "", pause: float = 0.05
    ) -> float:
        """Record a login followed by reads of ``paths``, and return the time of the last read."""
        self._add_access(time, actor, "auth/x/login", address, "update", login=True)
        for path in paths:
            time += self.random.expovariate(1 / pause)
            self._add_access(time, actor, path, address)
        return time

    def _add_routine(self, day: float) -> None:
        """Record one day of normal traffic."""
        rng = self.random
        for actor in self.services:
            pause = rng.choice((900, 3600, 4 * 3600))
            for _ in range(rng.randint(1, 4)):  # replicas
                address, time = self._internal_address(), day + rng.random() * pause
                while time < day + DAY:
                    if rng.random() < 0.02:  # the pod was moved
                        address = self._internal_address()
                    self._add_session(time, actor, actor.paths, address)
                    time += pause
        self._add_session(day + 2 * 3600, self.backup, self.backup.paths)
        for _ in range(rng.randint(2, 6)):
            self._add_session(self._random_working_time(day), self.terraform, self.terraform.paths)
        for actor in self.pipelines:
            for _ in range(rng.randint(8, 40)):
                self._add_session(self._random_working_time(day), actor, actor.paths, self._external_address())
        for actor in self.people:
            self._add_person_day(day, actor)

    def _random_working_time(self, day: float) -> float:
        return day + self.random.uniform(8, 18) * 3600

    def _add_person_day(self, day: float, actor: Actor) -> None:
        rng = self.random
        favourites = Random(actor.name).sample(self.all_paths, 12)
        for _ in range(rng.randint(2, 5)):
            time, address = self._random_working_time(day), actor.address
            if actor.name not in self.office and rng.random() < 0.5:
                address = rng.choice((f"88.{len(actor.name)}.1.1", self._external_address()))  # at home, or travelling
            for _ in range(rng.choice((0, 0, 0, 1, 2, 4))):  # mistyped passwords
                self._add_access(
                    time, Actor("", "", address), f"auth/x/login/{actor.name}", operation="update", refused=True
                )
            for _ in range(rng.randint(1, 10)):
                paths = [rng.choice(favourites if rng.random() < 0.8 else self.all_paths) for _ in range(3)]
                time = self._add_session(time, actor, paths, address, pause=20)
                if rng.random() < 0.2:
                    self._add_access(time, actor, "secret/metadata/", address, "list", refused=True)
                time += rng.expovariate(1 / 900)

    # New but harmless events on the last day

    def _add_harmless_events(self, day: float) -> None:
        rng = self.random
        outage = self._random_working_time(day)
        for actor in self.services:  # all restart together, and retry until everything is back
            for _ in range(rng.randint(1, 4)):
                time, address = outage + rng.uniform(0, 120), self._internal_address()
                for _ in range(rng.randint(1, 4)):
                    self._add_access(time, actor, actor.paths[0], address, refused=True)
                for _ in range(rng.randint(1, 8)):
                    time = self._add_session(time + 5, actor, actor.paths, address)
        for actor in rng.sample(self.services, 4):  # deployments with a new secret
            time, path = self._random_working_time(day), f"{actor.paths[0]}/new"
            self._add_access(time, self.terraform, path, operation="create")
            for hour in range(5):
                self._add_access(time + 600 + hour * 3600, actor, path)
        one, other, stuck = rng.sample(self.services, 3)
        # a new version needs one more secret
        self._add_access(self._random_working_time(day), one, rng.choice(self.shared))
        self._add_session(self._random_working_time(day), other, other.paths, "10.8.0.1")  # a failover to another site
        time = self._random_working_time(day)
        for _ in range(50):  # a job with a stale token, which retries now and then
            time += rng.uniform(20, 60)
            self._add_access(time, stuck, stuck.paths[0], refused=True)
        monthly = [f"secret/data/monthly/{n}" for n in range(2)]
        self._add_session(day + 3 * 3600, self.backup, self.backup.paths + monthly)

    # Anomalies that should be detected

    def _add_case(self, kind: str, actor: Actor, begin: float, end: float) -> None:
        self.cases.append(Case(kind, actor.entity_id or actor.address, begin, end))

    def _add_anomalies(self, day: float) -> None:
        rng = self.random
        victims = iter(rng.sample(self.services, 6))
        working, at_home = rng.sample(self.people[::2], 3), rng.sample(self.people[1::2], 2)

        def others(actor: Actor, low: int, high: int) -> list[str]:
            return rng.sample([path for path in self.all_paths if path not in actor.paths], rng.randint(low, high))

        def any_time() -> float:
            return day + rng.uniform(0.5, 23.5) * 3600

        time, actor = any_time(), next(victims)
        self._add_case("a service's token is used elsewhere", actor, time,
                   self._add_session(time, actor, actor.paths, self._external_address()))  # fmt: skip
        time, actor = any_time(), next(victims)
        self._add_case(
            "a service reads secrets of others", actor, time, self._add_session(time, actor, others(actor, 1, 5))
        )
        time, actor = any_time(), next(victims)
        self._add_case("a service reads all the time", actor, time,
                   self._add_session(time, actor, actor.paths * rng.randint(150, 500)))  # fmt: skip
        time, actor = any_time(), next(victims)
        paths = others(actor, 20, 40)
        for number, path in enumerate(paths):
            self._add_access(time + number, actor, path, refused=True)
        self._add_case("a service tries what it may not read", actor, time, time + len(paths))
        for kind, pause in (("a password is guessed", 1.0), ("a password is guessed slowly", 25.0)):
            time, actor = any_time(), Actor("", "", self._external_address())
            tries = rng.randint(30, 100)
            for number in range(tries):
                self._add_access(
                    time + number * pause, actor, "auth/x/login/person-1", operation="update", refused=True
                )
            self._add_case(kind, actor, time, time + tries * pause)
        for kind, actor in (("a person logs in from far away", working[0]),
                          ("a traveller logs in from far away", at_home[0])):  # fmt: skip
            time = any_time()
            self._add_case(
                kind,
                actor,
                time,
                self._add_session(time, actor, rng.sample(self.all_paths, 3), self._external_address(), 10),
            )
        time, actor = any_time(), working[1]
        self._add_case(
            "a person copies many secrets",
            actor,
            time,
            self._add_session(time, actor, rng.sample(self.all_paths, min(80, len(self.all_paths) // 2)), pause=2),
        )
        time, actor = any_time(), working[2]
        self._add_case(
            "a person reads a few secrets of others", actor, time, self._add_session(time, actor, others(actor, 3, 6))
        )
        time, actor = any_time(), rng.choice(self.pipelines)
        self._add_case("a CI job reads secrets of others", actor, time,
                   self._add_session(time, actor, others(actor, 1, 5), self._external_address()))  # fmt: skip

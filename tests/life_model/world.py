"""A server with its destinations and its owner, and what the model knows about them."""

import asyncio
import json
import secrets
import shutil
from copy import deepcopy
from dataclasses import asdict, dataclass, field

import requests
from caveau.common.clock import FakeClock
from caveau.server.seal.init import initialize
from caveau.tests.server.snapshots.bucket import KEY_ID, REGION, SECRET

from .node import Node

SCHEDULES = "sys/storage/raft/snapshot-auto"
DESTINATIONS = ("nas", "stick", "s3")
"""Each has at most one schedule, which has the same name."""
_BALLAST_BYTES, _SNAPSHOT_BYTES = 100_000, 120_000
"""With ``limits_space``, one large secret makes all snapshots about the same size."""


@dataclass
class Data:
    """What a data directory or a snapshot contains, with the credentials that its owner was told to keep."""

    cluster: str = ""
    root_token: str = ""
    share: str = ""  # of the unseal key, or else of the recovery key
    seal_key: str = ""  # the static key, or the version of the transit key
    root_key: str = ""  # only a label
    lockdowns: list = field(default_factory=list)
    secrets: dict = field(default_factory=dict)
    tokens: dict = field(default_factory=dict)  # whether each is valid
    machines: list = field(default_factory=list)
    removed_machines: list = field(default_factory=list)
    schedules: dict = field(default_factory=dict)


class World:
    def __init__(self, directory, setup, bucket, transit_address):
        self.directory, self.setup, self.bucket, self._transit_address = directory, setup, bucket, transit_address
        self.clock, self.clock_error = FakeClock(), 0
        self.node = Node(directory, setup["storage"], self.clock)
        self.data, self.copy = Data(), None  # ``copy`` is the content of the copied data directory
        self.snapshots = {}  # the Data of each file, by "DESTINATION/NAME"
        self.given_up = []  # the secrets that the owner has discarded on purpose
        self.key_id, self.min_version, self.is_plugged = 1, 1, True
        self.violations = {}
        self.files_at_copy, self.left_behind = set(), set()
        self.opened, self.recoveries = {}, 0
        self.recorded, self.recorded_at_copy = [], []  # the files that the server knows to have stored
        self.archived = set()  # the files that the owner has copied from another destination
        self.stored_at, self.faulty_at = {}, {}  # by destination: its last regular snapshot, and its last real fault
        self.hung = set()
        self.delayed = {}  # the Data of each file that has had to wait for a hung destination
        self._blocked = {}  # the destination, and the event that ends the wait, of each waiting task
        self.node.is_blocked = lambda task: task in self._blocked and not self._blocked[task][1].is_set()
        bucket.readable, bucket.page = setup.get("may_read_s3", True), 1000
        (directory / "stick").mkdir(exist_ok=True)

    def require(self, condition, summary, detail=""):
        if not condition:
            self.violations.setdefault(summary, str(detail))

    async def write(self, path, **fields):
        return (await self.node.call("update", path, fields)).data

    # The server

    def seal_block(self, key, previous=""):
        if self.setup["seal"] == "static":
            rotation = f'previous_key_id = "{self.key_id - 1}", previous_key = "{previous}", ' if previous else ""
            return f'seal "static" {{ {rotation}current_key_id = "{self.key_id}", current_key = "{key}" }}'
        if self.setup["seal"] == "transit":
            location = f'address = "{self._transit_address}", key_name = "{self.directory.name}"'
            return f'seal "transit" {{ {location}, token = "root", mount_path = "transit", disable_renewal = "true" }}'
        return ""

    def change_transit_key(self, path="", **fields):
        url = f"{self._transit_address}/v1/transit/keys/{self.directory.name}{path}"
        response = requests.post(url, json=fields, headers={"X-Vault-Token": "root"}, timeout=120)
        response.raise_for_status()
        return str(response.json()["data"]["latest_version"])

    def seal_opens(self, data):
        """Return whether the server can use earlier data without a change of its seal."""
        if self.setup["seal"] == "transit":
            return int(data.seal_key) >= self.min_version
        return data.seal_key == self.data.seal_key

    async def initialize(self):
        seal = self.setup["seal"]
        key = self.change_transit_key() if seal == "transit" else self.data.seal_key or secrets.token_hex(32)
        await self.node.boot(self.seal_block(key))
        kind = "secret" if seal == "shamir" else "recovery"
        keys = await initialize(self.node.core.seal, **{f"{kind}_shares": 1, f"{kind}_threshold": 1})
        share = keys["keys" if seal == "shamir" else "recovery_keys"][0]
        await self.serve(Data(secrets.token_hex(4), keys["root_token"], share, key))
        await self.write("sys/mounts/kv", type="kv")
        await self.write("sys/auth/approle", type="approle")
        if self.setup.get("limits_space"):
            self.data.secrets["ballast"] = secrets.token_hex(_BALLAST_BYTES // 2)
            await self.write("kv/ballast", value=self.data.secrets["ballast"])

    async def serve(self, data):
        """Unseal the server, which now has ``data``."""
        seal_key = self.data.seal_key or data.seal_key
        self.data, self.node.root = deepcopy(data), data.root_token
        if seal_key != data.seal_key:  # the server wraps a new root key
            self.data.seal_key, self.data.root_key = seal_key, secrets.token_hex(4)
        await self.node.serve(data.share)

    async def restart(self, data=None, previous_key=""):
        await self.node.shut_down()
        await self.node.boot(self.seal_block(self.data.seal_key, previous_key))
        await self.serve(data or self.data)

    def step_clock(self, seconds):
        """Set the server's clock, although no time has passed."""
        self.clock.step(seconds)
        self.clock_error += seconds

    def real_time(self):
        return self.clock.time() - self.clock_error

    async def lose_card(self):
        await self.node.shut_down()
        shutil.rmtree(self.node.site.state)
        self.clock.advance(600)
        self.recorded = []

    # The destinations

    async def save_schedule(self, name, settings):
        place = {"storage_type": "local", "path_prefix": str(self.directory / name / "caveau")}
        if self.setup.get("limits_space"):  # room for the retained snapshots, and one more
            place["local_max_space"] = settings["retain"] and int((settings["retain"] + 1.5) * _SNAPSHOT_BYTES)
        if name == "s3":
            place = {
                "storage_type": "aws-s3", "aws_s3_bucket": "backups", "aws_s3_region": REGION,
                "aws_s3_endpoint": f"http://{self.bucket.address}", "aws_access_key_id": KEY_ID,
                "aws_secret_access_key": SECRET,
            }  # fmt: skip
        await self.write(f"{SCHEDULES}/config/{name}", interval="24h", **place, **settings)
        self.data.schedules[name] = self.data.schedules.get(name, {}) | settings

    def is_mount_point(self, path):
        return self.is_plugged and path == self.directory / "stick"

    def plug(self, is_plugged):
        mount_point, drawer = self.directory / "stick", self.directory / "drawer"
        if is_plugged and not self.is_plugged:
            shutil.rmtree(mount_point)
            drawer.rename(mount_point)
        elif self.is_plugged and not is_plugged:
            mount_point.rename(drawer)
            mount_point.mkdir()
        self.is_plugged = is_plugged

    def swap_disk(self, name):
        """Exchange the content of a local destination with that of its second disk."""
        folder, spare, moving = self._folder(name), self.directory / f"second-{name}", self.directory / "moving"
        for each in (folder, spare):
            each.mkdir(parents=True, exist_ok=True)
        folder.rename(moving)
        spare.rename(folder)
        moving.rename(spare)

    def hanging(self, put):
        """Return a replacement for ``LocalDirectory.put`` that waits while its destination hangs."""

        async def put_or_hang(directory, clock, file, *arguments, **options):
            if (name := directory.path.parent.name) in self.hung:
                self.delayed[f"{name}/{file}"] = deepcopy(self.data)
                self._blocked[task := asyncio.current_task()] = name, (responds := asyncio.Event())
                try:
                    await responds.wait()
                finally:
                    del self._blocked[task]
            await put(directory, clock, file, *arguments, **options)

        return put_or_hang

    async def run_jobs(self):
        for name, responds in self._blocked.values():
            if name not in self.hung:
                responds.set()
        await self.node.run_jobs()

    def add_file(self, file, content):
        name, _, file = file.partition("/")
        self._folder(name).mkdir(parents=True, exist_ok=True)
        (self._folder(name) / file).write_bytes(content)

    def delete_file(self, file):
        name, _, file = file.partition("/")
        if name == "s3":
            del self.bucket.objects[file]
        else:
            (self._folder(name) / file).unlink()

    def _folder(self, name):
        return self.directory / ("drawer" if name == "stick" and not self.is_plugged else name) / "caveau"

    def files(self, *destinations):
        """Return the stored snapshots, oldest first."""
        files = [
            f"{name}/{file}"
            for name in destinations or DESTINATIONS
            for file in (self.bucket.objects if name == "s3" else (path.name for path in self._folder(name).glob("*")))
        ]
        return sorted(files, key=lambda file: file.split("/")[::-1])

    def fetch(self, file):
        """Return the path of a copy of a snapshot."""
        name, _, file = file.partition("/")
        path = self.directory / "fetched.snap"
        path.write_bytes(self.bucket.objects[file] if name == "s3" else (self._folder(name) / file).read_bytes())
        return path

    # An upgrade hands the world to another process.

    def save(self):
        names = "given_up", "key_id", "min_version", "is_plugged", "recorded", "stored_at"
        state = {name: getattr(self, name) for name in names}
        objects = {name: content.hex() for name, content in self.bucket.objects.items()}
        text = json.dumps([state, self.clock.now, self.data, self.snapshots, objects], default=asdict)
        (self.directory / "world.json").write_text(text)

    def load(self):
        state, self.clock.now, data, snapshots, objects = json.loads((self.directory / "world.json").read_text())
        vars(self).update(state, data=Data(**data), snapshots={file: Data(**of) for file, of in snapshots.items()})
        self.bucket.objects = {name: bytes.fromhex(content) for name, content in objects.items()}

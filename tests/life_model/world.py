"""A server with its destinations and its owner, and what the model knows about them."""

from __future__ import annotations

import json
import secrets
import shutil
from copy import deepcopy
from dataclasses import asdict, dataclass, field

import requests
from caveau.framework.clock import FakeClock
from caveau.server.seal.init import initialize
from caveau.tests.server.maintenance.snapshots.bucket import KEY_ID, REGION, SECRET

from .node import Node

SCHEDULES = "sys/storage/raft/snapshot-auto"
DESTINATIONS = ("nas", "stick", "s3")
"""Each has at most one schedule, which has the same name."""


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
        self.clock = FakeClock()
        self.node = Node(directory, setup["storage"], self.clock)
        self.data, self.copy = Data(), None  # ``copy`` is the content of the copied data directory
        self.snapshots = {}  # the Data of each file, by "DESTINATION/NAME"
        self.given_up = []  # the secrets that the owner has discarded on purpose
        self.key_id, self.min_version, self.is_plugged = 1, 1, True
        self.violations = {}
        self.files_at_copy, self.left_behind = set(), set()
        self.opened, self.recoveries = {}, 0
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

    async def lose_card(self):
        await self.node.shut_down()
        shutil.rmtree(self.node.site.state)
        self.clock.advance(600)

    # The destinations

    async def save_schedule(self, name, settings):
        place = {"storage_type": "local", "path_prefix": str(self.directory / name / "caveau")}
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
        state = {name: getattr(self, name) for name in ("given_up", "key_id", "min_version", "is_plugged")}
        objects = {name: content.hex() for name, content in self.bucket.objects.items()}
        text = json.dumps([state, self.clock.now, self.data, self.snapshots, objects], default=asdict)
        (self.directory / "world.json").write_text(text)

    def load(self):
        state, self.clock.now, data, snapshots, objects = json.loads((self.directory / "world.json").read_text())
        vars(self).update(state, data=Data(**data), snapshots={file: Data(**of) for file, of in snapshots.items()})
        self.bucket.objects = {name: bytes.fromhex(content) for name, content in objects.items()}

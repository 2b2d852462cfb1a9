"""etcd, through its HTTP/JSON API."""

from base64 import b64decode, b64encode

from .program import CLIENTS, RAFT, Environment, find_binary


class Etcd:
    """The ``Program`` for etcd."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._binary = find_binary("etcd")

    def command(self, node: int) -> list[str]:
        """Return the command line that starts etcd as member number ``node`` of the experiment's cluster."""
        environment, experiment = self._environment, self._environment.experiment
        clients = f"http://{environment.listen_address(node, CLIENTS)}"
        members = {name: f"http://{environment.peer_address(number)}" for number, name in enumerate(experiment.nodes)}
        name = experiment.nodes[node]
        flags = {
            "name": name,
            "data-dir": environment.directory / name,
            "listen-client-urls": clients,
            "advertise-client-urls": clients,
            "listen-peer-urls": f"http://{environment.listen_address(node, RAFT)}",
            "initial-advertise-peer-urls": members[name],
            "initial-cluster": ",".join(f"{name}={address}" for name, address in members.items()),
        }
        for flag, seconds in (("election-timeout", experiment.election), ("heartbeat-interval", experiment.heartbeat)):
            if seconds:
                flags[flag] = f"{seconds * 1000:.0f}"
        return [self._binary, *(f"--{flag}={value}" for flag, value in flags.items())]

    async def form_cluster(self) -> None:
        """Do nothing, because the members know each other from their flags."""

    async def on_restart(self, node: int) -> None: ...

    async def leader_rank(self, node: int) -> float:
        """Return the node's Raft term if it considers itself the leader, and 0 otherwise, so that the newest leader
        ranks highest.
        """
        status = await self._environment.request(node, "POST", "/v3/maintenance/status", {})
        return float(status["raftTerm"]) if status["leader"] == status["header"]["member_id"] else 0.0

    async def write(self, node: int, key: str, value: str) -> None:
        await self._environment.request(node, "POST", "/v3/kv/put", {"key": _encoded(key), "value": _encoded(value)})

    async def read(self, node: int, key: str) -> str:
        """Read ``key`` from the given node, and return its value, or an empty string if it does not exist."""
        response = await self._environment.request(node, "POST", "/v3/kv/range", {"key": _encoded(key)})
        return b64decode(response["kvs"][0]["value"]).decode() if response.get("kvs") else ""


def _encoded(text: str) -> str:
    return b64encode(text.encode()).decode()

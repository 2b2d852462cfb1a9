"""A node without group commit, for ``batching = off``."""

from typing import Any, override

from ..storage.raft.node_loop import NodeLoop


class UnbatchedNodeLoop(NodeLoop):
    """Gives each write its own entry, and each entry or AppendEntries its own cycle and fsync."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._group_commit.max_group_bytes = 0

    @override
    def _handle_input(self) -> None:
        while self._inbox and not self.raft.log.dirty:
            self._inbox.popleft()()
        if self._group_commit:
            self._group_commit.propose_next_to(self.raft)


def node_loop_class(*, batching: bool) -> type[NodeLoop]:
    return NodeLoop if batching else UnbatchedNodeLoop

"""Words a notification. It uses only the fixed texts of each kind, because subjects and causes can name secrets."""

import socket
from collections.abc import Collection
from typing import Final, NamedTuple

from ...framework.problem_kinds import KINDS, ProblemKind
from ..config import ServerConfig
from .history import EXITED, SEALED, Notice

TOPICS: Final = {
    EXITED: ProblemKind(
        "The server has exited with an error",
        "Its log names the cause, such as a missing unseal key or damaged storage.",
    ),
    SEALED: ProblemKind(
        "The server is sealed", "Unseal it. If it should unseal itself, its log says why that has failed."
    ),
    **KINDS,
}
"""What a message can report, with the most urgent first."""
_RESTORE_ADVICE: Final = "Its data is missing. Restore a snapshot, or see its log to start again without the data."


class Message(NamedTuple):
    title: str
    body: str
    type: str
    """Apprise's type of notification: ``info``, ``success`` or ``failure``."""


def compose(notice: Notice, config: ServerConfig, public_address: str = "", *, awaits_restore: bool = False) -> Message:
    """Return the message for a notice. It has the advice for the most urgent problem, and a link for the rest.

    ``awaits_restore`` is whether the server has lost its volume, so that there is nothing to unseal or to verify.
    """
    server = f"Caveau on {config.notify.server_name or socket.gethostname()}"
    sentences = []
    if notice.current:
        first = next(topic for kind, topic in TOPICS.items() if kind in notice.current)
        count = "a problem" if len(notice.current) == 1 else f"{len(notice.current)} problems"
        verb = "still has" if notice.is_reminder else "has"
        sentences += [
            f"{server} {verb} {count}: {_titles(notice.current)}.",
            _RESTORE_ADVICE if awaits_restore else first.advice,
        ]
    if notice.ended:
        these = "this problem" if len(notice.ended) == 1 else "these problems"
        sentences.append(f"{'It' if notice.current else server} no longer has {these}: {_titles(notice.ended)}.")
    address = (public_address or config.api_addr).rstrip("/")
    sentences.append(f"Dashboard: {address}/ui/" if config.ui and address else "`caveau status` shows its state.")
    if notice.current:
        return Message(f"{server} needs attention", " ".join(sentences), "failure")
    return Message(f"{server}: problem resolved", " ".join(sentences), "success")


def _titles(kinds: Collection[str]) -> str:
    return "; ".join(topic.title[0].lower() + topic.title[1:] for kind, topic in TOPICS.items() if kind in kinds)

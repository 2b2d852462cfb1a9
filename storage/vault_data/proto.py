"""The Protocol Buffers messages in the seal entries and the Raft storage of Vault and OpenBao."""

from collections.abc import Sequence

from ...framework.formats.protobuf import Empty, Message, field


class KeyInfo(Message):
    key_id: str = field(3)
    wrapped_key: bytes | None = field(5)  # the data key, if the seal uses envelope encryption


class BlobInfo(Message):
    """A value that a seal has encrypted."""

    ciphertext: bytes = field(1)
    iv: bytes = field(2)
    key_info: KeyInfo = field(5)


class MultiWrapValue(Message):
    """The same value, encrypted by each of several seals."""

    slots: Sequence[BlobInfo] = field(2)


class LogOperation(Message):
    op_type: int = field(1)
    key: str = field(3)
    value: bytes = field(4)


class LogData(Message):
    """A command in the Raft log."""

    operations: Sequence[LogOperation] = field(1)


class ChunkInfo(Message):
    """Identifies one chunk of a command that is split across several log entries."""

    op_num: int = field(1)
    sequence_num: int = field(2)
    num_chunks: int = field(3)


class IndexValue(Message):
    index: int = field(2)


class ConfigurationValue(Message):
    """The members of a Raft cluster."""

    servers: Sequence[Empty] = field(2)

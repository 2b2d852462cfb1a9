"""The stream of entries in a snapshot."""

from itertools import product

from caveau.common.formats.varint import encode_varint
from caveau.storage.snapshots.entry_stream import StorageEntry, encode_entries, entry_size


def test_entries_are_encoded_as_the_protobuf_library_encodes_them():
    for key_size, value_size in product((0, 1, 123, 127, 128, 16_383, 16_384), repeat=2):
        key, value = b"k" * key_size, b"v" * value_size
        message = StorageEntry(key=key or None, value=value or None).encode()  # Vault omits empty fields
        stream = b"".join(encode_entries([(key, value)]))
        assert stream == encode_varint(len(message)) + message
        assert len(stream) == entry_size(key, value)

"""Snapshots: all data of a store in one file, which is checked completely before it is used.

``archive`` is the file, a gzipped tar with a structure similar to Vault's. ``state`` reads the SQLite file of
ciphertext inside it. ``scratch`` provides space for temporary files.
"""

from .archive import Archive, archive_chunks, unpack
from .scratch import Scratch
from .state import State

__all__ = ["Archive", "Scratch", "State", "archive_chunks", "unpack"]

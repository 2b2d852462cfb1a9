"""Reads published test vectors from the ``cryptography_vectors`` package."""

import re
from collections.abc import Iterator

import cryptography_vectors


def read_lines(path: str) -> list[str]:
    with cryptography_vectors.open_vector_file(path, "r") as file:
        return [line.strip() for line in file]


def read_records(path: str, heading: str = r"\[(.*)\]") -> Iterator[tuple[tuple[str, ...], dict[str, str]]]:
    """Yield ``(heading groups, {name: value})`` for each block of a vector file in NIST's format."""
    heading_groups: tuple[str, ...] = ()
    block: dict[str, str] = {}
    for line in [*read_lines(path), ""]:
        if line.startswith("["):
            match = re.fullmatch(heading, line)
            heading_groups = match.groups() if match else ()
        elif " =" in line:
            name, _, value = line.partition(" =")
            block[name.strip()] = value.strip()
        elif not line and block:
            yield heading_groups, block
            block = {}

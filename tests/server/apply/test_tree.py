"""Symbolic links are followed only if they stay inside the configuration directory."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

import pytest
from caveau.server.apply import tree
from caveau.server.apply.entry import ConfigFilesError
from caveau.server.apply.files import load
from caveau.server.apply.tree import EXTERNAL_LINK_MESSAGE, OutsideTree, Tree

from .watched import FILES, WatchedDirectory


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Create a configuration directory next to a directory of another user."""
    other = tmp_path / "other"
    other.mkdir()
    (other / "db.yaml").write_text("shop/other: {password: of-somebody-else}")
    directory = tmp_path / "home"
    directory.mkdir()
    (directory / "home.yaml").write_text("shop/own: {a: b}")
    return directory


def _relative_link(folder: Path) -> str:
    (folder / "db.yaml").symlink_to("../other/db.yaml")
    return "db.yaml"


def _absolute_link(folder: Path) -> str:
    (folder / "db.yaml").symlink_to(folder.parent / "other" / "db.yaml")
    return "db.yaml"


def _chained_link(folder: Path) -> str:
    (folder / ".hidden").symlink_to("../other")
    (folder / "db.yaml").symlink_to(".hidden/db.yaml")
    return "db.yaml"


def _link_out_and_back(folder: Path) -> str:
    """Create a link that leaves the directory and comes back, so that another user could redirect it."""
    (folder.parent / "other" / "back").symlink_to(folder)
    (folder / "db.yaml").symlink_to("../other/back/home.yaml")
    return "db.yaml"


def _directory_link(folder: Path) -> str:
    (folder / "team").symlink_to("../other")
    return "team"


def _dangling_link(folder: Path) -> str:
    (folder / "db.yaml").symlink_to("../other/nothing.yaml")
    return "db.yaml"


@pytest.mark.parametrize(
    "link", [_relative_link, _absolute_link, _chained_link, _link_out_and_back, _directory_link, _dangling_link]
)
def test_a_link_out_of_the_directory_is_reported_and_not_followed(folder: Path, link: Callable[[Path], str]):
    name = link(folder)
    files = load(folder)
    assert ([entry.path for entry in files.entries], files.external_links) == (["shop/own"], (name,))


async def test_the_status_names_the_link_and_nothing_is_deleted_meanwhile(watched: WatchedDirectory, tmp_path: Path):
    await watched.check_out(FILES)
    await watched.change(("eve.yaml", "sys/policies/acl/eve: {policy: 'path \"x\" {}'}"))
    await watched.poll()

    def move() -> None:
        """Move the file out of the directory and replace it with a link."""
        (tmp_path / "current" / "eve.yaml").rename(tmp_path / "eve.yaml")
        (tmp_path / "current" / "eve.yaml").symlink_to(tmp_path / "eve.yaml")

    await asyncio.to_thread(move)
    await watched.change(("new.yaml", "shop/new: {a: b}"))
    status = await watched.poll()
    assert (status["state"], status["problems"]) == ("failing", [f"eve.yaml: {EXTERNAL_LINK_MESSAGE}"])
    assert [change["name"] for change in status["changes"]] == ["shop/new"]  # The other files are still applied.
    assert await watched.server.call("read", "sys/policies/acl/eve")


def test_an_error_that_follows_from_the_link_names_it_too(folder: Path):
    (folder / "home.yaml").write_text("shop/own: {a: '${domain}'}")
    _relative_link(folder)
    with pytest.raises(
        ConfigFilesError, match=r"the variable domain has no value\ndb.yaml: symlinks that point outside"
    ):
        load(folder)


def test_a_value_cannot_come_from_a_link_either(folder: Path):
    (folder / "key.pem").symlink_to("../other/db.yaml")
    (folder / "home.yaml").write_text("shop/own: {a: '@key.pem'}")
    with pytest.raises(ConfigFilesError, match="outside the configuration directory"):
        load(folder)


def test_the_cli_follows_links_out_of_the_directory(folder: Path):
    """``caveau apply`` reads any file that its user may read."""
    _relative_link(folder)
    assert {entry.path for entry in load(folder, anywhere=True).entries} == {"shop/own", "shop/other"}


def test_links_inside_the_directory_are_followed(folder: Path):
    """This is how Kubernetes mounts ``items`` with a path such as people/ann.yaml."""
    (folder / "..1" / "people").mkdir(parents=True)
    (folder / "..1" / "people" / "ann.yaml").write_text("shop/ann: {a: '@../pin.txt'}")
    (folder / "..1" / "ben.yaml").write_text("shop/ben: {a: b}")
    (folder / "pin.txt").write_text("1234")
    (folder / "..data").symlink_to("..1")
    (folder / "people").symlink_to("..data/people")
    (folder / "ben.yaml").symlink_to(folder / "..data" / "ben.yaml")
    (folder / "again").symlink_to("people")
    (folder / "circle").symlink_to(".")
    files = load(folder)
    assert {entry.path: dict(entry.fields) for entry in files.entries} == {
        "shop/own": {"a": "b"}, "shop/ben": {"a": "b"}, "shop/ann": {"a": "1234"},
    }  # fmt: skip
    assert files.external_links == ()


def test_link_loops_and_pipes_are_rejected_without_blocking(folder: Path):
    (folder / "a.yaml").symlink_to("b.yaml")
    (folder / "b.yaml").symlink_to("a.yaml")
    with pytest.raises(ConfigFilesError, match=r"a.yaml cannot be read: Too many levels of symbolic links"):
        load(folder)
    (folder / "a.yaml").unlink()
    os.mkfifo(folder / "a.yaml")
    with pytest.raises(ConfigFilesError, match=r"a.yaml cannot be read: not a regular file"):
        load(folder)


@pytest.mark.parametrize("part", ["people", "people/ann.yaml"])
def test_a_path_swapped_for_a_link_after_the_check_is_rejected(folder: Path, part: str, monkeypatch):
    other = folder.parent / "other"
    (other / "ann.yaml").write_text("of-somebody-else")
    (folder / "people").mkdir()
    (folder / "people" / "ann.yaml").write_text("own")
    check = tree._read_link

    def replace(name: str, handle: int) -> Path | None:
        target = check(name, handle)
        if name == Path(part).name and not (folder / part).is_symlink():
            (folder / part).rename(folder / "away")
            (folder / part).symlink_to(other / Path(part).relative_to("people"))
        return target

    monkeypatch.setattr(tree, "_read_link", replace)
    with pytest.raises((OutsideTree, OSError)):
        Tree(folder).read(folder / "people" / "ann.yaml", 100)

"""``caveau setup -restore`` into a directory that cannot be replaced, such as a mount point."""

import os

import pytest
from caveau.installer.site import Site
from caveau.installer.snapshot import NewData, find_storage
from caveau.server.config import ConfigError
from caveau.server.process.parts import make_store


def test_an_interrupted_copy_is_never_served_and_can_be_repeated(tmp_path):
    site, built = Site(tmp_path, tmp_path, False, (), 8200), tmp_path / "built"
    (site.data / "lost+found").mkdir(parents=True)
    built.mkdir()
    (built / "first").touch()
    os.mkfifo(built / "unreadable")
    with pytest.raises(OSError, match="named pipe"):
        NewData(built, site.data, False).install(site)
    with pytest.raises(ConfigError, match="was interrupted"):
        make_store(find_storage(site))

    (built / "unreadable").unlink()
    (built / "first").rename(built / "second")
    NewData(built, site.data, False).install(site)
    assert sorted(os.listdir(site.data)) == ["lost+found", "second"]
    with pytest.raises(OSError, match="not empty"):
        NewData(built, site.data, False).install(site)

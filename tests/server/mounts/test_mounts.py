"""How the server finds the mount for a path."""

from caveau.server.mounts.mounts import Mount, MountEntry, Router


def test_a_long_path_is_looked_up_quickly():
    router = Router()
    mount = Mount(MountEntry.new("a/b/", "kv"), None, "")  # type: ignore[arg-type]  # the engine does not matter
    router.add(mount)
    folders = "c/" * 4_000_000  # trying all prefixes would take half an hour
    assert router.match("a/b/" + folders) == (mount, folders)
    assert router.match("a/" + folders) is None
    assert router.match("a/b") == (mount, "")

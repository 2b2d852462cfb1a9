"""The server starts on systems that report less about a process than a current Linux does."""

from pathlib import Path

from caveau.server.process.os_integration import set_process_title


def test_the_title_stays_unchanged_if_the_kernel_does_not_report_the_arguments(monkeypatch):
    """Under qemu-user, /proc/self/stat has only 44 fields."""
    title = Path("/proc/self/cmdline").read_bytes()
    short_stat = b" ".join(Path("/proc/self/stat").read_bytes().split()[:44])
    with monkeypatch.context() as patch:
        patch.setattr(Path, "read_bytes", lambda _: short_stat)
        set_process_title()
    assert Path("/proc/self/cmdline").read_bytes() == title

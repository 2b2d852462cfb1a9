import pytest
from caveau.server.http import system_memory as machine


@pytest.mark.parametrize(
    ("quota", "expected"), [("50000 100000\n", 0.5), ("max 100000\n", 4), ("800000 100000\n", 4), (None, 4)]
)
def test_the_cpu_count_honours_the_cgroup_quota(quota, expected, tmp_path, monkeypatch):
    file = tmp_path / "cpu.max"
    if quota is not None:
        file.write_text(quota)
    monkeypatch.setattr(machine, "_CGROUP_CPU_QUOTA", file)
    monkeypatch.setattr("os.process_cpu_count", lambda: 4)
    assert machine.available_cpus() == expected

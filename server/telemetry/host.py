"""Information about the machine and its load, in the format of ``sys/host-info``."""

import os
import platform
from pathlib import Path
from typing import Any

import psutil

from ...common.clock import system_time

_CPU_KEYS = {
    "vendor_id": "vendorId", "cpu family": "family", "model": "model", "stepping": "stepping",
    "model name": "modelName", "physical id": "physicalId", "core id": "coreId", "cpu MHz": "mhz",
    "cache size": "cacheSize", "microcode": "microcode", "flags": "flags",
}  # fmt: skip
_MEMINFO_FIELDS = (
    "Active", "Buffers", "Cached", "CommitLimit", "Committed_AS", "Dirty", "HighFree", "HighTotal",
    "HugePages_Free", "Hugepagesize", "HugePages_Total", "Inactive", "LowFree", "LowTotal", "Mapped", "PageTables",
    "Slab", "SReclaimable", "SUnreclaim", "SwapCached", "SwapFree", "SwapTotal", "VmallocChunk", "VmallocTotal",
    "VmallocUsed", "Writeback", "WritebackTmp",
)  # fmt: skip


def describe() -> dict[str, Any]:
    """Describe the host, its CPUs, disks and memory. This reads files, so do not call it on the event loop."""
    return {"cpu": _cpus(), "cpu_times": _cpu_times(), "disk": _disks(), "host": _host(), "memory": _memory()}


def _cpus() -> list[dict[str, Any]]:
    """Return the model, speed and flags of each logical CPU, in the format of ``sys/host-info``."""
    cpus = []
    text = _read_linux_file("/proc/cpuinfo").strip()
    for number, block in enumerate(text.split("\n\n") if text else [""] * (psutil.cpu_count() or 1)):
        cpuinfo = {key.strip(): value.strip() for key, _, value in (line.partition(":") for line in block.splitlines())}
        cpu: dict[str, Any] = {"cpu": number, "cores": 1}
        cpu |= {api_key: cpuinfo.get(cpuinfo_key, "") for cpuinfo_key, api_key in _CPU_KEYS.items()}
        cpu["stepping"], cpu["cacheSize"] = _parse_leading_int(cpu["stepping"]), _parse_leading_int(cpu["cacheSize"])
        cpu["mhz"] = float(cpu["mhz"] or 0)
        cpu["flags"] = cpu["flags"].split()
        cpus.append(cpu)
    return cpus


def _read_linux_file(path: str) -> str:
    """Read a Linux-specific file, or return an empty string if it is unavailable."""
    try:
        return Path(path).read_text()
    except OSError:
        return ""


def _parse_leading_int(text: str) -> int:
    """Parse the leading integer of a value such as ``512 KB``, or return 0 if there is none."""
    digits = text.split()[0] if text.split() else ""
    return int(digits) if digits.isdigit() else 0


def _cpu_times() -> list[dict[str, Any]]:
    """Return the time that each CPU has spent in each mode, in the format of ``sys/host-info``."""
    rename = {"guest_nice": "guestNice"}
    return [
        {"cpu": f"cpu{number}", **{rename.get(name, name): value for name, value in times._asdict().items()}}
        for number, times in enumerate(psutil.cpu_times(percpu=True))
    ]


def _disks() -> list[dict[str, Any]]:
    """Return the space and inode usage of each accessible partition, in the format of ``sys/host-info``."""
    disks = []
    for partition in psutil.disk_partitions():
        try:
            usage, inodes = psutil.disk_usage(partition.mountpoint), os.statvfs(partition.mountpoint)
        except OSError:
            continue  # unmounted in the meantime, or no permission
        used = inodes.f_files - inodes.f_ffree
        disks.append(
            {
                "path": partition.mountpoint,
                "fstype": partition.fstype,
                "total": usage.total,
                "free": usage.free,
                "used": usage.used,
                "usedPercent": usage.percent,
                "inodesTotal": inodes.f_files,
                "inodesUsed": used,
                "inodesFree": inodes.f_ffree,
                "inodesUsedPercent": 100 * used / inodes.f_files if inodes.f_files else 0.0,
            }
        )
    return disks


def _host() -> dict[str, Any]:
    """Return the host name, uptime and operating system details, in the format of ``sys/host-info``."""
    boot = int(psutil.boot_time())
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        release = {}
    return {
        "hostname": platform.node(),
        "uptime": int(system_time()) - boot,
        "bootTime": boot,
        "procs": len(psutil.pids()),
        "os": platform.system().lower(),
        "platform": release.get("ID", ""),
        "platformFamily": release.get("ID_LIKE", release.get("ID", "")),
        "platformVersion": release.get("VERSION_ID", ""),
        "kernelVersion": platform.release(),
        "kernelArch": platform.machine(),
        "virtualizationSystem": "",
        "virtualizationRole": "",
        "hostid": _read_linux_file("/etc/machine-id").strip(),
    }


def _memory() -> dict[str, Any]:
    """Return the host's memory usage, in the format of ``sys/host-info``."""
    meminfo = {}
    for line in _read_linux_file("/proc/meminfo").splitlines():
        name, _, value = line.partition(":")
        meminfo[name] = _parse_leading_int(value) * (1024 if value.endswith("kB") else 1)
    memory = psutil.virtual_memory()
    return {
        "total": memory.total,
        "available": memory.available,
        "used": memory.used,
        "usedPercent": memory.percent,
        "free": memory.free,
        "laundry": 0,
        "wired": getattr(memory, "wired", 0),  # macOS
        "shared": meminfo.get("Shmem", 0),
        **{name.replace("_", "").lower(): meminfo.get(name, 0) for name in _MEMINFO_FIELDS},
    }

"""``search``: finds secrets by name and metadata."""

from __future__ import annotations

from ...common import durations
from ..command import Arity, Command
from ..flags import Flag
from ..invocation import Invocation


def search(run: Invocation) -> int:
    """Search for KV secrets by path and metadata with ``sys/search``, and print the matches."""
    flags = run.flags
    query = {"query": " ".join(run.args), "folder": flags.get_string("folder"), "limit": str(flags.get_int("limit"))}
    if flags.is_set("expires-within"):
        query["expires_within"] = str(durations.to_seconds(flags.get_int("expires-within")))
    if flags.get_bool("data"):
        query["data"] = "true"
    if flags.get_bool("invalid-names"):
        query["invalid_names"] = "true"
    with run.on_error("Error searching"):
        response = run.client.read("sys/search", query)
    result = (response or {}).get("data") or {}
    run.print_warnings(response)
    if not run.is_table:
        return run.print_data(result["key_info"])
    if not result["keys"]:
        return run.echo("No secret found")
    columns = {"custom_metadata": "Custom metadata"} | ({"data": "Data"} if "data" in query else {})
    rows = [
        (_quote_unprintable(path), *(_format_pairs(info.get(column)) for column in columns))
        for path, info in result["key_info"].items()
    ]
    return run.print_table(rows, ("Path", *columns.values()))


def _quote_unprintable(path: str) -> str:
    """Quote a name with control characters as Bash does, so that it can be pasted into another command."""
    escaped = path.encode("unicode_escape").decode().replace("'", "\\'")
    return path if path.isprintable() else f"$'{escaped}'"


def _format_pairs(values: dict[str, str] | None) -> str:
    return ", ".join(f"{name}={value}" for name, value in sorted((values or {}).items())) or "n/a"


SEARCH = Command(
    "search",
    search,
    "Searches all mounts for secrets by path and custom metadata. Without search terms, the command "
    "lists all\n"
    "secrets. Results are limited to what your policies allow you to see.\n\n"
    "    $ caveau search shop owner=ann\n"
    "    $ caveau search -data ann@example.net\n"
    "    $ caveau search -expires-within=720h",
    summary="Find secrets by name and metadata",
    usage="[options] [WORD...]",
    arity=Arity(0, None),
    formats=True,
    flags=(
        Flag(
            "data",
            "bool",
            "Also search the user names and addresses stored in secrets. Only secrets that you have "
            "permission to read are searched.",
        ),
        Flag(
            "expires-within",
            "duration",
            "Find only secrets that expire within this duration, soonest first. The expiry date is read from "
            "custom metadata, such as expires=2027-01-31.",
        ),
        Flag("folder", "string", "Search only in this folder, such as secret/shop."),
        Flag(
            "invalid-names",
            "bool",
            "Find only secrets that an earlier release has stored under an invalid name, "
            "such as a/../b. Rename them with 'caveau kv move'.",
        ),
        Flag("limit", "int", "Maximum number of results. The value cannot exceed 1000.", default=100),
    ),
)

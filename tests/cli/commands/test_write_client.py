"""Each command that the single-file client lists works on a host that has only Python."""

import ast
import functools
import importlib.util
import subprocess
import sys
import tomllib
import zipfile

import pytest
from caveau.cli.command import Command, Lazy
from caveau.cli.main import main
from caveau.cli.tree import ROOT
from caveau.storage.snapshots.archive import archive_chunks
from caveau.storage.snapshots.entry_stream import entry_size
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.kernel import declaration
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.tools import find

# The modules that may import a library, for an option that needs it or with a fallback.
LIBRARY_USERS = {
    "bcrypt": "agent.template.sprig_encoding",
    "botocore": "clouds.aws.files",
    "cryptography": "delivery.offline_copies cli.commands.pki common.trust",
    "jwt": "cli.gcp_login",
    "orjson": "framework.formats.jsontext common.logs.logs storage.snapshot_file",
    "re2": "common.formats.regex",
    "segno": "cli.terminal",
    "yaml": "agent.template.yaml_loader cli.yaml_text framework.formats.yamltext",
}
# The client file rejects the arguments that lead to these functions.
UNREACHABLE = {("caveau.cli.commands.operator_verify", name) for name in ("_read_entries", "_verify_path")}

# Some modules serve only a full installation. test_the_file_has_all_that_its_commands_import checks what they lack.
IMPORT_ALL = """
import contextlib, importlib, sys
sys.path.insert(0, sys.argv[1])
for module in sys.argv[2:]:
    with contextlib.suppress(ModuleNotFoundError):
        importlib.import_module(module)
"""


@pytest.fixture(scope="module")
def client_file(tmp_path_factory):
    file = tmp_path_factory.mktemp("client") / "caveau"
    assert main(["write-client", str(file)]) == 0
    return file


def run(file, *arguments, python=sys.executable):
    command = [python, "-I", "-S", file, *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=clean_environment(file.parent))


def listed_commands(node):
    for entry in node.children:
        if getattr(entry, "in_client_file", True):
            child = entry.load() if isinstance(entry, Lazy) else entry
            yield from [child] if isinstance(child, Command) else []
            yield from listed_commands(child)


@functools.cache
def parse(module):
    """Return the package of a module, its functions by name, and its other statements."""
    spec = importlib.util.find_spec(module)
    body = ast.parse(spec.loader.get_source(module)).body
    # Only the modules of commands mix functions that the client needs with others.
    is_mixed = module.startswith("caveau.cli.commands.")
    functions = {
        node.name: node for node in body if is_mixed and isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    }
    for node in body:
        if is_mixed and isinstance(node, ast.ImportFrom) and node.level == 1 and node.module:
            # What is imported from another such module counts only where it is used.
            functions |= {alias.asname or alias.name: ast.ImportFrom(node.module, [alias], 1) for alias in node.names}
            node.names = [ast.alias("")]
    return spec.parent, functions, [node for node in body if node not in functions.values()]


def executed(nodes):
    for node in nodes:
        is_declaration = isinstance(node, ast.Call) and getattr(node.func, "id", "") == "Command"
        if isinstance(node, ast.If) and ast.unparse(node.test) == "not IS_CLIENT_FILE":
            yield from executed(node.orelse)
        elif not is_declaration and not (isinstance(node, ast.If) and "TYPE_CHECKING" in ast.unparse(node.test)):
            yield node
            yield from executed(ast.iter_child_nodes(node))


def references(module, name):
    """Yield the modules and names that a function uses, or without ``name`` the rest of the module."""
    package, functions, statements = parse(module)
    yield from [(module, ""), (package, "")]
    if name and module == package and importlib.util.find_spec(f"{module}.{name}"):
        yield f"{module}.{name}", ""
    for node in executed([functions[name]] if name in functions else [] if name else statements):
        if isinstance(node, ast.ImportFrom):
            source = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            yield from ((source, alias.name) for alias in node.names)
        elif isinstance(node, ast.Import):
            yield from ((alias.name, "") for alias in node.names)
        elif isinstance(node, ast.Name) and node.id in functions:
            yield module, node.id


def test_the_file_has_all_that_its_commands_import(client_file):
    with zipfile.ZipFile(client_file) as archive:
        included = {name.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for name in archive.namelist()}
    handlers = [getattr(command.handler, "func", command.handler) for command in listed_commands(ROOT)]
    seen = {("caveau.cli.main", ""), *((each.__module__, each.__qualname__.split(".")[0]) for each in handlers)}
    pending, missing = list(seen), set()
    while pending:
        importer, name = pending.pop()
        for reference in set(references(importer, name)) - seen - UNREACHABLE:
            library = reference[0].split(".")[0]
            is_optional = importer.removeprefix("caveau.") in LIBRARY_USERS.get(library, "").split()
            if reference[0] in included:
                seen.add(reference)
                pending.append(reference)
            elif library not in sys.stdlib_module_names and not is_optional:
                missing.add(f"{importer} imports {reference[0]}")
    assert not missing, "\n".join(sorted(missing))


def test_the_file_works_on_the_oldest_python_that_it_accepts(client_file):
    program = [find("python3.11"), "-c", "import sys; print(sys.executable)"]  # may be a version manager's wrapper
    python = subprocess.check_output(program, text=True).strip()
    with zipfile.ZipFile(client_file) as archive:
        files = [name for name in archive.namelist() if name.startswith("caveau/") and name.endswith(".py")]
    modules = [name.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for name in files]
    result = subprocess.run(
        [python, "-I", "-S", "-c", IMPORT_ALL, client_file, *modules], capture_output=True, text=True
    )
    assert (result.returncode, result.stderr) == (0, "")
    with serving(StubResponse(200, {"data": {"PW": "value"}})) as server:
        flags = f"-address={server.address}", "-secret=kv/app"
        result = run(client_file, "run", *flags, "printenv", "PW", python=python)
    assert result.stdout == "value\n", result.stderr


def test_a_command_that_the_file_lacks_is_not_listed(client_file):
    listed = run(client_file, "operator", "raft", "snapshot", "-help").stdout.partition("Subcommands:\n")[2]
    assert [line.split()[0] for line in listed.splitlines()] == ["restore", "save"]
    assert "needs a full installation" in run(client_file, "operator", "raft", "snapshot", "inspect", "x").stderr
    assert "Did you mean: caveau exec" in run(client_file, "exce").stderr


def test_a_snapshot_is_saved_and_a_truncated_one_does_not_replace_it(client_file, tmp_path):
    snapshot = b"".join(archive_chunks([(b"key", b"value")], entry_size(b"key", b"value"), {"caveau": "0.6.0"}, bytes))
    for content in (snapshot, snapshot[: len(snapshot) // 2]):
        with serving(StubResponse(200, content)) as server:
            arguments = "operator", "raft", "snapshot", "save", f"-address={server.address}", tmp_path / "saved"
            result = run(client_file, *arguments)
        assert "truncated" in result.stderr if content != snapshot else result.returncode == 0, result.stderr
        assert (tmp_path / "saved").read_bytes() == snapshot


def test_no_keys_are_created_that_cannot_be_printed(client_file):
    with serving() as server:
        result = run(client_file, "operator", "init", f"-address={server.address}", "-format=yaml")
    assert (result.returncode, server.requests) == (1, [])
    assert "needs the Python module yaml" in result.stderr


def test_a_running_client_survives_the_overwriting_of_its_file(client_file, tmp_path):
    """The token helper runs before the module for ``.env`` files is imported."""
    file, helper = tmp_path / "caveau", tmp_path / "helper"
    file.write_bytes(client_file.read_bytes())
    helper.write_text(f"#!/bin/sh\necho upgraded >{file}; echo token")
    helper.chmod(0o700)
    (tmp_path / ".vault").write_text(f'token_helper = "{helper}"')
    with serving(StubResponse(200, {"data": {"PW": "value"}})) as server:
        flags = f"-address={server.address}", "-secret=kv/app", f"-env-file={tmp_path}/.env"
        result = run(file, "run", *flags, "printenv", "PW")
    assert (result.stdout, file.read_text()) == ("value\n", "upgraded\n"), result.stderr


def test_a_server_is_verified_but_local_files_need_a_full_installation(client_file):
    status = {"running": False, "last_error": "", "problems": [], "entries_checked": 7}
    with serving(StubResponse(200, {"data": status})) as server:
        verify = functools.partial(run, client_file, "operator", "verify", f"-address={server.address}")
        assert "7 entries were checked" in verify().stdout
        for arguments in (["saved.snap"], ["-repair", "-snapshot=saved.snap"]):
            assert "needs a full installation" in verify(*arguments).stderr


def test_exactly_the_files_of_the_client_are_held_at_its_python(client_file):
    ruff = tomllib.loads((declaration.ROOT / "pyproject.toml").read_text())["tool"]["ruff"]
    patterns = [pattern for pattern, version in ruff["per-file-target-version"].items() if version == "py311"]
    files = {
        file for pattern in patterns for each in declaration.expand(pattern) for file in declaration.ROOT.glob(each)
    }
    held = {f"caveau/{file.relative_to(declaration.ROOT)}" for file in files if file.suffix == ".py"}
    with zipfile.ZipFile(client_file) as archive:
        assert held == {name for name in archive.namelist() if name.startswith("caveau/") and name.endswith(".py")}

"""Rules that hold for every file of the package."""

import ast
import gc
import importlib.util
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

import caveau
import pytest

pytestmark = pytest.mark.slow

ROOT = Path(caveau.__file__).parent
FOLDERS = ("common", "framework", "clouds", "storage", "engines", "auth", "server", "cli", "agent", "delivery", "lab",
           "installer", "copying")  # fmt: skip
FILES = [
    ROOT / "__init__.py",
    ROOT / "__main__.py",
    *(f for alias in FOLDERS for f in sorted((ROOT / alias).rglob("*.py"))),
]
SERIALIZERS = {"pickle", "marshal", "shelve", "dill", "cloudpickle"}
EVALUATORS = {"eval", "exec", "compile", "__import__"}
SHELLS = {("os", "system"), ("os", "popen"), ("subprocess", "getoutput"), ("subprocess", "getstatusoutput")}
UNSAFE = {("yaml", "load"), ("yaml", "unsafe_load"), ("yaml", "full_load"), ("tempfile", "mktemp")}

PRIVATE_IN_PYTHON = {"_Hash", "_asdict", "_asyncio_future_blocking", "_current_frames", "_enter_task", "_exit",
                     "_leave_task"}  # fmt: skip
"""Private names of the standard library that event loops and similar code may use."""
USERS_OF_PRIVATE_PARTS = {
    "pysyncobj": "storage/raft/consensus/pysyncobj_adapter.py",
}
"""The only module that may use undocumented parts of each library. It probes them: see
``common/host/library_parts.py``.
"""


@pytest.fixture(scope="module", autouse=True)
def _no_garbage_collection() -> Iterator[None]:
    """Disable garbage collection, which would repeatedly scan all AST nodes while they are created."""
    gc.disable()
    yield
    gc.enable()


@pytest.fixture(scope="module")
def nodes() -> list[tuple[str, ast.AST]]:
    """Every AST node of every file, with the name of the file."""
    names = {str(file.relative_to(ROOT)): file for file in FILES}
    return [(name, node) for name, file in names.items() for node in ast.walk(ast.parse(file.read_text()))]


def imports(nodes: list[tuple[str, ast.AST]]) -> Iterator[tuple[str, str]]:
    """Yield the location and top-level module of every absolute import."""
    for file, node in nodes:
        if isinstance(node, ast.Import):
            yield from ((f"{file}:{node.lineno}", alias.name.partition(".")[0]) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            yield f"{file}:{node.lineno}", (node.module or "").partition(".")[0]


def calls(nodes: list[tuple[str, ast.AST]]) -> Iterator[tuple[str, ast.Call]]:
    """Yield the location and node of every call."""
    return ((f"{file}:{node.lineno}", node) for file, node in nodes if isinstance(node, ast.Call))


def attribute(call: ast.Call) -> tuple[str, str]:
    """Return ``("os", "system")`` for a call such as ``os.system(...)``, or empty strings for other forms."""
    function = call.func
    if isinstance(function, ast.Attribute) and isinstance(function.value, ast.Name):
        return function.value.id, function.attr
    return "", ""


def test_imports_inside_the_package_are_relative(nodes):
    assert [entry for entry in imports(nodes) if entry[1] in ("caveau", *FOLDERS)] == []


def test_no_format_that_runs_code_is_read_or_written(nodes):
    assert [entry for entry in imports(nodes) if entry[1] in SERIALIZERS] == []
    assert [location for location, call in calls(nodes) if attribute(call) in UNSAFE] == []


def test_the_shield_of_asyncio_is_not_used(nodes):
    """It logs errors that are handled. See ``shield`` in ``framework/concurrency/tasks.py``."""
    assert [location for location, call in calls(nodes) if attribute(call) == ("asyncio", "shield")] == []


def test_nothing_is_evaluated(nodes):
    assert [location for location, call in calls(nodes)
            if isinstance(call.func, ast.Name) and call.func.id in EVALUATORS] == []  # fmt: skip


def test_no_shell_is_started(nodes):
    assert [location for location, call in calls(nodes)
            if attribute(call) in SHELLS or any(keyword.arg == "shell" for keyword in call.keywords)] == []  # fmt: skip


def test_secrets_do_not_come_from_the_predictable_generator(nodes):
    """Only the client's retry jitter and the lab's simulations may use ``random``.

    All other randomness comes from ``secrets`` or ``os.urandom``.
    """
    users = {location.partition(":")[0] for location, name in imports(nodes) if name == "random"}
    assert {user for user in users if not user.startswith("lab/")} <= {"cli/http/client.py"}


def test_private_parts_of_libraries_are_used_in_one_module_each(nodes):
    ours, used = set(PRIVATE_IN_PYTHON), {}
    for file, node in nodes:
        match node:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                ours.add(name)
            case ast.Name(id=name, ctx=ast.Store()) | ast.Constant(value=str(name)):
                ours.add(name)
            case ast.Attribute(value=ast.Name(id="self" | "cls"), attr=name, ctx=ast.Store()):
                ours.add(name)
            case ast.Attribute(attr=name) if name[0] == "_" != name[1]:
                used.setdefault(name, file)
            case ast.ImportFrom(level=0, module=module, names=names):
                used |= {alias.name: file for alias in names if alias.name.startswith("_") or "._" in module}
    allowed = USERS_OF_PRIVATE_PARTS.values()
    assert {name: file for name, file in used.items() if name not in ours and file not in allowed} == {}


def test_undocumented_modules_of_libraries_are_imported_only_by_their_adapter(nodes):
    users = {
        (file, node.module.partition(".")[0])
        for file, node in nodes
        if isinstance(node, ast.ImportFrom) and node.level == 0 and node.module.startswith(("aiohttp.", "pysyncobj"))
    }
    assert users == {(file, name) for name, file in USERS_OF_PRIVATE_PARTS.items()}


def test_sql_is_written_in_stores_only(nodes):
    """Ruff's rule S608 checks how the stores build their SQL."""
    users = {
        location.partition(":")[0]
        for location, name in imports(nodes)
        if name in ("sqlite3", "aiosqlite", "sqlalchemy")
    }
    assert {user.partition("/")[0] for user in users} == {"storage"}


def test_the_kernel_and_the_server_packages_match_the_documentation():
    spec = importlib.util.spec_from_file_location("packages", ROOT / "scripts" / "packages.py")
    packages = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(packages)
    assert packages.page() == packages.PAGE.read_text(), "run scripts/packages.py"


@pytest.mark.parametrize(
    ("library", "module"),
    [
        *((name, name) for name in ("aiohttp", "aiosqlite", "cryptography", "pysyncobj", "sqlalchemy")),
        ("pycryptodome", "Crypto"),
        ("pyjwt", "jwt"),
    ],
)
def test_the_core_libraries_are_runtime_dependencies_and_are_used(nodes, library, module):
    dependencies = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    assert library in {re.split(r"[^\w-]", requirement)[0] for requirement in dependencies}
    assert module in {name for _, name in imports(nodes)}


def test_the_files_of_a_server_are_not_tested_with_methods_that_hide_errors(nodes):
    """See ``common/host/paths.py``."""
    assert not [
        where
        for where, call in calls(nodes)
        if where.startswith(("storage/", "server/", "installer/", "cli/commands/export.py", "agent/persistence.py"))
        and getattr(call.func, "attr", "") in ("exists", "is_dir", "is_file")
        and not call.args
        and not call.keywords  # only calls on an os.DirEntry pass any, and its methods raise errors
    ]
    assert not [
        f"{file}:{node.lineno}"
        for file, node in nodes
        if file.startswith(("storage/", "server/"))
        if file not in ("storage/vault_data/in_use.py", "server/offline/adoption/run.py")  # /proc; only used by root
        if isinstance(node, ast.Attribute) and node.attr in ("glob", "rglob")
    ]

"""Finds every place in the server's source that starts a task or a thread."""

import ast
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = (
    "auth", "clouds", "engines", "framework", "plugins", "server", "storage", "common",
)  # fmt: skip
_STARTERS = "create_task", "ensure_future", "shield", "spawn", "start_task", "Thread"


def started_tasks() -> set[str]:
    """Return ``FILE NAME`` for each task, where the name is that of the function or variable that the task runs."""
    tasks = set()
    for file in (file for package in PACKAGES for file in (ROOT / package).rglob("*.py")):
        source = file.read_text()
        if not any(f"{starter}(" in source for starter in _STARTERS):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in _STARTERS:
                work = node.args[0] if node.args else node.keywords[0].value
                if ast.unparse(node.func).endswith("shield") and not isinstance(work, ast.Call):
                    continue  # It waits for a task that was started elsewhere.
                name = ast.unparse(work.func if isinstance(work, ast.Call) else work).partition(":")[0]
                if not name.endswith((".run", ".watch", ".work")):  # these say nothing without their object
                    name = name.rpartition(".")[2]
                tasks.add(f"{file.relative_to(ROOT)} {name.removeprefix('self.')}")
    return tasks


def declared_tasks() -> dict[str, tuple[list[str], str]]:
    """Return the tasks in ``background_tasks.txt``, each with its kinds of problems and the file that reports them."""
    tasks, declaration = {}, (list[str](), "")
    for line in Path(__file__).with_suffix(".txt").read_text().splitlines():
        if line.startswith("reports "):
            kinds, _, reporter = line.removeprefix("reports ").partition(" in ")
            declaration = kinds.split(), reporter
        elif line.startswith("not a job: "):
            declaration = [], ""
        elif line.startswith("  "):
            file, *names = line.split()
            tasks |= {f"{file} {name}": declaration for name in names}
    return tasks

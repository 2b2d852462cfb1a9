"""What the actors can try. Each public function in these modules is an operation, and takes a ``Step``.

An operation makes its choices, sends its requests, and records the manual's events if they succeed. Any
actor may try any operation: the server decides. It sends a request that removes access with ``Step.take_away`` or
``Step.give_up``, and one that has a dry run with ``Step.rehearse``.
"""

import importlib
import inspect
import pkgutil

_MODULES = [importlib.import_module(f"{__name__}.{module.name}") for module in pkgutil.iter_modules(__path__)]
OPERATIONS = {
    name: function
    for module in _MODULES
    for name, function in inspect.getmembers(module, inspect.isfunction)
    if function.__module__ == module.__name__ and not name.startswith("_")
}

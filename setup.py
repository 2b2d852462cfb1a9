"""Find the packages to ship. All other build settings are in ``pyproject.toml``.

The repository root is the package ``caveau``, and the package discovery in ``pyproject.toml`` cannot add that prefix.
"""

from setuptools import find_packages, setup

if __name__ == "__main__":
    subpackages = find_packages(exclude=["tests", "tests.*", "benchmarks", "benchmarks.*"])
    setup(
        packages=["caveau", *(f"caveau.{name}" for name in subpackages)],
        script_name="setup.py",  # or this file would be shipped as the module caveau.setup
    )

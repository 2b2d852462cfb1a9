"""The core of the ``sys/`` API, with a module for each resource. A feature with a folder has its routes there."""

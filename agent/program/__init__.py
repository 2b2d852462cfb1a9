"""``caveau sync``, ``exec`` and ``run``, with their login, selection of secrets and files.

The package is part of the single-file client, so it must not import the server or the agent's configuration.
"""

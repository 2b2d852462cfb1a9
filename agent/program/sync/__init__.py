"""``caveau sync``, which keeps the files of a host's projects current.

``passes`` visits each project. It loads the ``project`` file, reads the secrets from the ``source``, makes a ``plan``,
carries that out in ``delivery``, and runs the ``hooks``. The ``state`` lets the next pass continue after a crash.
"""

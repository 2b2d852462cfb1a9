"""``caveau sync``, which keeps the files of a host's projects current.

``passes`` makes a ``visit`` to each project, whose steps the pure functions of ``decisions`` choose. A visit loads the
``project`` file, reads the secrets from the ``source``, makes a ``plan``, and carries that out in ``delivery``. It then
updates the containers (``compose``) and runs the command. The ``state`` lets the next pass continue after a crash.
"""

"""``caveau run`` and ``exec``: start a program with secrets in its environment or in files."""

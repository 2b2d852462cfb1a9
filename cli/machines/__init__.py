"""``caveau machine``, and the credential with which a joined host logs in."""

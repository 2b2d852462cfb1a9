"""What the owner must know about their hosts before a restore."""

MACHINES_AFTER_RESTORE = """\
A restore also resets the list of machines:

  - A machine that joined after the snapshot must join again.
  - A machine that was removed since then is back. Remove it again.

A host may have the only copy of a value that is newer than the snapshot. The
files of "caveau sync" and newer offline copies stay. If the snapshot lacks the
secret or the host's access to it, the offline copy is set aside. To print it,
run this on the host, as the user of the job:

    caveau machine set-aside PATH

On Kubernetes, save newer Secrets too, because their operator reverts them.
Afterwards, store the newer values again with "caveau kv put" or "kv import"."""

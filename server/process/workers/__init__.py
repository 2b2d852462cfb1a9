"""Worker processes, so that a server can use more than one CPU.

A Python process runs on one CPU at a time. The server process performs all writes, counting and decisions. Worker
processes handle read-only requests and forward the others to it. A worker is like a standby node of a cluster, and
consists of the same components. It differs only in how it learns of changes: the server records them in shared memory
before any client can know that they are stored.

    server                                worker
    WorkerPool (pool.py) SharedChanges -> Upstream (upstream.py)       changed keys
                         <- control ---->                              client connections, logs, timings
                         <- entries ----> RemoteStorage (entries.py)   stored entries, as ciphertext
                         <- HTTP -------> RequestForwarder             forwarded requests

Workers are forked from a dedicated process (``forkserver.py``). They exit when the server is sealed, so that they do
not retain any keys.
"""

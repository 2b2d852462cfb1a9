"""User-defined experiments: a short text describes a cluster and a schedule of faults.

``language`` parses the text into an ``experiment``. While it runs, ``conditions`` tracks the state of the links, disks
and nodes. The result is a ``run``.
"""

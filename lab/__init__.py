"""``caveau lab``: measures the commit latency of a Raft cluster and its behaviour under faults.

``experiments`` are text files that describe a cluster and a schedule of faults. They run on a ``cluster`` of bare Raft
nodes (``node``, without a server). Its ``hosts`` are processes on this machine behind slow ``links``, or a
``simulation``. Other products can be tested if they implement ``perform.System``. A ``timeline`` shows what happened,
and ``comparison`` tests whether two groups of runs differ.

``study`` runs a series of such experiments to find where the time of a commit goes, and ``command`` can read the same
from a running server. ``commit`` breaks the latency down into network, disk and processing time, and ``prediction``
computes the expected latency from network and disk alone. ``text_report``, ``table`` and ``pictures`` present the
results.
"""

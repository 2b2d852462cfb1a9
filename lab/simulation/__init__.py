"""Deterministic simulation of a cluster in one thread, with a simulated clock, disks and links. The same seed gives the
same run.

``hosts`` runs the same Raft code as a server, on a simulated ``disk`` and a simple state ``machine``. ``world`` runs
experiments on such nodes, with one seed or with many. ``switches`` turns off single rules of Raft.
"""

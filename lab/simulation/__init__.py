"""Clusters in a single thread, whose clock, disks, links and chance are simulated: the same seed gives the same run.

``node`` runs the same Raft code as a server, on a simulated ``disk`` and a simple state ``machine``. ``world`` performs
the experiments of users with such nodes, with one seed or with many.
"""

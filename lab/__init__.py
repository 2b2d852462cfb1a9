"""``caveau lab``: what a commit of a cluster takes, and what happens to it when something fails.

``experiments`` are texts that say what a cluster is like and what happens when. They are performed on a ``cluster`` of
nodes (``node``, without servers around them). Its ``hosts`` are processes on this machine, behind slow ``links``, or
they are a ``simulation``. Other programs can take part if they have the methods of ``perform.System``. A
``timeline`` shows what happened, and ``comparison`` whether two groups of runs differ.

``study`` consists of such experiments, and measures where the time of a commit goes. ``running`` in ``command`` reads
the same from a running server. ``commit`` splits a commit into the times of network, disk and program, and
``prediction`` computes from network and disk alone what it should take. ``words``, ``table`` and ``pictures`` present
the results.
"""

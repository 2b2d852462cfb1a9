"""``storage "sqlite"``: the embedded store of a server without a cluster."""

"""``server -dev``, with its TLS certificates, its cluster and the controls for tests."""

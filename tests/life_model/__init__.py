"""A stateful test of a server's whole life. See "The life model" in docs/maintaining.md."""

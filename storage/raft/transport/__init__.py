"""The messages between nodes, their wire format, and the connections that carry them."""

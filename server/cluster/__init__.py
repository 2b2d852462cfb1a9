"""High availability: joining, leadership, standby nodes, request forwarding and autopilot.

``certificates`` issues node certificates, ``port`` accepts connections from other nodes, and ``store`` is the physical
store. ``Cluster`` combines them for the server. ``role`` decides which node handles a request.
"""

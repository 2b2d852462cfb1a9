"""KV grants: changing them, moving them with their secrets, and creating them from policies of the 0.1.0 UI.

``server/access/policy/kv_grants.py`` enforces them, and ``server/sys/grants.py`` has their routes.
"""

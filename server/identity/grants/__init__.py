"""KV grants: changing them, and moving them with their secrets.

``server/access/policy/kv_grants.py`` enforces them, and ``server/sys/grants.py`` has their routes.
"""

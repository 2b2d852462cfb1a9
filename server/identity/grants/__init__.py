"""KV grants: changing them, and moving them with their secrets.

``server/access/policy/kv_grants.py`` enforces them, and ``server/identity/grants/sys_routes.py`` has their routes.
"""

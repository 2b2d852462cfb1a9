"""KV grants: changing them, moving them with their secrets, and converting the policies that the UI used to write.

``server/policy/kv_grants.py`` enforces them, and ``server/sys/grants.py`` has their routes.
"""

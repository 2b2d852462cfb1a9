"""Transport-independent requests, with quotas, response wrapping and control groups.

``request`` defines the request types, and ``envelope`` builds the JSON of responses.
"""

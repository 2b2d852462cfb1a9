"""Transport-independent requests and subrequests, and what their handlers get.

``request`` defines the request types, and ``envelope`` builds the JSON of responses.
"""

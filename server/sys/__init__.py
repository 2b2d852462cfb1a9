"""The ``sys/`` API. Each module defines the routes of one resource, and ``System`` combines them."""

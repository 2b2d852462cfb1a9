"""``caveau agent`` and ``caveau proxy``, which authenticate for applications and deliver their secrets.

Each component runs in its own thread and makes blocking requests with the CLI's client. This takes a third of the
memory of an event loop with an HTTP library, which is loaded only for listeners.
"""

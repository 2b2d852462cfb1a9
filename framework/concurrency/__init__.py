"""Helpers that keep the event loop responsive, and that manage background tasks."""

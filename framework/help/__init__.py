"""Descriptions of an engine that are derived from its routes: OpenAPI and path help."""

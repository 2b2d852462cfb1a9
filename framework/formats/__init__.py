"""Parsers and encoders for data formats that need a library or the framework. The others are in ``common``."""

"""Parsers and writers of data formats that need only the standard library."""

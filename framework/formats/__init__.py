"""Parsers and encoders for the data formats that Caveau reads and writes."""

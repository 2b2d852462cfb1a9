"""The list of problems in the API, in status fields, in metrics and in events."""

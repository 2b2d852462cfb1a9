"""The list of problems of a running server: where it is shown, and what is derived for it."""

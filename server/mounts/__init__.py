"""The storage layout, the mount table and router, and plugin discovery."""

"""The machine and the Python process: files, memory, the event loop and installed packages."""

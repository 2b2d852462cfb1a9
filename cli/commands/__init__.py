"""The CLI commands. Each module has the handlers and declarations of one command or group of commands."""

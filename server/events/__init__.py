"""Event notifications, which inform subscribed clients of changes immediately."""

"""Event notifications for WebSocket subscriptions and webhooks. ``namespaces/events.py`` publishes the events."""

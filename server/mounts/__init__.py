"""The router, the storage layout, the plugin catalog and external keys."""

"""Creates and connects the components of a server, and gives each route group the services that its fields name."""

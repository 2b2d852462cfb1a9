"""What all backends share: listings, walks, group commits, and the handling of their settings."""

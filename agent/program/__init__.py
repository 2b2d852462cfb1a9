"""``caveau run``. It is part of the single-file client, so it uses neither templates nor a configuration."""

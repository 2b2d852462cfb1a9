# The tokens in these files belong to test servers that no longer exist, or to none.
paths-ignore:
  - tests/storage/formats/**
  - tests/differential/**
  - tests/server/sys/test_loggers.py
  - tests/common/logs/test_logs.py

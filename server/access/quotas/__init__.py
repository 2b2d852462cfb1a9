"""Quotas on the rate of requests and on the number of leases."""

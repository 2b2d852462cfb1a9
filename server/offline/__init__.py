"""The operator commands for a stopped server: adopt, diagnose and migrate."""

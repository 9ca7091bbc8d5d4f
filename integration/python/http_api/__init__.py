"""Checks the HTTP API of a running cluster against its OpenAPI document."""

"""Reads the public Rust API from source, for `tests/released_api` and `tidy`."""

"""Computes the expected rows of the SQL corpus with DuckDB and PostgreSQL; see `integration/sql/README.md`."""

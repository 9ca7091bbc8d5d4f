"""Generates tables and SQL statements from a seed, and checks Ancho's answers. See README.md in this folder."""

"""Expressions. Each module has a `GRAMMAR` of productions, or functions that queries call."""

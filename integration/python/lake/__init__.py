"""Writes Delta Lake and Iceberg tables, and the rows that their libraries read back from them."""

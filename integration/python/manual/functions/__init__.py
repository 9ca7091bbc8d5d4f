"""The function reference in docs/functions/: its entries (data/*.toml), its pages, and its check against a cluster."""

"""The app of a lending library."""

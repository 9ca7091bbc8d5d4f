"""A Django project with the built-in apps and one of its own."""

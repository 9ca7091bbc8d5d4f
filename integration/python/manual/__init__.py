"""Keeps the manual true: runs its examples, and generates its page of flags. See README.md in this directory."""

from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]

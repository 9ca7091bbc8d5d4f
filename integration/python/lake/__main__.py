"""Usage: python -m lake delta|iceberg create|create_log|append|append_late|expire|roll_back DIRECTORY"""

import importlib
import sys
from pathlib import Path

kind, step, directory = sys.argv[1:]
getattr(importlib.import_module(f"lake.{kind}"), step)(Path(directory))

"""Usage: python -m lake MODULE FUNCTION DIRECTORY"""

import importlib
import sys
from pathlib import Path

kind, step, directory = sys.argv[1:]
getattr(importlib.import_module(f"lake.{kind}"), step)(Path(directory))

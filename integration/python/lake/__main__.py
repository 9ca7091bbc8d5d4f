"""Usage: python -m lake delta|iceberg create|append DIRECTORY"""

import sys
from pathlib import Path

kind, step, directory = sys.argv[1:]
if kind == "delta":
    from lake.delta import append, create
else:
    from lake.iceberg import append, create
{"create": create, "append": append}[step](Path(directory))

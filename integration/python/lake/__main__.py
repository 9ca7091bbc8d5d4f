"""Usage: python -m lake delta|iceberg create|create_log|append DIRECTORY"""

import sys
from pathlib import Path

kind, step, directory = sys.argv[1:]
if kind == "delta":
    from lake.delta import append, create, create_log
else:
    from lake.iceberg import append, create, create_log
{"create": create, "create_log": create_log, "append": append}[step](Path(directory))

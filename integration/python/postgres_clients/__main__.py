"""python -m postgres_clients MODULE ANCHO_URL POSTGRES_URL [ARGUMENT...]"""

import importlib
import os
import sys
from itertools import zip_longest


def main(module: str, ancho: str, postgres: str, *arguments: str) -> int:
    observe = importlib.import_module(f"postgres_clients.{module}").observe
    os.environ["DATABASE_URL"] = postgres
    # By `repr`, so that 1, 1.0 and True differ.
    expected = [repr(observation) for observation in observe(postgres, *arguments)]
    os.environ["DATABASE_URL"] = ancho
    differences = 0
    for wanted, found in zip_longest(expected, map(repr, observe(ancho, *arguments))):
        if wanted != found:
            differences += 1
            print(f"PostgreSQL: {wanted}\nAncho:      {found}\n", flush=True)
    print(f"{module}: {len(expected)} observations, {differences} differences")
    return int(differences > 0 or not expected)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

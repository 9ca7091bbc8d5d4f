"""Calls every operation of the OpenAPI document, and validates what it answers.

    ANCHO_PASSWORD=… python -m http_api FILES URL URL URL

The cluster is that of `tests/suite/security/openapi.rs`: an executor with partitions of the table `lost` is down, the
dataset `items` is loaded, and FILES is its directory of local files.
"""

import os
import sys
from dataclasses import replace

from openapi_spec_validator import OpenAPIV31SpecValidator

from http_api import administration, queries
from http_api.api import Api, equal, send


def main(files: str, urls: list[str]) -> None:
    document = send(urls[0], "GET", "/v1/openapi.json", None, {}).json
    OpenAPIV31SpecValidator(document).validate()
    anonymous = Api(document, urls[0])
    anonymous.call("getOpenApi")
    anonymous.call("getUser", expect=401)
    token = anonymous.call("logIn", {"user": "admin", "password": os.environ["ANCHO_PASSWORD"]}).json["token"]
    apis = [replace(anonymous, url=url, headers={"authorization": f"Bearer {token}"}) for url in urls]
    admin = apis[0]
    admin.call("runSql", "CREATE USER ann ROLE read")
    [created] = admin.call("runSql", "CREATE API KEY of_ann FOR ann").json
    ann = replace(anonymous, url=urls[1], headers={"x-api-key": created["key"]})
    equal(ann.call("getUser").json, {"user": "ann", "role": "read", "authenticated": True})
    ann.call("rebalance", expect=403)

    administration.executors(admin)
    administration.datasets(admin)
    equal(admin.call("listCatalogs").json, [])
    administration.snapshots(admin, files)
    queries.statements(admin)
    queries.pages(apis, ann)
    queries.cancelling(apis)
    queries.writes(apis)
    queries.sessions(apis)
    queries.for_spice(apis, ann)
    administration.schedulers(admin)
    admin.call("logOut", expect=204)
    equal(sorted(admin.operations().keys() - admin.succeeded), [])


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])

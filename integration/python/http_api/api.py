"""A client that validates each request and response against the document."""

import http.client
import json
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from jsonschema import Draft202012Validator

TIMEOUT_SECONDS = 60
JSON = "application/json"


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def send(url: str, method: str, path: str, body: str | None, headers: dict[str, str]) -> Response:
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT_SECONDS)
    try:
        connection.request(method, path, None if body is None else body.encode(), headers)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()


def equal(found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"expected {expected!r}, found {found!r}")


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.05)


@dataclass
class Api:
    """Copies made by `dataclasses.replace` share `succeeded`."""

    document: dict[str, Any]
    url: str
    headers: dict[str, str] = field(default_factory=dict)
    succeeded: set[str] = field(default_factory=set)

    def operations(self) -> dict[str, tuple[str, str]]:
        """The path and method of each operation ID."""
        return {
            operation["operationId"]: (path, method)
            for path, item in self.document["paths"].items()
            for method, operation in item.items()
            if method != "parameters"
        }

    def call(
        self, name: str, body: Any = None, /, *, expect: int | None = 200, accept: str = "*/*", **parameters: Any
    ) -> Response:
        """Calls an operation. A body that is a string goes as text, any other as JSON."""
        path, method = self.operations()[name]
        item = self.document["paths"][path]
        operation = item[method]
        path, headers = self._place(parameters, path, item.get("parameters", []) + operation.get("parameters", []))
        if body is not None:
            headers["content-type"] = "text/plain" if isinstance(body, str) else JSON
            self._validate(body, self._resolve(operation["requestBody"])["content"][headers["content-type"]]["schema"])
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        response = send(self.url, method.upper(), path, text, {**self.headers, **headers, "accept": accept})
        if expect is not None and response.status != expect:
            raise AssertionError(f"{name}: expected {expect}, found {response.status}: {response.body!r}")
        self._check(operation["responses"], response)
        if response.status < 300:
            self.succeeded.add(name)
        return response

    def _place(self, values: dict[str, Any], path: str, declared: list[Any]) -> tuple[str, dict[str, str]]:
        """The path and the headers that carry the parameters."""
        known = {parameter["name"].replace("-", "_"): parameter for parameter in map(self._resolve, declared)}
        query, headers = {}, {}
        for key, value in values.items():
            parameter = known[key]
            self._validate(value, parameter["schema"])
            if parameter["in"] == "path":
                path = path.replace(f"{{{key}}}", quote(str(value), safe=""))
            elif parameter["in"] == "query":
                query[key] = value
            else:
                headers[parameter["name"]] = value
        return (f"{path}?{urlencode(query)}" if query else path), headers

    def _check(self, responses: dict[str, Any], response: Response) -> None:
        key = str(response.status)
        documented = self._resolve(responses[key if key in responses or response.status < 400 else "default"])
        for name, header in documented.get("headers", {}).items():
            if header.get("required") and name not in response.headers:
                raise AssertionError(f"the header {name} is missing")
        if "content" not in documented:
            equal(response.body, b"")
            return
        media_type = response.headers.get_content_type()
        schema = documented["content"][media_type].get("schema")
        if schema is not None:
            self._validate(response.json if media_type.endswith("json") else response.body.decode(), schema)

    def _resolve(self, node: Any) -> Any:
        if "$ref" not in node:
            return node
        _, _, kind, name = node["$ref"].split("/")
        return self.document["components"][kind][name]

    def _validate(self, value: Any, schema: dict[str, Any]) -> None:
        root = {**schema, "components": self.document["components"]}
        Draft202012Validator(root, format_checker=Draft202012Validator.FORMAT_CHECKER).validate(value)

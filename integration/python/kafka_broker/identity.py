"""The broker's certificate, and an OAuth token endpoint (RFC 6749, section 4.4) for its one user."""

import json
import ssl
import subprocess
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs

from .sasl import PASSWORD, TOKEN, USER


def tls(certificate: Path) -> ssl.SSLContext:
    """Writes a self-signed certificate for 127.0.0.1, which clients can present too."""
    key = certificate.with_suffix(".key")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=broker"
    extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    files = ["-keyout", str(key), "-out", str(certificate)]
    subprocess.run([*request.split(), *extensions, *files], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    context.load_verify_locations(certificate)
    return context


class Tokens(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        is_known = self.headers["Authorization"] == "Basic " + b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        is_granted = is_known and form.get("grant_type") == ["client_credentials"] and form.get("scope") == ["read"]
        token = {"access_token": TOKEN, "token_type": "Bearer", "expires_in": 3600}
        body = json.dumps(token if is_granted else {"error": "invalid_client"}).encode()
        self.send_response_only(200 if is_granted else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def serve_tokens(context: ssl.SSLContext) -> str:
    """Returns the endpoint's URL."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Tokens)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}/token"

"""The server's side of SASL PLAIN, SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628), for one user."""

import hashlib
import hmac
import secrets
from base64 import b64decode, b64encode

USER, PASSWORD, TOKEN = "ancho", "open-sesame", "granted"
DIGESTS = {b"SCRAM-SHA-256": "sha256", b"SCRAM-SHA-512": "sha512"}
MECHANISMS = [b"PLAIN", b"OAUTHBEARER", *DIGESTS]
ITERATIONS = 4096


class Exchange:
    """One attempt to authenticate."""

    def __init__(self, mechanism: bytes) -> None:
        self.authenticated = False
        self.is_oauth = mechanism == b"OAUTHBEARER"
        self.digest = DIGESTS.get(mechanism)
        self.salt = secrets.token_bytes(16)
        self.transcript = b""

    def answer(self, message: bytes) -> bytes | None:
        """None rejects the client."""
        if self.digest is None:
            expected = f"\1auth=Bearer {TOKEN}\1cluster=one\1\1" if self.is_oauth else f"\0{USER}\0{PASSWORD}"
            self.authenticated = message.endswith(expected.encode())
            return b"" if self.authenticated else None
        return self.verify(self.digest, message) if self.transcript else self.challenge(message)

    def challenge(self, message: bytes) -> bytes | None:
        bare = message.split(b",", 2)[2]
        user, nonce = bare.split(b",")[:2]
        reply = b"%s%s,s=%s,i=%d" % (nonce, secrets.token_hex().encode(), b64encode(self.salt), ITERATIONS)
        self.transcript = bare + b"," + reply
        return reply if user == f"n={USER}".encode() else None

    def verify(self, digest: str, message: bytes) -> bytes | None:
        final, proof = message.rsplit(b",p=", 1)
        signed = self.transcript + b"," + final
        salted = hashlib.pbkdf2_hmac(digest, PASSWORD.encode(), self.salt, ITERATIONS)
        key = hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, key).digest(), signed, digest)
        self.authenticated = b64decode(proof) == bytes(a ^ b for a, b in zip(key, signature, strict=True))
        own = hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest)
        return b"v=" + b64encode(own) if self.authenticated else None

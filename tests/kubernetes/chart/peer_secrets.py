"""Peer Secrets whose CAs relate to each other in different ways."""

import tempfile
from pathlib import Path

from harness.commands import output

KEYS = {"ec": ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["-algorithm", "RSA"],
        "ed25519": ["-algorithm", "ED25519"]}


def peer_secrets() -> dict[str, dict[str, str]]:
    """Returns the files of each Secret. The chart reads no private key, so there is none."""
    with tempfile.TemporaryDirectory() as folder:
        def key(name: str, kind: str = "ec") -> None:
            output("openssl", "genpkey", *KEYS[kind], "-out", f"{folder}/{name}.key")

        def certificate(name: str, subject: str = "peers", issuer: str = "") -> str:
            """Certifies the key `name`, with a new serial number. By default it is self-signed, and can then be an issuer."""
            signer = ["-CA", f"{folder}/{issuer}.crt", "-CAkey", f"{folder}/{issuer}.key"] if issuer else []
            text = output("openssl", "req", "-x509", "-key", f"{folder}/{name}.key", "-subj", f"/CN={subject}", *signer) + "\n"
            if not issuer:
                Path(folder, f"{name}.crt").write_text(text)
            return text

        def secret(authority: str) -> dict[str, str]:
            return {"ca.crt": certificate(authority), "tls.crt": certificate("member", "member", authority)}

        for name in ("member", "first", "second"):
            key(name)
        key("rsa", "rsa")
        key("ed25519", "ed25519")
        # All CAs have the same name, so only their keys tell them apart.
        secrets = {name: secret(name) for name in ("first", "second", "rsa", "ed25519")}
        first, second = secrets["first"], secrets["second"]
        return secrets | {
            "renewed": secret("first"),
            "rsa-renewed": secret("rsa"),
            "both": first | {"ca.crt": second["ca.crt"] + first["ca.crt"]},
            "cross-signed": second | {"tls.crt": second["tls.crt"] + certificate("second", issuer="first")},
        }

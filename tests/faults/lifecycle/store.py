"""The place of the archive: a directory, or a bucket of a real S3 server."""

import hashlib
import hmac
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from harness.net import request
from harness.process import spawn

from .command import S3_ADDR, S3_REGION, S3_SECRET, S3_USER
from .verdict import Waiter

# Next to the logs, so that a failure keeps it. The S3 server also needs extended attributes, which a tmpfs may lack.
ROOT = Path("store")
PLACE = "backups/archive"
BASE = ".snapshot"
LOG = ".log"
HEARTBEAT = ".alive"


def objects_in(folder: Path) -> set[str]:
    return {str(path.relative_to(folder)) for path in folder.rglob("*") if path.suffix in (BASE, LOG, HEARTBEAT)}


class Store:
    """A directory."""

    def __init__(self) -> None:
        self.folder = ROOT / PLACE
        self.folder.parent.mkdir(parents=True)
        self.url = str(self.folder)
        self.copies: list[Path] = []

    def names(self, cluster_id: str, suffix: str) -> list[str]:
        """Lists a cluster's bases by their time, or its log objects by their index."""
        return sorted(name for name in objects_in(self.folder) if cluster_id in name and name.endswith(suffix))

    def get(self, name: str) -> bytes:
        return (self.folder / name).read_bytes()

    def put(self, name: str, content: bytes) -> None:
        # A new file, because the copies share the old one.
        upload = Path("upload")
        upload.write_bytes(content)
        upload.replace(self.folder / name)

    def remove(self, name: str) -> None:
        (self.folder / name).unlink(missing_ok=True)

    def copy(self) -> None:
        target = Path("store-copies", str(len(self.copies)))
        for name in objects_in(self.folder):
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            # An archiver removes outdated heartbeats meanwhile.
            with suppress(FileNotFoundError):
                (target / name).hardlink_to(self.folder / name)
        self.copies.append(target)

    def put_back(self, copy: Path) -> None:
        for name in objects_in(self.folder) - objects_in(copy):
            self.remove(name)
        for name in objects_in(copy):
            self.put(name, (copy / name).read_bytes())


class Bucket(Store):
    """A server that keeps its objects in that directory. Changes go through the server, so that its ETags follow."""

    def __init__(self, server: str, waiter: Waiter) -> None:
        super().__init__()
        self.url = f"s3://{PLACE}"
        self.waiter = waiter
        command = [server, "--quiet", "--access", S3_USER, "--secret", S3_SECRET, "--port", S3_ADDR, "posix", ROOT.resolve()]
        self.process = spawn(command, Path("s3.log"), env={})
        self.insist("GET", "/")

    def put(self, name: str, content: bytes) -> None:
        self.insist("PUT", f"/{PLACE}/{name}", content)

    def remove(self, name: str) -> None:
        self.insist("DELETE", f"/{PLACE}/{name}")

    def insist(self, method: str, path: str, body: bytes = b"") -> None:
        def succeeds() -> bool:
            assert self.process.poll() is None, "the S3 server has exited; see s3.log"
            return 200 <= request(S3_ADDR, method, path, body, signed_headers(method, path, body)).status < 300

        self.waiter.until(f"the S3 server accepts {method} {path}", succeeds)


def signed_headers(method: str, path: str, body: bytes) -> dict[str, str]:
    """Signs a request with AWS Signature Version 4. The path must need no escaping."""
    now = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    digest = hashlib.sha256(body).hexdigest()
    headers = {"host": S3_ADDR, "x-amz-content-sha256": digest, "x-amz-date": now}
    names = ";".join(headers)
    request = "\n".join([method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names, digest])
    scope = f"{now[:8]}/{S3_REGION}/s3/aws4_request"
    text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    mac = f"AWS4{S3_SECRET}".encode()
    for part in [*scope.split("/"), text]:
        mac = hmac.digest(mac, part.encode(), "sha256")
    headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={S3_USER}/{scope}, SignedHeaders={names}, Signature={mac.hex()}"
    return headers

"""A real S3 server in a pod: the one of scripts/s3-server."""

import os

from .cluster import ROOT, Failed, command
from .environment import Missing

POD, PORT = "e2e-s3", 7070
BUCKET, USER, PASSWORD = "backups", "user", "only-for-this-test"


class ObjectStore:
    """Serves one empty bucket at `endpoint` during a `with` block."""

    def __init__(self, test):
        self.cluster, self.environment, self.endpoint = test.cluster, test.environment, None

    def __enter__(self):
        try:
            server = command(os.path.join(ROOT, "scripts", "s3-server"), timeout=None).strip()
        except Failed as error:
            raise Missing(f"needs an S3 server: {error}") from error
        self.environment.tools(POD)
        with open(server, "rb") as program:
            self.cluster.kubectl("exec", "-i", POD, "--", "sh", "-c", "cat >/server && chmod +x /server", stdin=program)
        self.environment.sh(POD, f"mkdir -p /store/{BUCKET}; setsid /server --access {USER} --secret {PASSWORD} "
                                 f"--port :{PORT} --health /health posix /store >/log 2>&1 </dev/null &")
        self.cluster.wait_for("the S3 server", lambda: self.cluster.ask(POD, "/health", PORT) is not None)
        address = self.cluster.kubectl("get", "pod", POD, "-o", "jsonpath={.status.podIP}")
        self.endpoint = f"http://[{address}]:{PORT}" if ":" in address else f"http://{address}:{PORT}"
        return self

    def __exit__(self, *_):
        self.environment.remove_tools(POD)

    def size(self, url):
        """Bytes of an object on the server's disk."""
        return int(self.environment.sh(POD, f"wc -c </store/{url.removeprefix('s3://')}"))

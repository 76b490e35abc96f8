"""A Kubernetes API server on a loopback port, without controllers."""

import json
import secrets
from pathlib import Path

from .commands import output
from .net import free_addresses


class ApiServer:
    """Writes the server's credentials and a kubeconfig to a folder. The caller runs kube-apiserver with `flags`."""

    def __init__(self, folder: Path, stores: list[str]) -> None:
        self.address = free_addresses(1)[0]
        self.token = secrets.token_hex()
        self.certificate = folder / "server.crt"
        self.kubeconfig = folder / "kubeconfig"
        key = folder / "server.key"
        output("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key)
        output("openssl", "req", "-x509", "-key", key, "-out", self.certificate, "-subj", "/CN=test",
               "-addext", "subjectAltName=IP:127.0.0.1")
        (folder / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        server = {"server": f"https://{self.address}", "certificate-authority": str(self.certificate)}
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test", "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self.flags = [
            f"--etcd-servers={','.join(f'http://{store}' for store in stores)}",
            "--bind-address=127.0.0.1", f"--secure-port={self.address.rpartition(':')[2]}", "--advertise-address=127.0.0.1",
            f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={key}", "--endpoint-reconciler-type=none",
            f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=https://test.invalid", f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}", "--disable-admission-plugins=ServiceAccount"]

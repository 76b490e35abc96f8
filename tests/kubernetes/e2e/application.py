"""An application in a namespace of its own, which knows the release only by its Secret."""

import base64
import json

from .cluster import SET, Failed, Pod, command
from .documented import manifests
from .rows import expect

NAME = "shop"
SECRET = f"{SET}-{NAME}"
PREFIX = f"/{NAME}/"
MAX_KEYS = 20


def decoded(found):
    return {key: base64.b64decode(value).decode() for key, value in found.get("data", {}).items()}


class Application:
    """Its pod holds a lock and a watch, so it ends if it loses either."""

    def __init__(self, cluster):
        self.cluster, self.namespace, self.writes = cluster, f"{cluster.namespace}-{NAME}", 0
        self.values = {"applications": {NAME: {"namespace": self.namespace, "maxKeys": MAX_KEYS}}}

    def __enter__(self):
        command("kubectl", "create", "namespace", self.namespace)
        return self

    def __exit__(self, *_):
        command("kubectl", "delete", "namespace", self.namespace)

    def kubectl(self, *words, **options):
        return command("kubectl", "-n", self.namespace, *words, **options)

    def secret(self):
        return decoded(self.cluster.api(f"/api/v1/namespaces/{self.namespace}/secrets/{SECRET}"))

    def pod(self, name, image, arguments):
        """Starts the pod of docs/applications.md, with this program."""
        (pod,) = manifests(self.cluster, "applications.md", "name: shop-cli")
        pod["metadata"] = {"name": name}
        pod["spec"].update(restartPolicy="Never", terminationGracePeriodSeconds=1)
        pod["spec"]["containers"][0].update(image=image, args=arguments)
        self.kubectl("apply", "--filename=-", input=json.dumps(pod))

    def state(self, name=NAME):
        return Pod(self.cluster.api(f"/api/v1/namespaces/{self.namespace}/pods/{name}")).container()

    def start(self):
        self.cluster.wait_for("the application's password", lambda: "password" in self.secret())
        self.pod(NAME, self.cluster.image, ["lock", f"{PREFIX}lock", "--", "kuberaft", "watch", "--prefix", PREFIX])
        self.cluster.wait_for("the application", lambda: self.state().keys() & {"running", "terminated"})
        self.cluster.wait_for("its watch", lambda: self.write() in self.kubectl("logs", NAME))

    def run(self, image, *arguments):
        """Runs another pod with the Secret to its end, and returns what it has printed."""
        self.pod("once", image, list(arguments))
        self.cluster.wait_for("the pod to end", lambda: "terminated" in self.state("once"))
        code, said = self.state("once")["terminated"]["exitCode"], self.kubectl("logs", "once")
        self.kubectl("delete", "pod", "once")
        expect(code == 0, f"{' '.join(arguments)} exits with {code}: {said}")
        return said

    def exec(self, *words):
        return self.kubectl("exec", NAME, "--", "kuberaft", *words)

    def refusal(self, *words):
        try:
            said = self.exec(*words)
        except Failed as error:
            return str(error)
        raise Failed(f"{' '.join(words)} is not refused: {said}")

    def write(self):
        self.writes += 1
        value = f"order-{self.writes}."
        try:
            self.exec("put", f"{PREFIX}order", value)
        except Failed as error:
            raise Failed(f"{error}\nThe application has printed: {self.kubectl('logs', NAME, '--tail=10')}") from error
        return value

    def expect_undisturbed(self):
        """It can write, its watch sees that, and so it has never lost its lock."""
        value = self.write()
        self.cluster.wait_for("the watch", lambda: value in self.kubectl("logs", NAME) or "terminated" in self.state())
        expect("running" in self.state(), f"the application has ended: {self.kubectl('logs', NAME, '--tail=10')}")

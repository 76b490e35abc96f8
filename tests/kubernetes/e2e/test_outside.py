"""From outside of the cluster, through the API server."""

import re
import subprocess
import urllib.request

from .cluster import SET
from .environment import binary
from .rows import expect


def command(test, *words):
    words = [binary(), *words, f"--kube={test.cluster.namespace}/{SET}"]
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=60).stdout


def test_from_outside(test):
    """`--kube`: a key written and read, the state of all pods, and the page."""
    command(test, "put", "outside", "hello")
    expect(command(test, "get", "outside").strip() == "hello", "the key is not what was written")
    seen = command(test, "status", "--output=table", "--wait=50s", f"--statefulset={SET}").count("127.0.0.1:")
    expect(seen >= 3, f"{seen} pods were asked, not 3")
    words = [binary(), "ui", f"--kube={test.cluster.namespace}/{SET}"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as page:
        try:
            url = page.stdout.readline().strip()
            found = re.fullmatch(r"(?P<origin>http://127.0.0.1:\d+)/ui#login=(?P<token>.+)", url)
            expect(found, f"no address with a login was printed: {url}")

            def ask(path):
                request = urllib.request.Request(found["origin"] + path, headers={"Authorization": f"Bearer {found['token']}"})
                with urllib.request.urlopen(request, timeout=30) as answer:
                    return answer.read().decode()

            expect("hello" in ask("/v1/kv/outside"), "the page's login does not read the key")
            told = ask("/v1/cluster")
            expect(told.count('"status":') == 3, f"not all members are seen through one pod: {told}")
        finally:
            page.terminate()
    return "a key, the state of three pods, the page"

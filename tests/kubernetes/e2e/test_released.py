"""Upgrades from the last release, whose default was open, and back."""

import json

import pytest

from .cluster import CHART, RELEASE, Failed
from .load import ANONYMOUS, PEER_SECRET
from .rows import expect
from .test_helm import image_values, install_released
from .test_plain import await_archived, expect_closed, expect_open
from .test_upgrade import images, is_rolled_out


def roll(test, name, image, *helm):
    """Runs a Helm command under load, until every member has this image. No client may be refused."""
    cluster = test.cluster
    with test.measured(name) as measured:
        cluster.helm(*helm)
        cluster.wait_for(f"the {name}", lambda: images(cluster) == {image} and is_rolled_out(cluster))
    expect(not measured.round.refusals(), f"{name}: requests failed: {measured.round.refusals()}")


def upgrade(cluster, *values):
    return "upgrade", RELEASE, CHART, *image_values(cluster.image), *values


@pytest.mark.fresh
def test_released_with_auth(test):
    """A release with authentication upgrades with no step, gets its archive, and rolls back."""
    cluster = test.cluster
    old = install_released(test, "--set=auth.enabled=true")
    with test.load.as_client(PEER_SECRET):
        roll(test, "upgrade", cluster.image, *upgrade(cluster, "--set=auth.enabled=true"))
        expect_closed(cluster)
        await_archived(cluster)
        roll(test, "rollback", old, "rollback", RELEASE, "1")
        expect_closed(cluster)
    cluster.purge()
    return "there and back without a failed request"


@pytest.mark.fresh
def test_released_open(test):
    """An open release stops until it has chosen, with Helm's lookups and without. A rollback undoes either choice."""
    cluster = test.cluster
    old = install_released(test)
    with test.load.as_client(ANONYMOUS):
        try:
            said = cluster.helm(*upgrade(cluster))
        except Failed as error:
            said = str(error)
        expect("auth.enabled=false" in said and "auth.enabled=true" in said, f"Helm does not name both choices: {said}")
        with test.measured("undecided") as measured:
            cluster.helm(*upgrade(cluster, "--set=skipChecks.access=true"))
            events = ["get", "events", "--field-selector=reason=AccessUndecided", "--output=json"]
            cluster.wait_for("the first new member to refuse", lambda: json.loads(cluster.kubectl(*events))["items"])
            test.sleep(20)
            new = [pod for pod in cluster.pods().values() if pod.found["spec"]["containers"][0]["image"] != old]
            expect(len(new) == 1 and not new[0].is_ready, f"the rollout has not stopped: {cluster.picture()}")
        expect(not measured.round.refusals(), f"requests failed: {measured.round.refusals()}")
        roll(test, "upgrade", cluster.image, *upgrade(cluster, "--set=auth.enabled=false"))
        roll(test, "rollback", old, "rollback", RELEASE, "1")
    with test.load.as_client(PEER_SECRET):
        roll(test, "closing", cluster.image, *upgrade(cluster, "--set=auth.enabled=true"))
        expect_closed(cluster)
        roll(test, "reopening", old, "rollback", RELEASE, "1")
    expect_open(cluster)
    cluster.purge()
    return "stops until it has chosen; open and closed, there and back without a failed request"

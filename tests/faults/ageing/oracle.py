"""What the manual promises. A broken promise is noted, and the year goes on, so that one run shows them all."""

import json
import os
from collections import defaultdict
from typing import NamedTuple

from harness import Failed
from harness.net import metrics
from harness.wait import poll

from .cluster import ARCHIVE_DAYS, RETENTION_DAYS

DATA = "app/data/"
# How many violations of one promise are shown.
EXAMPLES = 3
# docs/disk.md: the retention is exceeded by up to a tenth. The day allows for the jumps, between which a member sees no time.
EXPIRED_AFTER_DAYS = RETENTION_DAYS * 1.1 + 1
# docs/disk.md: an idle leader appends an entry at least once an hour, while history is left to expire.
UNLOGGED_S_MAX = 3600
# The retention, the time back to the base before it, and the time until the archiver next looks for objects to remove.
OBJECT_DAYS_MAX = ARCHIVE_DAYS + 2 + 2


class Overwrite(NamedTuple):
    """A revision that stopped being the latest one between two moments."""

    revision: int
    earliest: float
    latest: float


class Oracle:
    def __init__(self, cluster):
        self.cluster = cluster
        self.clock = cluster.clock
        self.began = self.clock.now()
        # By promise: what was seen instead, each time.
        self.violations = defaultdict(list)
        self.keys = {}
        self.unwatched = []
        self.overwrites = []
        # Idle time that the members may have forgotten: when it ended, and its length in days.
        self.uncounted = []
        # When each object of the archive was first seen.
        self.objects_seen = {}
        self.term = cluster.leader().status()["term"]
        cluster.planned_elections = 0

    def log(self, line):
        """Shows the progress of a long run, which pytest would hold back until the end."""
        with (self.cluster.folder / "weeks.log").open("a") as file:
            print(line, file=file)

    def violate(self, promise, seen):
        self.violations[promise].append(f"day {self.age_days(self.began):.0f}: {seen}")
        if len(self.violations[promise]) <= EXAMPLES:
            self.log(f"BROKEN: {promise}: {self.violations[promise][-1]}")

    def age_days(self, moment):
        return (self.clock.now() - moment) / self.clock.day_s

    def eventually(self, promise, is_kept):
        """Waits for work that is due. Once a promise is broken, waiting again each day would only take long."""
        return poll(is_kept, 0 if promise in self.violations else self.cluster.patience_s)

    def acknowledge(self, revision, key, value):
        """Notes a write below DATA. None is a deletion."""
        self.unwatched.append([revision, key, value])
        if value is None:
            del self.keys[key]
        else:
            self.keys[key] = value

    def compare_keys(self, promise, place, found):
        if wrong := sorted(key for key in found.keys() | self.keys.keys() if found.get(key) != self.keys.get(key)):
            self.violate(promise, f"{len(wrong)} keys differ in {place}, such as {wrong[0]}")

    def check_keys(self):
        for member in self.cluster.members:
            listed = self.cluster.read(member, f"/v1/kv?prefix={DATA}&limit=10000").json()["keys"]
            self.compare_keys("no acknowledged write is lost", member, {row["key"]: row["value"] for row in listed})

    def check_watch(self, application):
        """docs/guarantees.md: each change arrives once, and in order. This also covers writes that are soon overwritten."""
        expected, self.unwatched = sorted(self.unwatched), []
        if expected and (seen := application.call("changes", expected[-1][0])) != expected:
            self.violate("no watch ends or misses a change", f"{len(seen)} changes differ from the {len(expected)} writes")

    def check_lock(self, application, name):
        if not application.call("is_held", name):
            self.violate("no lock ends", f"{name} is lost")

    def check_elections(self):
        """docs/operate/elections.md: a leader that is stopped hands over, and nothing else causes an election."""
        promise = "no election is unplanned"
        leader = self.cluster.leader()
        before, self.term = self.term, leader.status()["term"]
        planned, self.cluster.planned_elections = self.cluster.planned_elections, 0
        if self.term - before != planned:
            self.violate(promise, f"the term rose from {before} to {self.term}, with {planned} planned elections")
        if self.term != before:
            for election in json.loads(self.cluster.command("elections", "--output=json"))["elections"]:
                if election["term"] > before and election["cause"] != "hand_over":
                    self.violate(promise, f"the cause of term {election['term']} is {election['cause']}")

    def note_idle_restart(self, idle_since):
        """Excuses the idle time that an election may forget. On real clocks, that is the whole week."""
        self.uncounted.append((self.clock.now(), min(self.age_days(idle_since), UNLOGGED_S_MAX / self.clock.day_s)))

    def check_idle_time_is_logged(self, yesterdays_index):
        """Returns whether the log has grown during the last idle day, or need not have."""
        promise = "idle time is logged"
        if self.clock.day_s <= UNLOGGED_S_MAX or self.eventually(promise, lambda: self.cluster.last_index() > yesterdays_index):
            return True
        self.violate(promise, "there was no entry for a day")
        return False

    def counted_age_days(self, moment):
        return self.age_days(moment) - sum(days for ended, days in self.uncounted if ended > moment)

    def is_readable(self, member, revision):
        return self.cluster.read(member, f"/v1/kv?prefix={DATA}&count_only&revision={revision}").status == 200

    def check_history(self):
        """docs/disk.md: every member keeps history for the retention. Checks the revisions next to the two limits."""
        old = [each for each in self.overwrites if self.counted_age_days(each.latest) > EXPIRED_AFTER_DAYS][-1:]
        young = [each for each in self.overwrites if self.age_days(each.earliest) < RETENTION_DAYS][:1]
        for member in self.cluster.members:
            for each in old:
                promise = "history does not expire late"
                if not self.eventually(promise, lambda member=member, each=each: not self.is_readable(member, each.revision)):
                    self.violate(promise, f"{member} has revision {each.revision} after {self.age_days(each.latest):.1f} days")
            for each in young:
                # The age is taken after the read, because the time may have been up by then.
                if not self.is_readable(member, each.revision) and (age := self.age_days(each.earliest)) < RETENTION_DAYS:
                    self.violate("history does not expire early", f"{member} lacks revision {each.revision} after {age:.1f} days")

    def archive_metric(self, name):
        return metrics(self.cluster.archiver_addr)[f"kuberaft_archive_{name}"]

    def check_archive(self, is_idle):
        """docs/archive.md: it follows the log, takes a base each day, and keeps only what its retention needs."""
        promise = "the archive keeps up"
        for name, days in ("success_timestamp_seconds", 1), ("base_timestamp_seconds", 2):
            if not self.eventually(promise, lambda name=name, days=days: self.age_days(self.archive_metric(name)) < days):
                self.violate(promise, f"its {name} is {self.age_days(self.archive_metric(name)):.1f} days ago")
        # How many objects it writes depends on the machine's speed, so they are judged by their age and not counted.
        promise = "the archive expires"
        if is_idle:
            # The last objects are needed for as long as the cluster has their state, so their age counts from the end of that.
            self.objects_seen.clear()
        if not self.eventually(promise, lambda: not self.overdue_objects()):
            self.violate(promise, f"it still has {', '.join(self.overdue_objects()[:2])}")

    def overdue_objects(self):
        names = [name for _, _, names in os.walk(self.cluster.archive) for name in names]
        self.objects_seen = {name: self.objects_seen.get(name, self.clock.now()) for name in names}
        return [name for name, seen in self.objects_seen.items() if self.age_days(seen) > OBJECT_DAYS_MAX]

    def check_restores(self, is_idle):
        """docs/archive.md: the archive covers its retention. After idle days, it and the newest backup have all keys."""
        promise = "backups and the archive can be restored"
        # A day less, because the archiver goes on removing objects while the command reads them.
        oldest = [each for each in self.overwrites if self.age_days(each.earliest) < ARCHIVE_DAYS - 1][:1]
        try:
            for each in oldest:
                self.cluster.export(self.cluster.archive, DATA, f"--to-revision={each.revision}")
            for location in (self.cluster.backups, self.cluster.archive) if is_idle else ():
                self.compare_keys(promise, location.name, self.cluster.export(location, DATA))
        except Failed as error:
            self.violate(promise, error)
        if gaps := self.archive_metric("gaps_total"):
            self.violate(promise, f"the archive has had {gaps:.0f} gaps")

    def report(self):
        return "\n".join(f"{promise}: broken {len(seen)} times\n" + "\n".join(f"    {each}" for each in seen[:EXAMPLES])
                         for promise, seen in self.violations.items())

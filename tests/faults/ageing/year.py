"""The schedule. Every quarter is the same, so that two of them can be compared."""

import itertools
import random
import time

from harness.wait import repeating

from . import usage
from .clocks import SHIFTS_PER_DAY
from .oracle import DATA, Oracle, Overwrite

QUARTER_WEEKS = 13
# By the week of the quarter, from 0.
IMPORT_WEEK = 0
RENEWALS = {1: "client", 5: "peer"}
AUTHORITY_WEEK = 10
REPLACEMENT_WEEK = 2
IDLE_WEEKS = (7, 8, 11)
# From this week on, the history of the import has expired.
FIRST_COMPARED_WEEK = 5

STANDING_LOCK = "app/locks/standing"
ROLLOUT_LOCK = "app/locks/rollout"
LONG_LEASE_DAYS = 30
BATCH_KEYS = 200
IMPORT_KEYS = 500
IMPORT_ROUNDS = 80
LEASES_PER_ROUND = 10_000
WARM_UP_ROUNDS = 20
# Memory rises with the obsolete records of a member's state, and falls when it rewrites that, at 16 MiB of them (docs/disk.md).
# So many rounds span one such cycle.
CYCLE_ROUNDS = 20
# What a live lease counts against the memory quota (docs/develop/api.md). A revoked one counts nothing, and must take less.
LEASE_BYTES = 33
# DECISIONS.md: freed memory returns to the system after about a second.
FREEING_S = 1.2


class Year:
    def __init__(self, cluster, application):
        self.cluster = cluster
        self.clock = cluster.clock
        self.application = application
        self.oracle = Oracle(cluster)
        self.random = random.Random(0)
        self.long_lease_s = round(LONG_LEASE_DAYS * self.clock.day_s)
        self.shift_ends = (self.oracle.began + shift * self.clock.day_s / SHIFTS_PER_DAY for shift in itertools.count(1))
        self.writes = 0
        # What the processes held at the end of each week.
        self.weekly_usage = []
        # By member: the memory that each revoked lease has kept.
        self.bytes_per_lease = {}
        application.call("watch", DATA)
        application.call("lock", STANDING_LOCK, self.long_lease_s)

    def pass_week(self, week):
        quarter, place = divmod(week, QUARTER_WEEKS)
        is_idle = place in IDLE_WEEKS
        began = self.clock.now()
        if place == IMPORT_WEEK:
            self.run_import()
        if place in RENEWALS:
            self.cluster.renew(RENEWALS[place])
        if place == AUTHORITY_WEEK:
            self.cluster.replace_authority()
        if place == REPLACEMENT_WEEK:
            self.under_load(lambda: self.cluster.replace(self.cluster.members[quarter % 3]))
        if not is_idle:
            # Unlike the other keys, it is never written again.
            self.put({f"{DATA}weeks/{week}": "kept"})
        for _ in range(7):
            yesterdays_index = self.cluster.last_index()
            self.pass_day(is_idle)
        self.cluster.wait_until_ready()
        self.weekly_usage.append(self.usage_at_rest())
        self.oracle.check_restores(is_idle)
        if is_idle:
            if not self.oracle.check_idle_time_is_logged(yesterdays_index):
                # Without that entry, a restarted member distrusts an entry that is a day later than its last, for three election
                # timeouts. That would end the run, and hide whatever else is broken.
                self.work()
            self.oracle.note_idle_restart(began)
            self.restart_in_turn()
        else:
            self.under_load(self.restart_in_turn)
        self.oracle.check_keys()
        self.oracle.check_elections()

    def pass_day(self, is_idle):
        for _ in range(SHIFTS_PER_DAY):
            self.clock.advance_to(next(self.shift_ends))
            # Each member must hear from the leader between two jumps, or they would add up to an election timeout.
            for member in self.cluster.members:
                self.cluster.read(member, f"/v1/kv?prefix={DATA}&count_only")
            self.oracle.check_lock(self.application, STANDING_LOCK)
            if not is_idle:
                self.work()
        if not is_idle:
            self.run_nightly_batch()
        self.cluster.back_up()
        self.oracle.check_watch(self.application)
        self.oracle.check_history()
        self.oracle.check_elections()
        self.oracle.check_archive(is_idle)

    def put(self, entries):
        for (key, value), revision in zip(entries.items(), self.application.send("put", list(entries.items())), strict=True):
            self.oracle.acknowledge(revision, key, value)
        self.writes += len(entries)
        return revision

    def work(self):
        """Makes a few writes of each kind."""
        key, value = f"{DATA}jobs/{self.random.randrange(20)}", str(self.writes)
        earliest = self.clock.now()
        revision = self.put({key: value})
        self.oracle.overwrites.append(Overwrite(revision - 1, earliest, self.clock.now()))
        report = f"{DATA}report"
        self.oracle.acknowledge(self.application.call("put_locked", STANDING_LOCK, report, value), report, value)
        self.oracle.acknowledge(self.application.call("delete", key), key, None)
        self.writes += 2

    def run_nightly_batch(self):
        """Overwrites small and large values, which members store differently, while it holds a lock and long leases."""
        self.application.call("lock", "app/locks/batch", self.long_lease_s)
        self.application.call("grant", 50, self.long_lease_s)
        self.put({f"{DATA}batch/{n}": self.random.randbytes(1000 if n % 10 == 0 else 50).hex() for n in range(BATCH_KEYS)})
        self.application.call("revoke")
        self.application.call("unlock", "app/locks/batch")

    def run_import(self):
        """Leaves about 20 MiB of history in small values.

        A member rewrites its state at 16 MiB of obsolete records (docs/disk.md), and its memory rises until then. The daily load
        takes most of a year to get there, so two quarters would be at different points of that cycle. When this history expires,
        all members rewrite, in the same week of each quarter.
        """
        for _ in range(IMPORT_ROUNDS):
            self.put({f"{DATA}import/{n}": self.random.randbytes(240).hex() for n in range(IMPORT_KEYS)})
            self.oracle.check_watch(self.application)

    def restart_in_turn(self):
        for member in self.cluster.members:
            self.cluster.restart(member)

    def under_load(self, operation):
        # No clock jumps meanwhile, so this lock can have an everyday TTL.
        self.application.call("lock", ROLLOUT_LOCK, 30)
        with repeating(self.work, 0.1):
            operation()
        self.oracle.check_lock(self.application, ROLLOUT_LOCK)
        self.application.call("unlock", ROLLOUT_LOCK)

    def usage_at_rest(self):
        """Returns the lowest of several samples, so that a request or a checkpoint under way does not count."""
        samples = []
        for _ in range(6):
            time.sleep(0.25)
            samples.append(usage.measure(self.cluster, self.application))
        return usage.lowest(samples)

    def run_lease_batch(self):
        """Grants and revokes many long leases, without a restart.

        The weekly restarts free whatever a process has leaked, so the quarters cannot show that. Here, the same keys and leases
        are left after every round, so a member's least memory must be the same in two successive cycles.
        """
        sizes = {member: [] for member in self.cluster.members}
        for _ in range(WARM_UP_ROUNDS + 2 * CYCLE_ROUNDS):
            self.application.call("grant", LEASES_PER_ROUND, self.long_lease_s)
            # docs/guarantees.md: members look at their leases every 250 ms. They might never notice a shorter one.
            time.sleep(0.3)
            self.application.call("revoke")
            time.sleep(FREEING_S)
            for member, mib in sizes.items():
                mib.append(usage.memory_mib(member.process))
        for member, mib in sizes.items():
            before, after = min(mib[WARM_UP_ROUNDS:-CYCLE_ROUNDS]), min(mib[-CYCLE_ROUNDS:])
            self.bytes_per_lease[member] = kept = (after - before) * 2**20 / (CYCLE_ROUNDS * LEASES_PER_ROUND)
            if kept >= LEASE_BYTES:
                self.oracle.violate("revoked leases take no memory", f"{member} grew from {before:.0f} to {after:.0f} MiB")
        self.oracle.check_lock(self.application, STANDING_LOCK)
        self.oracle.check_elections()

    def quarters(self):
        """Returns the median usage of each quarter that has reached its compared weeks."""
        firsts = range(0, len(self.weekly_usage), QUARTER_WEEKS)
        quarters = (self.weekly_usage[first + FIRST_COMPARED_WEEK:first + QUARTER_WEEKS] for first in firsts)
        return [usage.typical(weeks) for weeks in quarters if weeks]

    def check_growth(self):
        """Compares the last whole quarter with the second. In the first, the history and the log still fill up."""
        quarters = self.quarters()[:len(self.weekly_usage) // QUARTER_WEEKS]
        if len(quarters) >= 4:
            for name, before in quarters[1].items():
                if usage.has_grown(name, before, after := quarters[-1][name]):
                    self.oracle.violate("nothing grows", f"{name} rose from {before:.1f} in the second quarter to {after:.1f}")

    def table(self):
        quarters = self.quarters()
        lines = [f"{'quarter':28}" + "".join(f"{number + 1:8}" for number in range(len(quarters)))]
        for name in quarters[0] if quarters else ():
            lines.append(f"{name:28}" + "".join(f"{each[name]:8.{int('MiB' in name)}f}" for each in quarters))
        if self.bytes_per_lease:
            lines.append("bytes per revoked lease: " + ", ".join(f"{m} {kept:.0f}" for m, kept in self.bytes_per_lease.items()))
        return "\n".join(lines)

package clients

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// holders records what the cluster has promised to clients with leases and locks.
type holders struct {
	sync.Mutex
	livesUntil map[string]time.Duration // by the key of a lease
	locked     [][2]time.Duration
}

// holdLease renews a lease a few times and lets it expire. Its time counts from the last request that was acknowledged.
func (h *holders) holdLease(t *testing.T, ctx context.Context, client calls) {
	const ttl = 3
	until := now() + ttl*time.Second
	lease, err := client.grant(ctx, ttl)
	if err != nil {
		return
	}
	key := fmt.Sprint("lease/", lease)
	_, err = client.put(ctx, key, "", lease)
	isStored := err == nil
	for left := rand.IntN(8); left > 0 && err == nil; left-- {
		time.Sleep(rand.N(2 * time.Second))
		asked := now()
		if err = client.renew(ctx, lease); err == nil {
			until = asked + ttl*time.Second
		}
	}
	if strings.Contains(fmt.Sprint(err), "lease not found") && now() < until {
		t.Errorf("%s was not found %v before its end", key, until-now())
	}
	if isStored {
		h.Lock()
		defer h.Unlock()
		h.livesUntil[key] = until
	}
}

func (h *holders) holdLock(ctx context.Context, client calls) {
	const ttl = 5
	until := now() + ttl*time.Second
	ctx, cancel := context.WithTimeout(ctx, ttl*time.Second)
	defer cancel()
	lease, err := client.grant(ctx, ttl)
	if err != nil {
		return
	}
	// The context above may have ended. Then all others would wait for the lease to expire.
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), ttl*time.Second)
		defer cancel()
		client.revoke(ctx, lease)
	}()
	err = client.lock(ctx, lease)
	if acquired := now(); err == nil && acquired < until {
		time.Sleep(rand.N(100 * time.Millisecond))
		h.Lock()
		defer h.Unlock()
		h.locked = append(h.locked, [2]time.Duration{acquired, min(now(), until)})
	}
}

func (h *holders) check(t *testing.T, watchers []*watcher) {
	check(t, unless(len(h.livesUntil) > 0 && len(h.locked) > 1, "too few leases or locks were held"))
	margin := stuck
	for key, until := range h.livesUntil {
		for _, w := range watchers {
			margin = min(margin, w.deleted[key]-until)
			check(t, unless(margin >= 0, "%s was deleted at %v, but promised until %v", key, w.deleted[key], until))
		}
	}
	slices.SortFunc(h.locked, func(a, b [2]time.Duration) int { return cmp.Compare(a[0], b[0]) })
	for i, next := range h.locked[1:] {
		check(t, unless(h.locked[i][1] <= next[0], "the lock was held twice: %v and %v", h.locked[i], next))
	}
	t.Logf("%d leases expired, the earliest %v after its time; %d locks, none held twice", len(h.livesUntil), margin, len(h.locked))
}

func killInTurn(t *testing.T, c cluster) {
	kills, term := 0, c[0].status(t).RaftTerm
	for end, ticks := now()+*duration, time.Tick(5*time.Second); now() < end && !t.Failed(); kills++ {
		<-ticks
		victim := c[rand.IntN(len(c))]
		cluster{victim}.kill(t)
		time.Sleep(rand.N(2 * time.Second))
		victim.start(t)
	}
	c.waitUntilReady(t)
	t.Logf("%d kills, %d terms", kills, c[0].status(t).RaftTerm-term)
}

func waitForExpiry(t *testing.T, client *clientv3.Client, prefix string) {
	waitFor(t, "leases to expire", func(context.Context) error {
		left := list(t, client, prefix, clientv3.WithCountOnly()).Count
		return unless(left == 0, "%d keys are left", left)
	})
}

func TestKillOne(t *testing.T) {
	t.Setenv("ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL", "100ms")
	c := startKuberaft(t, *underTLS)
	load, held, never := newWorkers(t), holders{livesUntil: map[string]time.Duration{}}, *duration+time.Hour
	var writers []*writer
	var watchers []*watcher
	use := func(connect func() calls) {
		w, locker := &writer{name: len(writers), client: connect(), known: map[string]string{}}, connect()
		writers = append(writers, w)
		load.repeat(50*time.Millisecond, w.step)
		load.repeat(100*time.Millisecond, func(ctx context.Context) { held.holdLock(ctx, locker) })
		for range 3 {
			client := connect()
			load.repeat(time.Second, func(ctx context.Context) { held.holdLease(t, ctx, client) })
		}
	}
	checkRustWatcher := c.rustClient(t).watch(t)
	use(func() calls { return c.rustClient(t) })
	// Three Go clients stay with one node each, and two use all nodes.
	for _, nodes := range []cluster{c[:1], c[1:2], c[2:], c, c} {
		client := goCalls{nodes.client(t)}
		use(func() calls { return client })
		watchers = append(watchers, startWatcher(t, nodes.client(t), never), startWatcher(t, nodes.client(t), 3*time.Second))
	}
	killInTurn(t, c)
	load.stop()

	client := c.client(t)
	waitForExpiry(t, client, "lease/")
	last, err := client.Put(within(t, stuck), lastKey, "")
	check(t, err)
	// This one reads the history as it is stored after all crashes.
	history := checkWatchers(t, append(watchers, startWatcher(t, client, never)))
	checkRustWatcher(history)
	var operations []operation
	for _, w := range writers {
		hasWritten := slices.ContainsFunc(w.operations, func(op operation) bool { return op.wrote })
		check(t, unless(hasWritten, "client %d wrote nothing", w.name))
		operations = append(operations, w.operations...)
	}
	checkLinearizable(t, operations, history)
	held.check(t, watchers)
	c.checkHashes(t, last.Header.Revision)
}

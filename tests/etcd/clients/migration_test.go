package clients

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// busyEtcd starts an etcd with a client that writes and deletes. The returned function waits for 100 more changes.
func busyEtcd(t *testing.T) (*node, *workers, func()) {
	source := startEtcd(t, false)[0]
	client, load := source.client(t), newWorkers(t)
	lease := must(client.Grant(t.Context(), 3600))
	must(client.Put(t.Context(), "leased", "v", clientv3.WithLease(lease.ID)))
	var changes atomic.Int64
	load.repeat(5*time.Millisecond, func(context.Context) {
		i := changes.Add(1)
		put, deletion := clientv3.OpPut(fmt.Sprint("key/", i), fmt.Sprint(i)), clientv3.OpDelete(fmt.Sprint("key/", i/3))
		if _, err := client.Txn(within(t, stuck)).Then(put, deletion).Commit(); err != nil {
			t.Error(err)
		}
	})
	return source, load, func() {
		wanted := changes.Load() + 100
		waitFor(t, "changes", func(context.Context) error { return unless(changes.Load() > wanted, "too few") })
	}
}

// The steps of docs/move-from-etcd/migration.md, "With a mirror".
func TestMigrationByMirror(t *testing.T) {
	source, load, waitForChanges := busyEtcd(t)
	c := startKuberaft(t, false)
	target := c.find(t, false)
	waitForChanges()
	mirror := spawn(t, source.etcdctl("make-mirror", target.url)...)
	waitForChanges()
	waitForMarker := func(value string) {
		succeed(t, source.etcdctl("put", "migration", value)...)
		waitFor(t, "the mirror", func(context.Context) error {
			return unless(strings.Contains(succeed(t, target.etcdctl("get", "migration")...), value), "it is behind")
		})
	}
	waitForMarker("copying")
	waitForChanges()
	load.stop()
	waitForMarker("done")
	mirror.end(syscall.SIGTERM)

	expected := succeed(t, source.etcdctl("get", "", "--prefix", "--hex")...)
	check(t, unless(succeed(t, target.etcdctl("get", "", "--prefix", "--hex")...) == expected, "the copy differs"))
	check(t, unless(list(t, target.client(t), "leased").Kvs[0].Lease == 0, "the docs say that a mirror drops leases"))
	succeed(t, target.etcdctl("del", "migration")...)
	c.checkHashes(t, target.status(t).Header.Revision)
	t.Logf("%d keys are equal", strings.Count(expected, "\n")/2)
}

// The steps of docs/move-from-etcd/migration.md, "With a snapshot".
func TestMigrationBySnapshot(t *testing.T) {
	source, load, waitForChanges := busyEtcd(t)
	waitForChanges()
	load.stop()
	revision := list(t, source.client(t), "leased").Header.Revision
	file, data := filepath.Join(t.TempDir(), "etcd.db"), filepath.Join(t.TempDir(), "data")
	succeed(t, source.etcdctl("snapshot", "save", file)...)
	succeed(t, kuberaft, "import-etcd", file, "--name=1", "--data-dir", data)
	target := &node{name: "1", address: freeAddress()}
	target.url = "http://" + target.address
	spawn(t, kuberaft, "serve", "--name=1", "--data-dir", data, "--client-addr", target.address, "--peer-addr", freeAddress())
	cluster{target}.waitUntilReady(t)
	hash := func(n *node) string {
		return strings.TrimPrefix(succeed(t, n.etcdctl("endpoint", "hashkv", "--rev", fmt.Sprint(revision))...), n.url)
	}
	check(t, unless(hash(source) == hash(target), "the hashes differ: %s, %s", hash(source), hash(target)))
	leases := succeed(t, target.etcdctl("lease", "list")...)
	check(t, unless(leases == succeed(t, source.etcdctl("lease", "list")...), "the leases differ: %s", leases))
}

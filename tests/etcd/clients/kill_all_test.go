package clients

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The keys of a folder are written together and deleted together.
const folderKeys = 16

func fillFolder(folder string, options ...clientv3.OpOption) (puts []clientv3.Op) {
	for i := range folderKeys {
		puts = append(puts, clientv3.OpPut(fmt.Sprint(folder, "/", i), folder, options...))
	}
	return puts
}

// acknowledged is what must survive a crash of all nodes.
type acknowledged struct {
	generations                     [4]atomic.Int64
	revision, compacted             atomic.Int64
	transactions, compactions, held atomic.Int64
	isAlive                         sync.Map // by lease; absent if its revocation had no answer
}

// move deletes an owner's folder and writes its next one, in one transaction.
func (a *acknowledged) move(ctx context.Context, client *clientv3.Client, owner int) {
	prefix, next := fmt.Sprintf("moved/%d/", owner), a.generations[owner].Load()+1
	folder := fmt.Sprintf("%s%09d", prefix, next)
	// A repetition of a transaction without an answer must not bring back an older folder.
	isNewest := clientv3.Compare(clientv3.Version(folder+"0"), "=", 0).WithRange(clientv3.GetPrefixRangeEnd(prefix))
	ops := append(fillFolder(folder), clientv3.OpDelete(prefix, clientv3.WithRange(folder)))
	if answer, err := client.Txn(ctx).If(isNewest).Then(ops...).Commit(); err == nil {
		a.generations[owner].Store(next)
		a.revision.Store(answer.Header.Revision)
		a.transactions.Add(1)
	}
}

func (a *acknowledged) compact(ctx context.Context, client *clientv3.Client) {
	revision := a.revision.Load() - 20
	if _, err := client.Compact(ctx, revision); err == nil && revision > 1 {
		a.compacted.Store(revision)
		a.compactions.Add(1)
	}
}

// lease fills a folder under a new lease, which then expires, is revoked, or stays.
func (a *acknowledged) lease(ctx context.Context, client *clientv3.Client) {
	kind, ttl := "short/", int64(1)
	if rand.IntN(4) == 0 {
		kind, ttl = "long/", 1e6
	}
	lease, err := client.Grant(ctx, ttl)
	if err != nil {
		return
	}
	if _, err = client.Txn(ctx).Then(fillFolder(fmt.Sprint(kind, lease.ID), clientv3.WithLease(lease.ID))...).Commit(); err != nil {
		return
	}
	if a.held.Add(1); ttl == 1 {
		return
	}
	if rand.IntN(10) == 0 {
		a.isAlive.Store(lease.ID, true)
	} else if _, err = client.Revoke(ctx, lease.ID); err == nil {
		a.isAlive.Store(lease.ID, false)
	}
}

// completeFolders checks that nothing is half applied, and returns the folders' names.
func completeFolders(t *testing.T, rows []*mvccpb.KeyValue) map[string]int {
	sizes, revisions, owners := map[string]int{}, map[string]int64{}, map[string]bool{}
	for _, row := range rows {
		folder := path.Dir(string(row.Key))
		if string(row.Value) != folder || sizes[folder] > 0 && revisions[folder] != row.ModRevision {
			t.Fatalf("%v was not written with the rest of its folder", row)
		}
		sizes[folder], revisions[folder] = sizes[folder]+1, row.ModRevision
	}
	for folder, size := range sizes {
		check(t, unless(size == folderKeys, "%s has %d keys", folder, size))
		owner := path.Dir(folder)
		check(t, unless(path.Dir(owner) != "moved" || !owners[owner], "%s has two folders", owner))
		owners[owner] = true
	}
	return sizes
}

func (a *acknowledged) check(t *testing.T, n *node) {
	client, ctx := n.client(t), within(t, stuck)
	defer client.Close()
	present := list(t, client, "")
	folders := completeFolders(t, present.Kvs)
	check(t, unless(present.Header.Revision >= a.revision.Load(), "the revision fell to %d", present.Header.Revision))
	for owner := range a.generations {
		wanted, found := int(a.generations[owner].Load()), 0
		for _, row := range list(t, client, fmt.Sprintf("moved/%d/", owner)).Kvs {
			found = must(strconv.Atoi(path.Base(string(row.Value))))
		}
		check(t, unless(found == wanted || found == wanted+1, "owner %d has folder %d instead of %d", owner, found, wanted))
	}
	for id, isAlive := range a.isAlive.Range {
		check(t, unless(folders[fmt.Sprint("long/", id)] > 0 == isAlive, "lease %d: alive should be %v", id, isAlive))
		if isAlive == true {
			lease, err := client.TimeToLive(ctx, id.(clientv3.LeaseID), clientv3.WithAttachedKeys())
			check(t, unless(err == nil && len(lease.Keys) == folderKeys, "lease %d: %v, %v", id, lease, err))
		}
	}
	// A later compaction may have had no answer, so the node says where its history begins.
	oldest := (<-client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1))).CompactRevision
	check(t, unless(oldest >= a.compacted.Load(), "the compaction at %d is lost: %d", a.compacted.Load(), oldest))
	completeFolders(t, list(t, client, "", clientv3.WithRev(oldest)).Kvs)
	_, err := client.Get(ctx, "k", clientv3.WithRev(oldest-1))
	check(t, unless(errors.Is(err, rpctypes.ErrCompacted), "a read of compacted history: %v", err))
}

func (a *acknowledged) crashUnderLoad(t *testing.T, c cluster) {
	client, load, compactions := c.client(t), newWorkers(t), a.compactions.Load()
	defer client.Close()
	defer load.stop()
	for owner := range a.generations {
		load.repeat(10*time.Millisecond, func(ctx context.Context) { a.move(ctx, client, owner) })
		load.repeat(25*time.Millisecond, func(ctx context.Context) { a.lease(ctx, client) })
	}
	load.repeat(100*time.Millisecond, func(ctx context.Context) { a.compact(ctx, client) })
	waitFor(t, "a compaction", func(context.Context) error { return unless(a.compactions.Load() > compactions, "none") })
	time.Sleep(rand.N(3 * time.Second))
	c.kill(t)
}

func TestKillAll(t *testing.T) {
	t.Setenv("KUBERAFT_CHECKPOINT_INTERVAL", "300ms") // so that crashes hit checkpoints, too
	c := startKuberaft(t, *underTLS)
	a, crashes := &acknowledged{}, 0
	for end := now() + *duration; now() < end; crashes++ {
		a.crashUnderLoad(t, c)
		for _, n := range c {
			n.start(t)
		}
		c.waitUntilReady(t)
		for _, n := range c {
			a.check(t, n)
		}
		c.checkHashes(t, c[0].status(t).Header.Revision)
	}
	waitForExpiry(t, c.client(t), "short/")
	t.Logf("%d crashes of all nodes, %d transactions, %d compactions, %d leases: nothing lost or half applied",
		crashes, a.transactions.Load(), a.compactions.Load(), a.held.Load())
}

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Longer than a run, so that no lease ends or becomes idle in it.
const ttlSeconds = 7200

func plain(name string, workers int, repeated func(c *cluster, worker int)) feature {
	return feature{name, workers, func(c *cluster) operation { return func(worker int) { repeated(c, worker) } }}
}

func grant(c *cluster, count int) (leases []etcd.LeaseID) {
	for range count {
		leases = append(leases, must(c.Grant(ctx, ttlSeconds)).ID)
	}
	return leases
}

// withLeases is a feature whose workers have a lease each.
func withLeases(name string, workers int, repeated func(*cluster, etcd.LeaseID)) feature {
	return feature{name, workers, func(c *cluster) operation {
		leases := grant(c, workers)
		return func(worker int) { repeated(c, leases[worker]) }
	}}
}

func locking(name string, workers int, lockOf func(worker int) string) feature {
	return feature{name, workers, func(c *cluster) operation {
		var sessions []*concurrency.Session
		for range workers {
			sessions = append(sessions, must(concurrency.NewSession(c.Client, concurrency.WithTTL(ttlSeconds))))
		}
		return func(worker int) {
			mutex := concurrency.NewMutex(sessions[worker], lockOf(worker))
			check(mutex.Lock(ctx))
			check(mutex.Unlock(ctx))
		}
	}}
}

// queueing sends the requests by which a Mutex joins a long queue, and then empties the queue.
func queueing(waiters int) feature {
	const workers = 64
	return feature{fmt.Sprintf("Lock: %d waiters join its queue", waiters), 1, func(c *cluster) operation {
		leases := grant(c, waiters)
		return func(int) {
			var group sync.WaitGroup
			for share := range slices.Chunk(leases, waiters/workers) {
				group.Go(func() {
					for _, lease := range share {
						put := etcd.OpPut(fmt.Sprintf("/queue/%x", uint64(lease)*0x9e3779b97f4a7c15), "", etcd.WithLease(lease))
						joined := must(c.Txn(ctx).Then(put, etcd.OpGet("/queue/", etcd.WithFirstCreate()...)).Commit())
						must(c.Get(ctx, "/queue/", append(etcd.WithLastCreate(), etcd.WithMaxCreateRev(joined.Header.Revision-1))...))
					}
				})
			}
			group.Wait()
			expect(int(must(c.Delete(ctx, "/queue/", etcd.WithPrefix())).Deleted), waiters)
		}
	}}
}

func posting(name, path string, body map[string][]byte, needed keys) feature {
	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
	text := string(must(json.Marshal(body)))
	return needed.using(name, 16, func(c *cluster, worker int) {
		response := must(client.Post(c.Endpoints()[worker%len(c.pids)]+path, "application/json", strings.NewReader(text)))
		defer response.Body.Close()
		must(io.Copy(io.Discard, response.Body))
		expect(response.StatusCode, http.StatusOK)
	})
}

func put(c *cluster, worker int) { must(c.Put(ctx, "/own/"+strconv.Itoa(worker), random(128))) }

func renew(c *cluster, lease etcd.LeaseID) { must(c.KeepAliveOnce(ctx, lease)) }

func coordination() []feature {
	return []feature{
		locking("Lock that is free", 16, func(worker int) string { return "/free/" + strconv.Itoa(worker) }),
		locking("Lock with few contenders", 16, func(int) string { return "/few" }),
		locking("Lock with many contenders", 256, func(int) string { return "/many" }),
		queueing(2000 * *scale),
		plain("Counter by STM", 8, func(c *cluster, _ int) {
			must(concurrency.NewSTM(c.Client, func(stm concurrency.STM) error {
				// A missing key counts as 0.
				count, _ := strconv.Atoi(stm.Get("/counter"))
				stm.Put("/counter", strconv.Itoa(count+1))
				return nil
			}))
		}),
		plain("Lease: grant, put and revoke", 16, func(c *cluster, worker int) {
			lease := grant(c, 1)[0]
			must(c.Put(ctx, "/leased/"+strconv.Itoa(worker), "", etcd.WithLease(lease)))
			must(c.Revoke(ctx, lease))
		}),
		withLeases("Lease: a lone renewal", 1, renew),
		withLeases("Lease: renewals", 16, renew),
		withLeases("Lease: time to live", 16, func(c *cluster, lease etcd.LeaseID) { must(c.TimeToLive(ctx, lease)) }),
		plain("New watch", 16, func(c *cluster, worker int) {
			watching, cancel := context.WithCancel(ctx)
			defer cancel()
			created := <-c.Watch(watching, "/quiet/"+strconv.Itoa(worker), etcd.WithCreatedNotify())
			check(created.Err())
		}),
		plain("New connection", 4, func(c *cluster, worker int) {
			client := connect(c.Endpoints()[worker%len(c.pids)])
			defer client.Close()
			must(client.Get(ctx, "none"))
		}),
		plain("Member list", 4, func(c *cluster, _ int) { must(c.MemberList(ctx)) }),
	}
}

func features() []feature {
	small := keys{prefix: "/small/", count: 100_000 * *scale, valueBytes: 64, perRevision: batch}
	objects := keys{prefix: "/objects/", count: 20_000 * *scale, valueBytes: 3000, perRevision: batch}
	large := keys{prefix: "/large/", count: 20 * *scale, valueBytes: 1_000_000, perRevision: 1}
	changed := keys{prefix: "/changed/", count: 10_000 * *scale, valueBytes: 1000, perRevision: batch}
	events := keys{prefix: "/events/", count: 20_000 * *scale, valueBytes: 600, perRevision: 1}
	doomed := keys{prefix: "/doomed/", count: 10_000 * *scale, valueBytes: 600, perRevision: batch}
	return append(coordination(),
		plain("Put", 64, put),
		plain("Transaction of 100 puts", 4, func(c *cluster, worker int) {
			var puts []etcd.Op
			for i := range batch {
				puts = append(puts, etcd.OpPut(fmt.Sprintf("/batch/%d/%d", worker, i), random(100)))
			}
			must(c.Txn(ctx).Then(puts...).Commit())
		}),
		small.listing("Count of small keys", 0, etcd.WithCountOnly()),
		small.listing("First 10 small keys", 10, etcd.WithLimit(10)),
		small.listing("Newest small key", 1, etcd.WithLastRev()...),
		small.listing("List of small keys", small.count),
		objects.listing("List of objects", objects.count),
		objects.listing("List of objects, keys only", objects.count, etcd.WithKeysOnly()),
		objects.using("Pages of objects", 1, func(c *cluster, _ int) { objects.page(c, 0) }),
		feature{"Pages at a revision before three updates of each key", 1, func(c *cluster) operation {
			changed.fill(c)
			revision := changed.write(c)
			changed.write(c)
			changed.write(c)
			return func(int) { changed.page(c, revision) }
		}},
		objects.using("Get of an object", 16, func(c *cluster, _ int) { expect(len(must(c.Get(ctx, objects.any())).Kvs), 1) }),
		small.using("Serializable get", 16, func(c *cluster, _ int) { must(c.Get(ctx, small.any(), etcd.WithSerializable())) }),
		large.using("Get of 1 MB", 4, func(c *cluster, _ int) { expect(len(must(c.Get(ctx, large.any())).Kvs), 1) }),
		objects.using("Transaction of 100 gets", 4, func(c *cluster, _ int) {
			var gets []etcd.Op
			for range batch {
				gets = append(gets, etcd.OpGet(objects.any()))
			}
			must(c.Txn(ctx).Then(gets...).Commit())
		}),
		objects.using("Update with the previous value", 16, func(c *cluster, _ int) {
			must(c.Put(ctx, objects.any(), random(objects.valueBytes), etcd.WithPrevKV()))
		}),
		events.using("Watch: replay of events", 1, func(c *cluster, _ int) { events.replay(c, events.fill(c)) }),
		feature{"Watch: replay with previous values", 1, func(c *cluster) operation {
			events.fill(c)
			after := events.write(c)
			return func(int) { events.replay(c, after, etcd.WithPrevKV()) }
		}},
		posting("JSON: get", "/v3/kv/range", map[string][]byte{"key": []byte(small.name(0))}, small),
		posting("JSON: put", "/v3/kv/put", map[string][]byte{"key": []byte("json"), "value": []byte(random(200))}, small),
		posting("JSON: list of a namespace", "/v3/kv/range",
			map[string][]byte{"key": []byte("/small/namespace-007/"), "range_end": []byte("/small/namespace-0070")}, small),
		plain("Write keys and delete their prefix", 1, func(c *cluster, _ int) {
			doomed.write(c)
			expect(int(must(c.Delete(ctx, doomed.prefix, etcd.WithPrefix())).Deleted), doomed.count)
		}),
		feature{"Snapshot", 1, func(c *cluster) operation {
			must(c.Compact(ctx, must(c.Put(ctx, "compacted", "")).Header.Revision, etcd.WithCompactPhysical()))
			return func(int) {
				snapshot := must(c.Snapshot(ctx))
				defer snapshot.Close()
				must(io.Copy(io.Discard, snapshot))
			}
		}},
	)
}

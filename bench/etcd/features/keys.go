package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	mathrand "math/rand"
	"sync"

	etcd "go.etcd.io/etcd/client/v3"
)

const (
	batch    = 100
	pageKeys = 500
	writers  = 32
)

func random(size int) string {
	value := make([]byte, size)
	must(rand.Read(value))
	return string(value)
}

func expect(found, expected int) {
	if found != expected {
		log.Panicf("expected %d, found %d", expected, found)
	}
}

// A set of keys with one prefix.
type keys struct {
	prefix                         string
	count, valueBytes, perRevision int
}

func (k keys) name(i int) string {
	return fmt.Sprintf("%snamespace-%03d/name-%07d", k.prefix, i%100, i)
}

func (k keys) any() string { return k.name(mathrand.Intn(k.count)) }

// write returns the revision before its first.
func (k keys) write(c *cluster) int64 {
	before := must(c.Get(ctx, "none")).Header.Revision
	var group sync.WaitGroup
	for writer := range writers {
		group.Go(func() {
			for first := writer * k.perRevision; first < k.count; first += writers * k.perRevision {
				var puts []etcd.Op
				for i := first; i < min(first+k.perRevision, k.count); i++ {
					puts = append(puts, etcd.OpPut(k.name(i), random(k.valueBytes)))
				}
				must(c.Txn(ctx).Then(puts...).Commit())
			}
		})
	}
	group.Wait()
	return before
}

// fill writes the keys unless an earlier feature has.
func (k keys) fill(c *cluster) int64 {
	if _, found := c.filled[k.prefix]; !found {
		c.filled[k.prefix] = k.write(c)
	}
	return c.filled[k.prefix]
}

// using is a feature that needs the keys.
func (k keys) using(name string, workers int, repeated func(c *cluster, worker int)) feature {
	return feature{name, workers, func(c *cluster) operation {
		k.fill(c)
		return func(worker int) { repeated(c, worker) }
	}}
}

// listing is a feature that repeats one range over the keys, which returns so many of them.
func (k keys) listing(name string, returned int, options ...etcd.OpOption) feature {
	return k.using(name, 1, func(c *cluster, _ int) {
		expect(len(must(c.Get(ctx, k.prefix, append(options, etcd.WithPrefix())...)).Kvs), returned)
	})
}

// page lists the keys as an API server does. Revision 0 is that of the first page.
func (k keys) page(c *cluster, revision int64) {
	from, seen := k.prefix, 0
	for more := true; more; {
		end := etcd.WithRange(etcd.GetPrefixRangeEnd(k.prefix))
		page := must(c.Get(ctx, from, end, etcd.WithLimit(pageKeys), etcd.WithRev(revision)))
		if revision == 0 {
			revision = page.Header.Revision
		}
		seen += len(page.Kvs)
		from, more = string(page.Kvs[len(page.Kvs)-1].Key)+"\x00", page.More
	}
	expect(seen, k.count)
}

// replay watches the keys from a revision on, until it has an event for each.
func (k keys) replay(c *cluster, after int64, options ...etcd.OpOption) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := c.Watch(watching, k.prefix, append(options, etcd.WithPrefix(), etcd.WithRev(after+1))...)
	for received := 0; received < k.count; {
		response := <-responses
		check(response.Err())
		received += len(response.Events)
	}
}

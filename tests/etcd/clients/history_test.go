package clients

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

var origin = time.Now()

// now is the monotonic clock of all clients.
func now() time.Duration { return time.Since(origin) }

// operation is a get, a put or a compare-and-swap of one key. No value is written twice.
type operation struct {
	kind, key, value, expected string
	called, returned           time.Duration
	isUnknown, wrote           bool
	revision, version          int64
}

type writer struct {
	name       int
	client     calls
	known      map[string]string
	operations []operation
}

func (w *writer) step(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	key := fmt.Sprint("register/", rand.IntN(4))
	op := operation{kind: []string{"get", "put", "swap"}[rand.IntN(3)], key: key, expected: w.known[key],
		value: fmt.Sprint(w.name, "-", len(w.operations)), called: now()}
	var err error
	switch op.kind {
	case "get":
		if op.value, err = w.client.get(ctx, key); err != nil {
			return
		}
	case "put":
		op.revision, err = w.client.put(ctx, key, op.value, 0)
	case "swap":
		op.revision, err = w.client.swap(ctx, key, op.expected, op.value)
	}
	op.isUnknown, op.wrote = err != nil, op.revision > 0
	op.returned, w.known[key] = now(), op.value
	w.operations = append(w.operations, op)
}

type register struct {
	value   string
	version int64
}

var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		before, op := state.(register), input.(operation)
		switch matches := before.version > 0 && before.value == op.expected; {
		case op.kind == "get":
			return op.value == before.value, before
		case !op.wrote:
			return !matches, before
		default:
			return (op.kind == "put" || matches) && op.version == before.version+1, register{op.value, op.version}
		}
	},
}

// checkLinearizable uses the store's history to decide whether a write without an answer took effect.
func checkLinearizable(t *testing.T, operations []operation, history []*clientv3.Event) {
	stored, byKey, unknown := map[string]*mvccpb.KeyValue{}, map[string][]porcupine.Operation{}, 0
	for _, event := range history {
		if value := string(event.Kv.Value); value != "" {
			check(t, unless(stored[value] == nil, "%s was applied twice", value))
			stored[value] = event.Kv
		}
	}
	for _, op := range operations {
		row := stored[op.value]
		if op.isUnknown {
			if unknown++; row == nil {
				continue
			}
			op.wrote, op.returned = true, math.MaxInt64
		} else if op.wrote && row.GetModRevision() != op.revision || op.kind == "swap" && !op.wrote && row != nil {
			t.Fatalf("the client saw %+v, but the history has %v", op, row)
		}
		op.version = row.GetVersion()
		byKey[op.key] = append(byKey[op.key], porcupine.Operation{Input: op, Call: int64(op.called), Return: int64(op.returned)})
	}
	check(t, unless(len(stored) > 0, "nothing was written"))
	for key, ops := range byKey {
		result := porcupine.CheckOperationsTimeout(registerModel, ops, stuck)
		check(t, unless(result == porcupine.Ok, "linearizability of %s: %s", key, result))
	}
	t.Logf("%d operations are linearizable; %d of them had no answer", len(operations), unknown)
}

// The write of this key ends all watchers.
const lastKey = "last"

// watcher records all changes of all keys.
type watcher struct {
	events   []*clientv3.Event
	deleted  map[string]time.Duration
	complete int64 // the last revision of an event or of a progress report
	failure  error // fails the test at its end, so that the other checks still run
	ended    chan error
}

// startWatcher relies on clientv3 to resume after a broken connection. In addition, it opens a new watch in each interval.
func startWatcher(t *testing.T, client *clientv3.Client, interval time.Duration) *watcher {
	w := &watcher{deleted: map[string]time.Duration{}, complete: 1, ended: make(chan error, 1)}
	go func() {
		for t.Context().Err() == nil {
			ctx, cancel := context.WithTimeout(t.Context(), interval)
			isLast, err := w.follow(ctx, client)
			cancel()
			if isLast || err != nil {
				w.ended <- err
				return
			}
		}
	}()
	return w
}

func (w *watcher) follow(ctx context.Context, client *clientv3.Client) (bool, error) {
	// A stream of its own: the client may still be closing the previous one.
	stream := clientv3.NewWatcher(client)
	defer stream.Close()
	answers := stream.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(w.complete+1), clientv3.WithProgressNotify())
	for answer := range answers {
		if answer.Err() != nil && ctx.Err() == nil {
			w.failure = answer.Err()
			time.Sleep(100 * time.Millisecond)
			return false, nil
		}
		before := w.complete
		if answer.IsProgressNotify() {
			w.complete = max(before, answer.Header.Revision)
		}
		for _, event := range answer.Events {
			revision := event.Kv.ModRevision
			if revision <= before || revision < w.complete || revision > w.complete+1 {
				return false, fmt.Errorf("a watcher saw revision %d after %d", revision, w.complete)
			}
			w.events, w.complete = append(w.events, event), revision
			if event.Type == mvccpb.DELETE {
				w.deleted[string(event.Kv.Key)] = now()
			} else if string(event.Kv.Key) == lastKey {
				return true, nil
			}
		}
	}
	w.failure = cmp.Or(w.failure, unless(ctx.Err() != nil, "the watch ended without a reason"))
	return false, nil
}

// checkWatchers returns the history that all watchers saw.
func checkWatchers(t *testing.T, watchers []*watcher) []*clientv3.Event {
	for i, w := range watchers {
		select {
		case err := <-w.ended:
			check(t, err)
		case <-time.After(stuck):
			t.Fatalf("watcher %d did not receive the last write", i)
		}
		if w.failure != nil {
			t.Errorf("clientv3 did not resume watcher %d: %v", i, w.failure)
		}
		first := watchers[0].events
		check(t, unless(len(w.events) == len(first), "watcher %d saw %d of %d events", i, len(w.events), len(first)))
		for at, event := range w.events {
			if event.Type != first[at].Type || !proto.Equal(event.Kv, first[at].Kv) {
				t.Fatalf("watcher %d saw %v instead of %v", i, event, first[at])
			}
		}
	}
	t.Logf("%d watchers saw the same %d events, in order and without a gap", len(watchers), len(watchers[0].events))
	return watchers[0].events
}

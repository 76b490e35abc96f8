package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
)

// guard starts an ordinary client that writes, reads and watches, and that must not see an error. The returned function
// checks it once more while the attacker is still connected, and checks the node's memory.
func guard(t *testing.T, n *node, riseMiBMax int) func() {
	client, ctx := n.client(t), within(t, 3*stuck)
	events := client.Watch(ctx, "bystander", clientv3.WithCreatedNotify())
	<-events
	// Large enough to need a share of the memory for answers.
	value := strings.Repeat("v", 32<<10)
	var slowest time.Duration
	var failure error
	round := func(context.Context) {
		if failure != nil {
			return
		}
		began := time.Now()
		_, putError := client.Put(ctx, "bystander", value)
		_, getError := client.Get(ctx, "bystander")
		if failure = errors.Join(putError, getError); failure == nil {
			failure = unless(len((<-events).Events) == 1, "its watch missed a write")
		}
		slowest = max(slowest, time.Since(began))
	}
	checkMemory, bystander := n.boundMemory(t, riseMiBMax), newWorkers(t)
	bystander.repeat(200*time.Millisecond, round)
	return func() {
		bystander.stop()
		round(ctx)
		t.Logf("the slowest round of another client took %v", slowest)
		checkMemory()
		check(t, unless(failure == nil, "another client was harmed: %v", failure))
	}
}

// nested encodes transactions within each other. It writes back to front, because each length depends on what follows.
func nested(depth int) []byte {
	var message []byte
	for range depth {
		for _, field := range []protowire.Number{4, 2} { // RequestOp.request_txn, TxnRequest.success
			head := protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.BytesType), uint64(len(message)))
			slices.Reverse(head)
			message = append(message, head...)
		}
	}
	slices.Reverse(message)
	return prefixed(len(message), message)
}

func listsOfPods(count int) []byte {
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: allPods}}
	return encoded(&pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{read}, count)})
}

func TestHostileMessages(t *testing.T) {
	n, put, txn := startTarget(t), kvService+"Put", kvService+"Txn"
	for _, c := range []struct {
		name, path string
		body       []byte
		code       codes.Code
		text       string
	}{
		{"no message", put, nil, codes.Internal, "exactly one complete message"},
		{"truncated prefix", put, []byte{0, 0}, codes.Internal, "exactly one complete message"},
		{"truncated message", put, prefixed(100, []byte{10, 1}), codes.Internal, "exactly one complete message"},
		{"truncated watch", watchCall, prefixed(100, []byte{10, 1}), codes.Internal, "Unexpected EOF"},
		{"message of 4 GiB", put, prefixed(math.MaxUint32, nil), codes.Internal, "exactly one complete message"},
		{"watch of 4 GiB", watchCall, prefixed(math.MaxUint32, nil), codes.OutOfRange, "too large"},
		{"field of 4 GiB", put, prefixed(6, []byte{10, 255, 255, 255, 255, 15}), codes.Internal, "failed to decode"},
		{"value of 3 MiB", put, encoded(&pb.PutRequest{Key: []byte("k"), Value: make([]byte, 3<<20)}),
			codes.InvalidArgument, "request is too large"},
		{"20 levels", txn, nested(20), codes.InvalidArgument, "nested"},
		{"1,000 levels", txn, nested(1000), codes.Internal, "recursion limit"},
		{"100,000 levels", txn, nested(100000), codes.InvalidArgument, "too many operations"},
		{"129 operations", txn, listsOfPods(129), codes.InvalidArgument, "too many operations"},
		{"a million operations", txn, prefixed(2e6, bytes.Repeat([]byte{0x12, 0}, 1e6)),
			codes.InvalidArgument, "too many operations"},
		{"compressed", put, []byte{1, 0, 0, 0, 0}, codes.Unimplemented, "gzip"},
		{"unknown method", kvService + "Nothing", prefixed(0, nil), codes.Unimplemented, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer guard(t, n, 64)()
			for range 10 {
				got := status.Convert(n.call(t, c.path, c.body, io.Discard))
				check(t, unless(got.Code() == c.code && strings.Contains(got.Message(), c.text), "%.300s", got))
			}
		})
	}
}

func TestHostileFrames(t *testing.T) {
	n := startTarget(t)
	defer guard(t, n, 64)()
	for i := range 200 {
		absurd := n.dialFrames(t)
		absurd.socket.Write([]byte{255, 255, 255, 0, 0, 0, 0, 0, 1}) // DATA of 16 MiB
		outcome := absurd.outcome()
		check(t, unless(outcome == "FRAME_SIZE_ERROR", "a frame of 16 MiB: %s", outcome))

		// The message and its frame are incomplete. Half of these connections stay open.
		truncated := n.dialFrames(t)
		check(t, truncated.begin(1, kvService+"Put"))
		check(t, truncated.WriteData(1, false, prefixed(1<<20, nil)))
		truncated.socket.Write([]byte{0, 16, 0, 0, 0, 0, 0, 0, 1, 10, 1}[:1+i%11])
		if i%2 == 0 {
			truncated.socket.Close()
		}
	}
}

// A request of some hundred bytes asks for 960 MB. The node may answer or refuse.
func TestHostileHugeAnswer(t *testing.T) {
	n := startWithPods(t)
	defer guard(t, n, 256)()
	err := n.call(t, kvService+"Txn", listsOfPods(16), io.Discard)
	t.Logf("status: %v", status.Code(err))
	check(t, unless(err == nil || status.Code(err) == codes.ResourceExhausted, "%v", err))
}

func TestHostileNeverReads(t *testing.T) {
	history := &pb.WatchCreateRequest{Key: allPods.Key, RangeEnd: allPods.RangeEnd, StartRevision: 1}
	deletion := &pb.WatchCreateRequest{Key: allPods.Key, RangeEnd: allPods.RangeEnd, PrevKv: true}
	for _, c := range []struct {
		name, path string
		body       []byte
	}{
		{"Range", kvService + "Range", encoded(allPods)},
		{"RangeStream", kvService + "RangeStream", encoded(allPods)},
		{"Txn", kvService + "Txn", listsOfPods(1)},
		{"WatchOfHistory", watchCall, encoded(create(history))},
		{"WatchOfDeletion", watchCall, encoded(create(deletion))},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := startWithPods(t)
			defer guard(t, n, 256)()
			var clients sync.WaitGroup
			for range 20 {
				clients.Go(func() {
					if response, err := n.open(t, c.path, c.body); err != nil {
						t.Error(err)
					} else {
						response.Body.Read(make([]byte, 1)) // the answer has begun
					}
				})
			}
			clients.Wait()
			// One revision that holds all 60 MB for a watcher with prev_kv. A watcher that reads receives it in full.
			client, ctx := n.client(t), within(t, stuck)
			deleted, err := client.Delete(ctx, "pods/", clientv3.WithPrefix())
			check(t, err)
			seen := <-client.Watch(ctx, "pods/", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(deleted.Header.Revision))
			check(t, unless(len(seen.Events) == 10000, "%d of 10,000 deletions: %v", len(seen.Events), seen.Err()))
		})
	}
}

func waitForWatchers(t *testing.T, n *node, count int) {
	waitFor(t, "the node to release watchers", func(ctx context.Context) error {
		metrics, err := httpGet(ctx, n.tlsConfig(), n.url+"/metrics")
		return unless(strings.Contains(metrics, fmt.Sprintf("_watchers %d\n", count)), "there are not %d: %v", count, err)
	})
}

// All rounds together exceed the node's memory for watchers, so a leak would show as a refusal.
func TestHostileManyWatches(t *testing.T) {
	n := startTarget(t)
	defer guard(t, n, 256)()
	for range 6 {
		t.Run("100,000", func(t *testing.T) {
			stream := watchKeys(t, n, "key/", 100000)
			_, err := n.client(t).Put(within(t, stuck), "key/99999", "v")
			check(t, err)
			answer, err := stream.Recv()
			check(t, err)
			check(t, unless(answer.WatchId == 99999 && len(answer.Events) == 1, "the last watcher saw %v", answer))
			t.Logf("memory: %d MiB", n.memoryMiB(t, "VmRSS"))
		})
		waitForWatchers(t, n, 1)
	}
}

func TestHostileResets(t *testing.T) {
	n := startTarget(t)
	defer guard(t, n, 64)()
	watch, outcomes := encoded(create(&pb.WatchCreateRequest{Key: []byte("k")})), map[string]int{}
	for resets := 0; resets < 50000; {
		f, outcome := n.dialFrames(t), make(chan string)
		go func() { outcome <- f.outcome() }()
		for stream := uint32(1); stream < 2000 && f.begin(stream, watchCall) == nil; stream += 2 {
			f.WriteData(stream, false, watch)
			f.WriteRSTStream(stream, http2.ErrCodeCancel)
			resets++
		}
		f.WritePing(false, [8]byte{})
		got := <-outcome
		check(t, unless(slices.Contains([]string{"served", "closed", "ENHANCE_YOUR_CALM"}, got), "the connection: %s", got))
		outcomes[got]++
		f.socket.Close()
	}
	t.Logf("connections: %v", outcomes)
	waitForWatchers(t, n, 1)
}

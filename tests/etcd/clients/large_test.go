package clients

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var allPods = &pb.RangeRequest{Key: []byte("pods/"), RangeEnd: []byte("pods0")}

// startWithPods returns a node with 10,000 values of 6 kB: one page of a list in a large Kubernetes cluster.
func startWithPods(t *testing.T) *node {
	t.Setenv("KUBERAFT_ANSWER_MEMORY", "32MiB") // as with a memory limit of 1 GiB, whatever this machine has
	n := startTarget(t)
	client := n.client(t)
	for batch := range 100 {
		var puts []clientv3.Op
		for i := range 100 {
			key := fmt.Sprintf("pods/%05d", batch*100+i)
			puts = append(puts, clientv3.OpPut(key, strings.Repeat(key, 600)))
		}
		waitFor(t, "a write", func(ctx context.Context) error {
			_, err := client.Txn(ctx).Then(puts...).Commit()
			return err
		})
	}
	return n
}

func TestLargeLists(t *testing.T) {
	n := startWithPods(t)
	pods := list(t, n.client(t), "pods/").Kvs
	check(t, unless(len(pods) == 10000, "%d keys", len(pods)))
	for _, pod := range pods {
		check(t, unless(string(pod.Value) == strings.Repeat(string(pod.Key), 600), "%s has a wrong value", pod.Key))
	}
	for _, method := range []string{"Range", "RangeStream"} {
		t.Run(method, func(t *testing.T) {
			defer n.boundMemory(t, 256)()
			alone := crc32.NewIEEE()
			check(t, n.call(t, kvService+method, encoded(allPods), alone))
			var clients sync.WaitGroup
			var refused atomic.Int64
			began, cpu := time.Now(), n.cpuTime()
			for range 100 {
				clients.Go(func() {
					sum := crc32.NewIEEE()
					err := n.call(t, kvService+method, encoded(allPods), sum)
					if errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
						refused.Add(1)
					} else if err != nil || sum.Sum32() != alone.Sum32() {
						t.Errorf("the answer differs from that of a single client: %v", err)
					}
				})
			}
			clients.Wait()
			t.Logf("100 lists took %v, and %v of the node's CPU", time.Since(began), n.cpuTime()-cpu)
			check(t, unless(refused.Load() == 0, "%d clients were refused: too many requests", refused.Load()))
		})
	}
}

func create(request *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}
}

// watchKeys opens a connection with one stream, and returns when it has a watcher for each of so many keys.
func watchKeys(t *testing.T, n *node, prefix string, count int) pb.Watch_WatchClient {
	stream, err := pb.NewWatchClient(n.client(t).ActiveConnection()).Watch(within(t, 3*stuck))
	check(t, err)
	var sender sync.WaitGroup
	sender.Go(func() {
		for i := range count {
			stream.Send(create(&pb.WatchCreateRequest{Key: fmt.Append(nil, prefix, i)}))
		}
	})
	for range count {
		answer, err := stream.Recv()
		check(t, err)
		check(t, unless(answer.Created && !answer.Canceled, "the watcher was refused: %v", answer))
	}
	sender.Wait()
	return stream
}

// requestProgress returns the revision up to which the stream is complete.
func requestProgress(stream pb.Watch_WatchClient) (int64, error) {
	stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	for {
		if answer, err := stream.Recv(); err != nil || answer.WatchId == clientv3.InvalidWatchID {
			return answer.GetHeader().GetRevision(), err
		}
	}
}

// The load of three API servers of Kubernetes while consistent reads wait for their caches.
func TestLargeProgress(t *testing.T) {
	n := startTarget(t)
	defer n.boundMemory(t, 256)()
	var streams []pb.Watch_WatchClient
	for i := range 1000 {
		streams = append(streams, watchKeys(t, n, fmt.Sprintf("kind/%d/", i), 3))
	}
	var written atomic.Int64
	client := n.client(t)
	newWorkers(t).repeat(20*time.Millisecond, func(ctx context.Context) {
		if put, err := client.Put(ctx, fmt.Sprintf("kind/%d/0", written.Load()%1000), "v"); err == nil {
			written.Store(put.Header.Revision)
		}
	})
	var clients sync.WaitGroup
	waits, began, cpu := make([]time.Duration, 300*100), time.Now(), n.cpuTime()
	for i, stream := range streams[:300] {
		clients.Go(func() {
			ticks := time.Tick(100 * time.Millisecond)
			for round := range 100 {
				<-ticks
				known, asked := written.Load(), time.Now()
				if revision, err := requestProgress(stream); err != nil || revision < known {
					t.Errorf("progress is %d after a write at %d: %v", revision, known, err)
					return
				}
				waits[i*100+round] = time.Since(asked)
			}
		})
	}
	clients.Wait()
	slices.Sort(waits)
	t.Logf("%d progress requests in %v: median %v, p99 %v; the node used %d %% of a core", len(waits), time.Since(began),
		waits[len(waits)/2], waits[len(waits)*99/100], 100*(n.cpuTime()-cpu)/time.Since(began))
}

// clientv3 sends all renewals that are due at once, each in a small frame of its own.
func TestLargeKeepAlive(t *testing.T) {
	const renewals = 10000
	client, ctx := startTarget(t).client(t), within(t, stuck)
	lease, err := client.Grant(ctx, 600)
	check(t, err)
	stream, err := pb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(ctx)
	check(t, err)
	go func() {
		for range renewals {
			stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)})
		}
	}()
	for range renewals {
		answer, err := stream.Recv()
		check(t, unless(answer.GetTTL() == lease.TTL, "%v, %v", answer, err))
	}
}

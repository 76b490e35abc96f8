package robustness

import (
	"context"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

const (
	largeKeys = 8
	// kuberaft keeps smaller values, which are all that the suite writes, in memory.
	largeBytesMin = 512
)

// withLargeValues adds one client to the traffic, which writes large values and reads them, also at earlier revisions.
type withLargeValues struct {
	traffic.Traffic
	connect func() *client.RecordingClient
	once    sync.Once
}

func (w *withLargeValues) RunKeyValueLoop(ctx context.Context, c *client.RecordingClient, param traffic.RunTrafficLoopParam) {
	var added sync.WaitGroup
	defer added.Wait()
	w.once.Do(func() { added.Go(func() { useLargeValues(ctx, w.connect(), param) }) })
	w.Traffic.RunKeyValueLoop(ctx, c, param)
}

func useLargeValues(ctx context.Context, c *client.RecordingClient, param traffic.RunTrafficLoopParam) {
	defer c.Close()
	revisions := []int64{0}
	for pause(ctx, param.Finish, 100*time.Millisecond) {
		ctx, cancel := context.WithTimeout(ctx, 3*traffic.RequestTimeout)
		value := fmt.Sprintf("%0*d", largeBytesMin+rand.Intn(1024), param.IDs.NewRequestID())
		if response, err := c.Put(ctx, fmt.Sprint("large/", rand.Intn(largeKeys)), value); err == nil {
			revisions = append(revisions, response.Header.Revision)
		}
		for _, revision := range []int64{0, revisions[max(0, len(revisions)-1-rand.Intn(largeKeys))]} {
			c.Get(ctx, "large/", clientv3.WithPrefix(), clientv3.WithRev(revision))
		}
		cancel()
	}
}

// pause returns false if the traffic ends first.
func pause(ctx context.Context, finish <-chan struct{}, duration time.Duration) bool {
	select {
	case <-time.After(duration):
		return true
	case <-finish:
	case <-ctx.Done():
	}
	return false
}

// countValueReads misses the reads of processes that a fault has ended.
func (r *round) countValueReads() {
	for _, m := range r.cluster.Procs {
		response, err := http.Get(m.Config().ClientURL + "/metrics")
		if err != nil {
			continue
		}
		text, _ := io.ReadAll(response.Body)
		response.Body.Close()
		_, sample, _ := strings.Cut(string(text), "\nkuberaft_storage_value_reads_total ")
		var count int
		fmt.Sscan(sample, &count)
		r.Counts["values from disk"] += count
	}
}

package robustness

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
)

// One member, no fault. A client opens and cancels watches of a key that is being written, and keeps
// another watch on the same stream.
func TestCancelWhileWriting(t *testing.T) {
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithClusterSize(1), e2e.WithDataDirPath(*folder))
	require.NoError(t, err)
	defer cluster.Close()
	c, err := clientv3.New(clientv3.Config{Endpoints: cluster.EndpointsGRPC(), Logger: zap.NewNop()})
	require.NoError(t, err)
	defer c.Close()
	ctx, stop := context.WithTimeout(t.Context(), 25*time.Second)
	defer stop()
	for range 8 {
		go func() {
			for ctx.Err() == nil {
				c.Put(ctx, "k", "v")
			}
		}()
		go func() {
			for ctx.Err() == nil {
				brief, cancel := context.WithCancel(ctx)
				<-c.Watch(brief, "k", clientv3.WithCreatedNotify())
				cancel()
			}
		}()
	}
	start := time.Now()
	for answer := range c.Watch(ctx, "other") {
		t.Logf("the other watch received: %v", answer.Err())
	}
	panics := strings.Count(strings.Join(cluster.Procs[0].Logs().Lines(), ""), "panicked")
	t.Logf("after %.0f s: %d panics, the other watch ended early: %v", time.Since(start).Seconds(), panics, ctx.Err() == nil)
	require.True(t, panics == 0 && ctx.Err() != nil)
}

package robustness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/raft/v3/raftpb"
)

// When a leader is killed. "Fenced" is the part of the phase "promoting" in which etcd's alarm stands.
var moments = []string{"Shadow", "Forwarding", "Promoting", "Fenced", "Promoted"}

// migration is the fault of a round in which the cluster follows an etcd, and takes over from it.
type migration struct {
	source      *e2e.EtcdProcessCluster
	moment      string
	killsSource bool
	// The clients of etcd leave before the promotion, after which they would read stale data.
	leave  chan struct{}
	direct sync.WaitGroup
}

func newMigration(number int) (*migration, fault) {
	m := &migration{moment: moments[number/2%len(moments)], killsSource: number%2 == 1, leave: make(chan struct{})}
	name := m.moment + "KillLeader"
	if m.killsSource {
		name = m.moment + "KillEtcdLeader"
	}
	return m, fault{name: name, members: 3, own: m.run}
}

func (m *migration) startSource(r *round) {
	config := e2e.NewConfig(e2e.WithClusterSize(3), e2e.WithBasePort(e2e.EtcdProcessBasePort+100), e2e.WithKeepDataDir(true),
		e2e.WithDataDirPath(filepath.Join(*folder, "source")))
	config.Logger = r.lg
	var err error
	m.source, err = e2e.InitEtcdProcessCluster(r.t, config)
	require.NoError(r.t, err)
	for _, member := range m.source.Procs {
		member.Config().ExecPath = *follow
	}
	require.NoError(r.t, m.source.Start(r.t.Context()))
}

func (m *migration) run(r *round, ctx context.Context, _ []member) error {
	stay := func(moment string) error {
		if moment == m.moment {
			if err := r.doIn(ctx, m.victims(r), killed(0, 1)); err != nil {
				return err
			}
		}
		return r.awaitRevisions(ctx, 40, r.cluster.Procs)
	}
	err := errors.Join(stay("Shadow"), r.follow(ctx, "forward"), stay("Forwarding"))
	close(m.leave)
	m.direct.Wait()
	if err == nil && (m.moment == "Promoting" || m.moment == "Fenced") {
		err = r.doIn(ctx, m.victims(r), m.interruptPromotion)
	}
	if err != nil {
		return err
	}
	return errors.Join(r.follow(ctx, "promote", "--yes"), stay("Promoted"))
}

func (m *migration) victims(r *round) *e2e.EtcdProcessCluster {
	if m.killsSource {
		return m.source
	}
	return r.cluster
}

// interruptPromotion pauses etcd until the leader is dead, because a promotion is otherwise too short to hit.
func (m *migration) interruptPromotion(r *round, ctx context.Context, members []member) error {
	signalSource := func(signal func(member) error) {
		for _, each := range m.source.Procs {
			if each.IsRunning() {
				signal(each)
			}
		}
	}
	url := r.cluster.Procs[0].Config().ClientURL + "/v1/follow"
	for !post(url, `{"action":"promote"}`) && ctx.Err() == nil {
		time.Sleep(50 * time.Millisecond)
	}
	if m.moment == "Fenced" {
		m.awaitFence(ctx)
	}
	signalSource(member.Pause)
	if phase(url) != "promoting" {
		r.Name += " (late)"
	}
	r.kill(ctx, members[0])
	signalSource(member.Resume)
	time.Sleep(time.Duration(rand.Int63n(int64(2 * r.timeout))))
	return r.revive(ctx, members[0])
}

func (m *migration) awaitFence(ctx context.Context) {
	for isFenced := false; !isFenced && ctx.Err() == nil; {
		call(ctx, m.source.Procs[0], func(ctx context.Context, c *clientv3.Client) (s *pb.StatusResponse, err error) {
			for err == nil && !isFenced {
				s, err = pb.NewMaintenanceClient(c.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
				isFenced = strings.Contains(strings.Join(s.GetErrors(), ""), pb.AlarmType_CORRUPT.String())
			}
			return s, err
		})
	}
}

func post(url, body string) bool {
	response, err := http.Post(url, "application/json", strings.NewReader(body))
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func phase(url string) string {
	var status struct{ Phase string }
	if response, err := http.Get(url); err == nil {
		defer response.Body.Close()
		json.NewDecoder(response.Body).Decode(&status)
	}
	return status.Phase
}

func (r *round) follow(ctx context.Context, words ...string) error {
	words = slices.Concat([]string{"follow"}, words, []string{"--endpoints", strings.Join(r.cluster.EndpointsGRPC(), ",")})
	if text, err := exec.CommandContext(ctx, *kuberaft, words...).CombinedOutput(); err != nil {
		return fmt.Errorf("follow %s: %w: %s", words[1], err, text[max(0, len(text)-250):])
	}
	return nil
}

// atBothClusters adds a client of each of etcd's members to the traffic.
type atBothClusters struct {
	traffic.Traffic
	*migration
	connect func([]string) *client.RecordingClient
	once    sync.Once
}

func (b *atBothClusters) RunKeyValueLoop(ctx context.Context, c *client.RecordingClient, param traffic.RunTrafficLoopParam) {
	b.once.Do(func() {
		param := param
		param.Finish = b.leave
		for _, m := range b.source.Procs {
			b.direct.Go(func() {
				c := b.connect(m.EndpointsGRPC())
				defer c.Close()
				b.Traffic.RunKeyValueLoop(ctx, c, param)
			})
		}
	})
	b.Traffic.RunKeyValueLoop(ctx, c, param)
}

// RunCompactLoop stays behind the follower. The suite's loop can compact what that still lacks, which rightly stops it.
func (b *atBothClusters) RunCompactLoop(ctx context.Context, c *client.RecordingClient, param traffic.RunCompactLoopParam) {
	const keptRevisions = 30
	for last := int64(1); pause(ctx, param.Finish, 5*param.Period); {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		if s, err := c.Status(ctx, c.Endpoints()[0]); err == nil && s.Header.Revision-keptRevisions > last {
			last = s.Header.Revision - keptRevisions
			c.Compact(ctx, last)
		}
		cancel()
	}
}

// dropRefusals removes the writes that a shadow has refused. The validators would allow them to take effect at any later time.
func dropRefusals(h history) {
	for i := range h {
		h[i].KeyValue = slices.DeleteFunc(h[i].KeyValue, func(op porcupine.Operation) bool {
			request := op.Input.(model.EtcdRequest)
			return !request.IsRead() && strings.Contains(output(&op).Error, "code = FailedPrecondition")
		})
	}
}

// dropLateReads removes the reads that were served before the promotion, at a revision that etcd had compacted. A follower
// copies a compaction after later writes, and the validators insist on the order of etcd's log.
func dropLateReads(h history, source []model.EtcdRequest) (dropped int) {
	events := model.NewReplay(source).Events
	last := events[len(events)-1].Revision
	requestedAt := map[int64]int64{}
	for op, in := range requestsOf(h) {
		if in.Type == model.Compact {
			requestedAt[in.Compact.Revision] = op.Call
		}
	}
	isLate := func(op porcupine.Operation) bool {
		read := op.Input.(model.EtcdRequest).Range
		if read == nil || read.Revision == 0 || output(&op).Range == nil || output(&op).Revision > last {
			return false
		}
		return slices.ContainsFunc(source, func(in model.EtcdRequest) bool {
			return in.Type == model.Compact && in.Compact.Revision > read.Revision && requestedAt[in.Compact.Revision] < op.Return
		})
	}
	for i := range h {
		before := len(h[i].KeyValue)
		h[i].KeyValue = slices.DeleteFunc(h[i].KeyValue, isLate)
		dropped += before - len(h[i].KeyValue)
	}
	return dropped
}

// sourceRequests returns what etcd has applied. The suite's reader knows no alarms, so it gets a copy of the committed log
// without them, and without the requests that the fence has refused.
func (m *migration) sourceRequests(r *round) []model.EtcdRequest {
	r.kill(r.t.Context(), m.source.Procs...)
	var newest *raftpb.HardState
	var committed []*raftpb.Entry
	for _, member := range m.source.Procs {
		state, entries, err := report.ReadWAL(r.lg, member.Config().DataDirPath)
		require.NoError(r.t, err)
		if state.GetCommit() > newest.GetCommit() {
			newest = state
			committed = entries[:state.GetCommit()]
		}
	}
	fences := map[uint64]bool{}
	leases := leasesOfPuts{}
	for _, e := range committed {
		if e.GetType() != raftpb.EntryNormal {
			continue
		}
		var request pb.InternalRaftRequest
		require.NoError(r.t, proto.Unmarshal(e.Data, &request))
		switch request.Alarm.GetAction() {
		case pb.AlarmRequest_ACTIVATE:
			fences[request.Alarm.MemberID] = true
		case pb.AlarmRequest_DEACTIVATE:
			delete(fences, request.Alarm.MemberID)
		}
		if len(fences) > 0 || request.Alarm != nil || request.AuthStatus != nil || request.AuthUserList != nil || request.AuthRoleList != nil {
			e.Data = nil
		}
		leases.note(request.Txn)
	}
	if len(fences) == 0 {
		r.problem("etcd is not fenced at the end")
	}
	applied := filepath.Join(*folder, "source-applied")
	log, err := wal.Create(r.lg, datadir.ToWALDir(applied), nil)
	require.NoError(r.t, err)
	require.NoError(r.t, errors.Join(log.Save(newest, committed), log.Close()))
	requests, err := report.PersistedRequests(r.lg, []string{applied})
	require.NoError(r.t, err)
	leases.restore(requests)
	return requests
}

// leasesOfPuts holds what the suite's reader omits: the lease of a put inside a transaction, which is how a follower forwards
// every put. The traffic never repeats a value, so key and value identify a put.
type leasesOfPuts map[model.PutOptions]int64

func (l leasesOfPuts) note(txn *pb.TxnRequest) {
	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		if put := op.GetRequestPut(); put.GetLease() != 0 {
			l[model.PutOptions{Key: string(put.Key), Value: model.ToValueOrHash(string(put.Value))}] = put.Lease
		}
	}
}

func (l leasesOfPuts) restore(requests []model.EtcdRequest) {
	for _, request := range requests {
		if request.Txn == nil {
			continue
		}
		for _, ops := range [][]model.EtcdOperation{request.Txn.OperationsOnSuccess, request.Txn.OperationsOnFailure} {
			for i := range ops {
				if lease, ok := l[ops[i].Put]; ok {
					ops[i].Put.LeaseID = lease
				}
			}
		}
	}
}

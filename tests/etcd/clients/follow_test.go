package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	defaultConfigMaps = "/api/v1/namespaces/default/configmaps"
	sessionTTLSeconds = 15
)

// The address only goes into the certificates. With a version, kubeadm does not look one up.
const kubeadmConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {name: %s, criSocket: "unix:///nonexistent"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
certificatesDir: %s
`

// kubeadmCertificates returns a node's pki/etcd, with the API server's certificate as "client". It shares the CA of the others.
func kubeadmCertificates(t *testing.T, name string, others cluster) string {
	pki := t.TempDir()
	version := strings.TrimSpace(succeed(t, "kubeadm", "version", "-o", "short"))
	check(t, os.WriteFile(pki+"/config", fmt.Appendf(nil, kubeadmConfig, name, version, pki), 0o600))
	check(t, os.Mkdir(pki+"/etcd", 0o700))
	for _, suffix := range []string{".crt", ".key"} {
		check(t, os.Symlink(pki+"/apiserver-etcd-client"+suffix, pki+"/etcd/client"+suffix))
		if len(others) > 0 {
			check(t, os.Link(others[0].certificates+"/ca"+suffix, pki+"/etcd/ca"+suffix))
		}
	}
	for _, phase := range []string{"etcd-ca", "etcd-server", "etcd-peer", "etcd-healthcheck-client", "apiserver-etcd-client"} {
		succeed(t, "kubeadm", "init", "phase", "certs", phase, "--config", pki+"/config")
	}
	return pki + "/etcd"
}

func startKubeadmEtcd(t *testing.T) (c cluster) {
	for i := range 3 {
		pki := kubeadmCertificates(t, fmt.Sprint("n", i), c)
		c = append(c, newNode(t, i, pki, []string{etcdPath(), "--log-level=error", "--client-cert-auth",
			"--trusted-ca-file=" + pki + "/ca.crt", "--cert-file=" + pki + "/server.crt", "--key-file=" + pki + "/server.key"}))
	}
	for _, n := range c {
		n.launch(t, c, "new")
	}
	c.waitUntilReady(t)
	return c
}

// startShadow starts a member beside each of etcd's, with the manual's flags.
func startShadow(t *testing.T, source cluster) (c cluster) {
	var members []string
	for i, beside := range source {
		c = append(c, newNode(t, i, beside.certificates, nil))
		members = append(members, c[i].name+"/"+strings.TrimPrefix(c[i].peerURL, "http://"))
	}
	for _, n := range c {
		pki := n.certificates
		n.process = spawn(t, kuberaft, "serve", "--name", n.name, "--data-dir", n.data,
			"--initial-cluster", strings.Join(members, ","),
			"--peer-addr", strings.TrimPrefix(n.peerURL, "http://"), "--client-addr", n.address,
			"--peer-tls-cert", pki+"/peer.crt", "--peer-tls-key", pki+"/peer.key", "--peer-tls-ca", pki+"/ca.crt",
			"--client-tls-cert", pki+"/server.crt", "--client-tls-key", pki+"/server.key",
			"--client-tls-client-ca", pki+"/ca.crt",
			"--follow", "https://"+strings.Join(source.addresses(), ",https://"), "--follow-tls-ca", pki+"/ca.crt",
			"--follow-tls-cert", pki+"/healthcheck-client.crt", "--follow-tls-key", pki+"/healthcheck-client.key")
		t.Cleanup(func() { check(t, unless(!strings.Contains(n.output(), "panicked"), "%s panicked", n.name)) })
	}
	c.waitUntilReady(t)
	return c
}

func (n *node) follow(t *testing.T, words ...string) string {
	pki := n.certificates
	return succeed(t, slices.Concat([]string{"env", "KUBERAFT_TLS_CA=" + pki + "/ca.crt",
		"KUBERAFT_TLS_CERT=" + pki + "/healthcheck-client.crt", "KUBERAFT_TLS_KEY=" + pki + "/healthcheck-client.key",
		kuberaft, "follow"}, words, []string{"--endpoints", n.address})...)
}

// loadedServer is an API server with clients that create ConfigMaps, and never retry.
type loadedServer struct {
	apiServer
	writers *workers
}

type writeStatistics struct {
	sent    atomic.Int64
	mutex   sync.Mutex
	waiting []time.Duration
}

// report waits for more writes, and prints the longest since the last report.
func (w *writeStatistics) report(t *testing.T, period string) {
	t.Helper()
	wanted := w.sent.Load() + 100
	waitFor(t, "writes", func(context.Context) error { return unless(w.sent.Load() >= wanted, "too few") })
	w.mutex.Lock()
	defer w.mutex.Unlock()
	t.Logf("%s: the longest of %d writes took %v", period, len(w.waiting), slices.Max(w.waiting).Round(time.Millisecond))
	w.waiting = nil
}

func startLoadedServer(t *testing.T, store *node, writes *writeStatistics) loadedServer {
	s := loadedServer{startAPIServer(t, cluster{store}, "client"), newWorkers(t)}
	for _, path := range []string{"/readyz", "/api/v1/namespaces/default"} {
		waitFor(t, "the API server", func(ctx context.Context) error {
			status, text := s.ask(ctx, "GET", path, "")
			return unless(status == http.StatusOK, "%s", text)
		})
	}
	for range 2 {
		s.writers.repeat(80*time.Millisecond, func(context.Context) {
			body := fmt.Sprintf(`{"metadata":{"name":"m%d"},"data":{"k":"%01024d"}}`, writes.sent.Add(1), 0)
			began := time.Now()
			if status, text := s.ask(within(t, stuck), "POST", defaultConfigMaps, body); status != http.StatusCreated {
				t.Errorf("a write fails with %d: %s", status, text)
			}
			writes.mutex.Lock()
			defer writes.mutex.Unlock()
			writes.waiting = append(writes.waiting, time.Since(began))
		})
	}
	return s
}

// cacheLists returns how often each watch cache has listed its resource.
func (s apiServer) cacheLists(t *testing.T) []string {
	_, metrics := s.ask(within(t, stuck), "GET", "/metrics", "")
	counters := regexp.MustCompile(`(?m)^apiserver_watch_cache_initializations_total.*`).FindAllString(metrics, -1)
	check(t, unless(len(counters) > 0, "the API server does not count its lists"))
	return counters
}

type versioned struct {
	Metadata struct{ ResourceVersion string }
}

// countAdditions watches until it would have to list again. Like an informer, it resumes if it is dropped for being slow.
func (s apiServer) countAdditions(ctx context.Context, last versioned, added *atomic.Int64) error {
	for {
		url := s.url + defaultConfigMaps + "?watch=1&resourceVersion=" + last.Metadata.ResourceVersion
		request := must(http.NewRequestWithContext(ctx, "GET", url, nil))
		request.Header.Set("Authorization", "Bearer sesame")
		response, err := s.client.Do(request)
		if err != nil {
			return err
		}
		var event struct {
			Type   string
			Object versioned
		}
		for events := json.NewDecoder(response.Body); events.Decode(&event) == nil; added.Add(1) {
			if event.Type != "ADDED" {
				return fmt.Errorf("the watch ends with %s and the event %q", response.Status, event.Type)
			}
			last = event.Object
		}
		response.Body.Close()
	}
}

// watchWithoutRelist returns a function that checks that a watcher has seen all ConfigMaps, and that no cache has listed again.
func (s apiServer) watchWithoutRelist(t *testing.T) func(count int64) {
	var listed struct {
		versioned
		Items []struct{}
	}
	_, text := s.ask(within(t, stuck), "GET", defaultConfigMaps, "")
	check(t, json.Unmarshal([]byte(text), &listed))
	var added atomic.Int64
	added.Store(int64(len(listed.Items)))
	ended := make(chan error, 1)
	go func() { ended <- s.countAdditions(t.Context(), listed.versioned, &added) }()
	before := s.cacheLists(t)
	return func(count int64) {
		waitFor(t, "the watch", func(context.Context) error {
			if len(ended) > 0 {
				t.Fatal(<-ended)
			}
			return unless(added.Load() == count, "it has shown %d of %d ConfigMaps", added.Load(), count)
		})
		after := s.cacheLists(t)
		for _, counter := range before {
			check(t, unless(slices.Contains(after, counter), "a cache has listed again after %s", counter))
		}
		t.Logf("a watcher has seen all %d ConfigMaps, and none of %d caches has listed again", count, len(before))
	}
}

func newSession(t *testing.T, c cluster, options ...concurrency.SessionOption) *concurrency.Session {
	session, err := concurrency.NewSession(c.client(t), append(options, concurrency.WithTTL(sessionTTLSeconds))...)
	check(t, err)
	return session
}

// The steps of docs/live-migration.md, "A kubeadm control plane".
func TestFollowUnderAPIServers(t *testing.T) {
	need(t, "kube-apiserver", "--version")
	need(t, "kubeadm", "version")
	source := startKubeadmEtcd(t)
	writes := &writeStatistics{}
	servers := []loadedServer{startLoadedServer(t, source[0], writes), startLoadedServer(t, source[1], writes)}
	holder := newSession(t, source)
	lock := concurrency.NewMutex(holder, "lock")
	check(t, lock.Lock(within(t, stuck)))
	writes.report(t, "etcd alone")

	target := startShadow(t, source)
	writes.report(t, "seed and shadow")
	target[0].follow(t, "status")
	target[0].follow(t, "forward")

	// A new client, because SetEndpoints would leave the stream of keep-alives at etcd.
	holder.Orphan()
	holder = newSession(t, target, concurrency.WithLease(holder.Lease()))
	unrenewedExpiry := time.After((sessionTTLSeconds + 2) * time.Second)
	rival := concurrency.NewMutex(newSession(t, target), "lock")
	rivalResult := make(chan error, 1)
	go func() { rivalResult <- rival.Lock(t.Context()) }()
	latecomer := concurrency.NewMutex(newSession(t, target), "lock")
	attempts := newWorkers(t)
	attempts.repeat(200*time.Millisecond, func(context.Context) {
		if err := latecomer.TryLock(within(t, stuck)); !errors.Is(err, concurrency.ErrLocked) {
			t.Errorf("an attempt to take the held lock returns %v", err)
		}
	})

	var watches []func(int64)
	for i, old := range servers {
		old.writers.stop() // as a load balancer drains it
		old.end(syscall.SIGKILL)
		servers[i] = startLoadedServer(t, target[i], writes)
		writes.report(t, fmt.Sprint("move of API server ", i+1))
		watches = append(watches, servers[i].watchWithoutRelist(t))
	}
	<-unrenewedExpiry

	t.Log(target[0].follow(t, "promote", "--yes"))
	unrenewedExpiry = time.After((sessionTTLSeconds + 2) * time.Second)
	writes.report(t, "promotion")
	last := source.find(t, true).status(t).Header.Revision
	hashes := map[uint32][]string{}
	for _, n := range slices.Concat(source, target) {
		hash := must(n.client(t).HashKV(within(t, stuck), n.url, last)).Hash
		hashes[hash] = append(hashes[hash], n.url)
	}
	check(t, unless(len(hashes) == 1, "the hashes differ at revision %d: %v", last, hashes))
	t.Logf("all six members have the same hash at etcd's last revision, %d", last)
	source.kill(t)
	<-unrenewedExpiry
	writes.report(t, "kuberaft alone")

	attempts.stop()
	for _, s := range servers {
		s.writers.stop()
	}
	for _, checkWatch := range watches {
		checkWatch(writes.sent.Load())
	}
	isOwner := must(holder.Client().Txn(within(t, stuck)).If(lock.IsOwner()).Commit()).Succeeded
	check(t, unless(isOwner && list(t, holder.Client(), lock.Key()).Kvs[0].Lease == int64(holder.Lease()), "the lock is lost"))
	select {
	case <-holder.Done():
		t.Fatal("the holder's session has ended")
	case err := <-rivalResult:
		t.Fatalf("the rival has stopped waiting, with the error %v", err)
	default:
	}
	check(t, holder.Close())
	waitFor(t, "the rival", func(context.Context) error { return unless(len(rivalResult) > 0, "it lacks the released lock") })
	check(t, <-rivalResult)
}

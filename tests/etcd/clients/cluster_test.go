package clients

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	duration = flag.Duration("duration", time.Minute, "how long nodes are killed")
	atLeader = flag.Bool("leader", false, "use the leader instead of a follower")
	underTLS = flag.Bool("tls", false, "use TLS with client certificates")
	kuberaft = os.Getenv("KUBERAFT")
)

// cluster is three nodes of kuberaft or of etcd. Both start with the same flags.
type cluster []*node

type node struct {
	*process
	name, address, url, peerURL string
	certificates                string // a folder; empty without TLS
	data                        string
	program                     []string // with the flags that all nodes have
}

func startKuberaft(t *testing.T, hasTLS bool) cluster {
	return startCluster(t, hasTLS, kuberaft, "etcd")
}

func startEtcd(t *testing.T, hasTLS bool) cluster {
	return startCluster(t, hasTLS, etcdPath(), "--log-level=error")
}

func startCluster(t *testing.T, hasTLS bool, words ...string) (c cluster) {
	folder := ""
	if hasTLS {
		folder = issueCertificates(t)
		words = append(words, "--client-cert-auth", "--trusted-ca-file="+folder+"/ca.crt",
			"--cert-file="+folder+"/server.crt", "--key-file="+folder+"/server.key")
	}
	for i := range 3 {
		c = append(c, newNode(t, i, folder, words))
	}
	for _, n := range c {
		n.launch(t, c, "new")
	}
	c.waitUntilReady(t)
	return c
}

func newNode(t *testing.T, number int, certificates string, program []string) *node {
	n := &node{name: fmt.Sprint("n", number), address: freeAddress(), peerURL: "http://" + freeAddress(),
		certificates: certificates, data: filepath.Join(t.TempDir(), "data"), program: program}
	if n.url = "http://" + n.address; certificates != "" {
		n.url = "https://" + n.address
	}
	return n
}

// launch starts the node in a cluster whose state is "new" or "existing".
func (n *node) launch(t *testing.T, c cluster, state string) {
	var members []string
	for _, member := range c {
		members = append(members, member.name+"="+member.peerURL)
	}
	p := spawn(t, slices.Concat(n.program, []string{
		"--name=" + n.name, "--data-dir=" + n.data, "--initial-cluster-state=" + state,
		"--initial-cluster=" + strings.Join(members, ","), "--heartbeat-interval=100", "--election-timeout=1000",
		"--listen-client-urls=" + n.url, "--advertise-client-urls=" + n.url,
		"--listen-peer-urls=" + n.peerURL, "--initial-advertise-peer-urls=" + n.peerURL,
	})...)
	n.process = p
	t.Cleanup(func() { check(t, unless(!strings.Contains(p.output(), "panicked"), "%s panicked", n.name)) })
}

func issueCertificates(t *testing.T) string {
	folder := t.TempDir()
	for _, name := range []string{"ca", "server", "client"} {
		issue(t, folder, name)
	}
	return folder
}

// issue makes a certificate with this common name. The one named "ca" signs the others.
func issue(t *testing.T, folder, name string) {
	path := filepath.Join(folder, name)
	words := strings.Fields("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=" + name)
	words = append(words, "-keyout", path+".key", "-out", path+".crt")
	if name != "ca" {
		words = append(words, "-CA", folder+"/ca.crt", "-CAkey", folder+"/ca.key",
			"-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1")
	}
	succeed(t, words...)
}

func (n *node) tlsConfig() *tls.Config {
	at := n.certificates
	if at == "" {
		return nil
	}
	files := transport.TLSInfo{TrustedCAFile: at + "/ca.crt", CertFile: at + "/client.crt", KeyFile: at + "/client.key"}
	return must(files.ClientConfig())
}

// line is a command line of etcdctl or benchmark for this node.
func (n *node) line(program string, words ...string) []string {
	line := []string{program, "--endpoints=" + n.url}
	if at := n.certificates; at != "" {
		line = append(line, "--cacert="+at+"/ca.crt", "--cert="+at+"/client.crt", "--key="+at+"/client.key")
	}
	return append(line, words...)
}

func (n *node) etcdctl(words ...string) []string {
	return n.line(etcdctlPath(), words...)
}

func (n *node) client(t *testing.T) *clientv3.Client {
	return cluster{n}.client(t)
}

func (n *node) status(t *testing.T) *clientv3.StatusResponse {
	client := n.client(t)
	defer client.Close()
	status, err := client.Status(within(t, stuck), n.url)
	check(t, err)
	return status
}

func (c cluster) addresses() (addresses []string) {
	for _, n := range c {
		addresses = append(addresses, n.address)
	}
	return addresses
}

func (c cluster) client(t *testing.T) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: c.addresses(), TLS: c[0].tlsConfig(), Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// waitUntilReady waits until each node has all acknowledged writes and knows all nodes as voters.
func (c cluster) waitUntilReady(t *testing.T) {
	for _, n := range c {
		client := n.client(t)
		waitFor(t, n.name, func(ctx context.Context) error {
			list, err := client.MemberList(ctx)
			if err != nil {
				return err
			}
			voters := 0
			for _, member := range list.Members {
				if !member.IsLearner && len(member.ClientURLs) > 0 {
					voters++
				}
			}
			return unless(voters == len(c), "the members are %v", list.Members)
		})
		client.Close()
	}
}

// find returns the leader or a follower.
func (c cluster) find(t *testing.T, isLeader bool) (found *node) {
	waitFor(t, "a leader", func(context.Context) error {
		for _, n := range c {
			if status := n.status(t); status.Leader != 0 && (status.Leader == status.Header.MemberId) == isLeader {
				found = n
			}
		}
		return unless(found != nil, "there is none")
	})
	return found
}

// kill sends SIGKILL to all of these nodes at once. None may have ended by itself.
func (c cluster) kill(t *testing.T) {
	for _, n := range c {
		check(t, n.command.Process.Signal(syscall.SIGKILL))
	}
	for _, n := range c {
		<-n.ended
	}
}

func (c cluster) checkHashes(t *testing.T, revision int64) {
	c.waitUntilReady(t)
	client, hashes := c.client(t), map[uint32]string{}
	defer client.Close()
	for _, n := range c {
		answer, err := client.HashKV(within(t, stuck), n.url, revision)
		check(t, err)
		hashes[answer.Hash] += n.name
	}
	check(t, unless(len(hashes) == 1, "the nodes differ at revision %d: %v", revision, hashes))
}

// startTarget starts a cluster as the flags say, and returns the node to use.
func startTarget(t *testing.T) *node {
	return startKuberaft(t, *underTLS).find(t, *atLeader)
}

func list(t *testing.T, client *clientv3.Client, prefix string, options ...clientv3.OpOption) *clientv3.GetResponse {
	t.Helper()
	answer, err := client.Get(within(t, stuck), prefix, append(options, clientv3.WithPrefix())...)
	check(t, err)
	return answer
}

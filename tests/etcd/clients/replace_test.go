package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// startAlone starts a member with these flags after the program's own.
func startAlone(t *testing.T, certificates string, program ...string) *node {
	n := newNode(t, 0, certificates, program)
	n.launch(t, cluster{n}, "new")
	cluster{n}.waitUntilReady(t)
	return n
}

// moveToKuberaft follows docs/move-from-etcd/migration.md, "In place".
func (n *node) moveToKuberaft(t *testing.T, flags ...string) {
	n.end(syscall.SIGTERM)
	succeed(t, kuberaft, "import-etcd", n.data, "--name", n.name, "--data-dir", n.data+"-kuberaft", "--yes")
	n.data, n.program = n.data+"-kuberaft", append([]string{kuberaft, "etcd"}, flags...)
	n.launch(t, cluster{n}, "new")
}

func (n *node) restoreWithEtcdutl(t *testing.T, file string) {
	n.data = filepath.Join(t.TempDir(), "restored")
	succeed(t, etcdutlPath(), "snapshot", "restore", file, "--data-dir", n.data, "--name", n.name,
		"--initial-cluster", n.name+"="+n.peerURL, "--initial-advertise-peer-urls", n.peerURL)
}

func TestMigrationThereAndBack(t *testing.T) {
	n, file := startAlone(t, "", etcdPath(), "--bcrypt-cost=4"), filepath.Join(t.TempDir(), "snapshot")
	client, ctx := n.client(t), t.Context()
	lease := must(client.Grant(ctx, 3600)).ID
	for i := range 1500 {
		put := clientv3.OpPut(fmt.Sprint("a/", i%900), strings.Repeat("v", i*9), clientv3.WithLease(lease*clientv3.LeaseID(i%2)))
		must(client.Txn(ctx).Then(put, clientv3.OpDelete(fmt.Sprint("a/", 1000+i%900)), clientv3.OpDelete(fmt.Sprint("a/", (i+450)%900, strings.Repeat("x", i%3)))).Commit())
	}
	must(client.Compact(ctx, 700, clientv3.WithCompactPhysical()))
	for _, line := range []string{"user add root:sesame", "user grant-role root root", "user add ann:sesame", "role add a",
		"role grant-permission a readwrite a/ --prefix", "role grant-permission a read 0", "user grant-role ann a", "auth enable"} {
		succeed(t, n.etcdctl(strings.Fields(line)...)...)
	}
	state := func() (all string) {
		waitFor(t, "the member", func(context.Context) error {
			_, code := execute(t, "", n.etcdctl("--user=root:sesame", "get", "a")...)
			return unless(code == 0, "it does not serve")
		})
		for _, line := range []string{"endpoint hashkv --rev=1501", "endpoint hashkv --rev=1000", "lease list", "user list", "role get a"} {
			all += succeed(t, n.etcdctl(strings.Fields("--user=root:sesame "+line)...)...)
		}
		_, code := execute(t, "", n.etcdctl("--user=ann:sesame", "get", "b")...)
		return fmt.Sprint(all, code, succeed(t, n.etcdctl("--user=ann:sesame", "get", "a/", "--prefix", "--keys-only", "--rev=800")...))
	}
	hashOfFile := func() (hash struct{ Hash, HashRevision, CompactRevision int64 }) {
		succeed(t, n.etcdctl("--user=root:sesame", "snapshot", "save", file)...)
		t.Log(succeed(t, etcdutlPath(), "snapshot", "status", file))
		// hashkv opens the file for writing.
		check(t, os.WriteFile(file+".copy", must(os.ReadFile(file)), 0o600))
		printed := succeed(t, etcdutlPath(), "hashkv", file+".copy", "--rev=1501", "--write-out=json")
		check(t, json.Unmarshal([]byte(printed[strings.LastIndex(printed, "{"):]), &hash))
		return hash
	}
	revision := func() int64 {
		var response struct{ Header struct{ Revision int64 } }
		check(t, json.Unmarshal([]byte(succeed(t, n.etcdctl("--user=root:sesame", "get", "a", "--write-out=json")...)), &response))
		return response.Header.Revision
	}
	before, hashBefore := state(), hashOfFile()

	n.moveToKuberaft(t)
	check(t, unless(state() == before, "kuberaft has\n%.900s\nand etcd had\n%.900s", state(), before))
	hashAfter, raised := hashOfFile(), revision()
	check(t, unless(hashAfter == hashBefore && hashAfter.HashRevision == 1501, "the files have %v and %v", hashBefore, hashAfter))

	n.end(syscall.SIGTERM)
	n.restoreWithEtcdutl(t, file)
	succeed(t, kuberaft, "import-etcd", n.data, "--name=1", "--data-dir", n.data+"-unused")
	n.program = []string{etcdPath()}
	n.launch(t, cluster{n}, "new")
	check(t, unless(state() == before, "etcd has\n%.900s\nand had\n%.900s", state(), before))
	check(t, unless(revision() == raised, "etcd starts at revision %d, and kuberaft was at %d", revision(), raised))
	// These rebalance and split the pages that kuberaft wrote.
	for _, line := range []string{"del a/ --prefix", "put a/1 v", fmt.Sprint("compact --physical ", raised+2), "defrag", "get a/1"} {
		succeed(t, n.etcdctl(strings.Fields("--user=root:sesame "+line)...)...)
	}
}

func TestMigrationOfAGibibyteBack(t *testing.T) {
	n, file := startAlone(t, "", kuberaft, "etcd", "--quota-backend-bytes=2147483648"), filepath.Join(t.TempDir(), "snapshot")
	client, value := n.client(t), strings.Repeat("v", 4096)
	for i := range 2048 {
		var puts []clientv3.Op
		for j := range 128 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint(i, "/", j), value))
		}
		must(client.Txn(within(t, stuck)).Then(puts...).Commit())
	}
	withinBound := n.boundMemory(t, 128)
	succeed(t, n.etcdctl("snapshot", "save", file)...)
	withinBound()
	status := succeed(t, etcdutlPath(), "snapshot", "status", file)
	check(t, unless(strings.Contains(status, "2049, 262144,"), "etcdutl finds %s", status))
}

func TestMigrationOfAnAPIServer(t *testing.T) {
	need(t, "kube-apiserver", "--version")
	at := issueCertificates(t)
	flags := []string{"--trusted-ca-file=" + at + "/ca.crt", "--cert-file=" + at + "/server.crt", "--key-file=" + at + "/server.key"}
	n := startAlone(t, at, slices.Concat([]string{etcdPath()}, flags)...)
	server := startAPIServer(t, cluster{n}, "client")
	const configMaps = "/api/v1/namespaces/default/configmaps"
	create := func(i int) {
		waitFor(t, "a ConfigMap", func(ctx context.Context) error {
			status, text := server.ask(ctx, "POST", configMaps, fmt.Sprintf(`{"metadata":{"name":"m%d"},"data":{"k":"%d"}}`, i, i))
			return unless(status == http.StatusCreated || status == http.StatusConflict, "%s", text)
		})
	}
	items := func() (found string) {
		waitFor(t, "the list", func(ctx context.Context) error {
			status, text := server.ask(ctx, "GET", configMaps, "")
			_, found, _ = strings.Cut(text, `"items"`)
			return unless(status == http.StatusOK, "%s", text)
		})
		return found
	}
	keys := func() string { return succeed(t, n.etcdctl("get", "/client/", "--prefix", "--hex")...) }
	for i := range 100 {
		create(i)
	}
	before := items()
	server.end(syscall.SIGKILL)
	keysBefore := keys()

	n.moveToKuberaft(t, flags...)
	c := cluster{n}
	c.waitUntilReady(t)
	check(t, unless(keys() == keysBefore, "the stores differ"))
	server.start(t)
	check(t, unless(items() == before && strings.Contains(before, `"m99"`), "the objects differ"))

	// As `kubeadm join` does: the list of members becomes the next one's --initial-cluster.
	client := n.client(t)
	for i := 1; i < 3; i++ {
		next := newNode(t, i, at, n.program)
		var added *clientv3.MemberAddResponse
		waitFor(t, "a new member", func(ctx context.Context) (err error) {
			added, err = client.MemberAddAsLearner(ctx, []string{next.peerURL})
			return err
		})
		c = append(c, next)
		for _, member := range added.Members {
			isRight := slices.ContainsFunc(c, func(n *node) bool { return n.peerURL == member.PeerURLs[0] })
			check(t, unless(isRight, "a member is %v", member))
		}
		next.launch(t, c, "existing")
		waitFor(t, "the promotion", func(ctx context.Context) error {
			_, err := client.MemberPromote(ctx, added.Member.ID)
			return err
		})
		c.waitUntilReady(t)
	}
	create(100)
	c.checkHashes(t, must(client.Put(t.Context(), "joined", "")).Header.Revision)
}

package clients

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Commands whose output and exit code must be equal. Standard input follows "<", with ";" for a line break.
const sameCommands = `version
get a -w json
put a 1
put a 2 --prev-kv
put b 9 -w json
put c <from standard input
put dir/x 5 -w fields
put dir/y 4
put missing --ignore-value
put a 3 --lease=1234
get a
get a c
get a --rev=2
get a --rev=1000
get a --consistency=s --hex
get b --from-key --limit=2 -w json
get dir --prefix --keys-only
get dir --prefix --print-value-only
get dir --prefix --count-only -w fields
get a z --sort-by=VALUE --order=DESCEND
get a z --min-mod-rev=4 --max-create-rev=6
get a z --stream
txn <value("a") = "2";;put t yes;get t;del b;;put t no;;
txn -w json <mod("a") > "100";;put t yes;;get dir --prefix;put t no;;
txn <;put t 1;put t 2;;;
del missing
del dir --prefix --prev-kv
lease grant 6000
lease grant 99999999999
lease list
put leased 1 --lease=LEASE
put leased 2 --ignore-lease
lease timetolive LEASE --keys
lease keep-alive --once LEASE
lease revoke LEASE
lease revoke LEASE
lease timetolive LEASE
lease keep-alive LEASE
get leased
compaction 13 --physical
compaction 13
compaction 1000
get a --rev=2
watch a --rev=2
put a 4
endpoint hashkv
endpoint health
endpoint health --cluster
endpoint status
lock mutex echo locked
alarm list
alarm disarm
defrag
member list
member list --consistency=s
member promote SELF
member remove 1234
move-leader 1234
auth status
auth enable
user add root:p
user grant-role root root
user add u:p
user add u:p
user add certified --no-password
user passwd u --interactive=false <q;
role add r
role grant-permission r readwrite u/ --prefix
role grant-permission r read k
role revoke-permission r k
user grant-role u r
auth enable
get u/a
get u/a --user=u:p
put u/a 1 --user=u:q
get u/ --prefix --user=u:q
get a --user=u:q
watch a --user=u:q
user get u --detail --user=u:q
user list --user=u:q
user list --user=root:p
role get root --user=root:p
role list --user=root:p
user revoke-role u r --user=root:p
role delete r --user=root:p
user delete root --user=root:p
user delete u --user=root:p
auth status --user=root:p
auth disable --user=root:p
snapshot save FILE`

// Commands that kuberaft refuses, as docs/etcd.md says.
var refusedCommands = []string{"downgrade validate 3.5", "downgrade enable 3.5", "downgrade cancel"}

// What must differ between two clusters: the client's log, ids, terms, times, versions and sizes on disk.
var masks = [][2]string{
	{`(?m)^\{"level":.*\n`, ""},
	{`("(cluster_id|member_id|raft_term|ClusterID|MemberID|RaftTerm)" ?: ?)\d+`, "${1}N"},
	{`(took =?|remaining\() ?[\d.]+[mµ]?s`, "$1 TIME"},
	{`(?m)^[0-9a-f]+, started`, "ID, started"},
	{`(Member|cluster|from|to) +[0-9a-f]+\b`, "$1 ID"},
	{`(mutex|election)/[0-9a-f]+`, "$1/ID"},
	{`\b3\.[67]\.\d+`, "VERSION"},
	{`[\d.]+ [kMG]?B|\d+%`, "SIZE"},
	{`[0-9a-f]+(, VERSION.*(true|false)), \d+, \d+, \d+`, "ID$1, TERM, INDEX, INDEX"},
	{`127\.0\.0\.1:\d+`, "ADDRESS"},
}

// side is one of the two clusters that are compared.
type side struct {
	cluster
	at          *node
	lease, file string
}

func (s *side) mask(output string) string {
	output = strings.NewReplacer(s.lease, "LEASE", s.file, "FILE").Replace(output)
	for _, mask := range masks {
		output = regexp.MustCompile(mask[0]).ReplaceAllString(output, mask[1])
	}
	return output
}

func (s *side) run(t *testing.T, line string) string {
	id := func(n *node) string { return fmt.Sprintf("%x", n.status(t).Header.MemberId) }
	line, input, _ := strings.Cut(line, " <")
	if strings.Contains(line, "OTHER") {
		other := s.cluster[slices.IndexFunc(s.cluster, func(n *node) bool {
			status := n.status(t)
			return n != s.at && status.Leader != status.Header.MemberId
		})]
		line = strings.ReplaceAll(line, "OTHER", id(other))
	}
	if strings.Contains(line, "SELF") {
		line = strings.ReplaceAll(line, "SELF", id(s.at))
	}
	line = strings.NewReplacer("LEASE", s.lease, "FILE", s.file).Replace(line)
	words := s.at.etcdctl(strings.Fields("--dial-timeout=30s --command-timeout=30s " + line)...)
	output, code := execute(t, strings.ReplaceAll(input, ";", "\n"), words...)
	if granted := regexp.MustCompile(`lease (\w+) granted`).FindStringSubmatch(output); granted != nil {
		s.lease = granted[1]
	}
	lines := strings.Split(s.mask(output), "\n")
	if strings.HasPrefix(line, "member list") {
		slices.Sort(lines) // they are in the order of their ids
	}
	return fmt.Sprintf("%s\nexit code %d", strings.Join(lines, "\n"), code)
}

// follow runs the commands that end only by a signal.
func (s *side) follow(t *testing.T) (output string) {
	var running []*process
	for _, c := range [][2]string{{"lock mutex", "mutex/"}, {"elect election first", "first\n"},
		{"elect --listen election", "first\n"}, {"watch a z --rev=14 --prev-kv", "first\n"}} {
		p := spawn(t, s.at.etcdctl(strings.Fields(c[0])...)...)
		p.waitForOutput(t, c[1])
		running, output = append(running, p), output+s.mask(p.output())
	}
	for _, p := range running {
		p.end(syscall.SIGTERM)
	}
	return output
}

func compareEtcdctl(t *testing.T, isLeader, hasTLS bool) {
	newSide := func(c cluster) *side {
		return &side{c, c.find(t, isLeader), "LEASE", filepath.Join(t.TempDir(), "snapshot")}
	}
	theirs, ours, count := newSide(startEtcd(t, hasTLS)), newSide(startKuberaft(t, hasTLS)), 0
	compare := func(what, expected, got string) {
		if count++; got != expected {
			t.Errorf("%s\n-- etcd:\n%s\n-- kuberaft:\n%s", what, expected, got)
		}
	}
	for _, line := range strings.Split(sameCommands, "\n") {
		expected := theirs.run(t, line)
		check(t, unless(!strings.Contains(expected, "Error: unknown"), "%s: %s", line, expected))
		compare(line, expected, ours.run(t, line))
	}
	succeed(t, kuberaft, "snapshot", "inspect", ours.file)
	compare("lock, elect and watch", theirs.follow(t), ours.follow(t))
	for _, line := range refusedCommands {
		if got := ours.run(t, line); !strings.Contains(got, "Unimplemented") {
			t.Errorf("%s is not refused: %s", line, got)
		}
	}
	for _, line := range []string{"move-leader OTHER", "member remove OTHER"} {
		var expected string
		waitFor(t, "etcd's members to be connected for five seconds", func(context.Context) error {
			expected = theirs.run(t, line)
			return unless(!strings.Contains(expected, "unhealthy cluster"), "%s", expected)
		})
		compare(line, expected, ours.run(t, line))
	}
	if hasTLS {
		output, code := execute(t, "", etcdctlPath(), "--endpoints", ours.at.url, "--cacert", ours.at.certificates+"/ca.crt", "get", "a")
		check(t, unless(code != 0, "a client without a certificate was served: %s", output))
	}
	t.Logf("%d comparisons", count)
}

func TestEtcdctl(t *testing.T) {
	t.Run("leader", func(t *testing.T) { compareEtcdctl(t, true, false) })
	t.Run("follower", func(t *testing.T) { compareEtcdctl(t, false, false) })
	t.Run("TLS", func(t *testing.T) { compareEtcdctl(t, false, true) })
}

// figures returns the lines of results, without progress bars.
func figures(output string) string {
	return strings.Join(regexp.MustCompile(`(PASS|FAIL|Slowest request|Stddev too|Requests/sec|99% in).*`).FindAllString(output, -1), "; ")
}

// The verdict of `check perf` depends on the machine, so only failed requests fail this test.
func TestToolCheck(t *testing.T) {
	for _, line := range []string{"perf --load=s", "perf --load=m", "datascale --load=s"} {
		t.Run(line, func(t *testing.T) {
			n := startTarget(t)
			if n.certificates != "" {
				// `check datascale` ignores --cacert when it reads /metrics.
				t.Setenv("SSL_CERT_FILE", n.certificates+"/ca.crt")
			}
			output, code := execute(t, "", n.etcdctl(strings.Fields("check "+line)...)...)
			t.Log(figures(output))
			isComplete := code == 0 || strings.Contains(output, "Throughput")
			check(t, unless(isComplete && !strings.Contains(output, "too many errors"), "%s", output[max(0, len(output)-1000):]))
		})
	}
}

func TestToolBenchmark(t *testing.T) {
	n := startTarget(t)
	for _, line := range []string{
		"put --total=5000 --key-space-size=1000 --val-size=256",
		"range k --total=5000",
		"txn-put --total=1000 --txn-ops=8 --key-space-size=1000",
		"txn-mixed k --total=1000",
		"stm --total=500 --keys=1000",
		"lease-keepalive --total=2000",
		"watch --streams=10 --watch-per-stream=10 --put-total=200",
		"watch-get --watchers=100 --events=10",
		"watch-latency --put-total=200",
	} {
		output := succeed(t, n.line(benchmarkPath(), strings.Fields("--conns=4 --clients=32 "+line)...)...)
		t.Logf("%s: %s", line, figures(output))
		if _, failures, found := strings.Cut(output, "Error distribution"); found {
			t.Errorf("%s%s", line, failures)
		}
	}
}

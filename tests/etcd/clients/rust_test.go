package clients

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	rustClientPath = builtBy("rust/build", "client")
	rustSuitePaths = builtBy("rust/build", "suite")
)

// rustCalls is a process of the program in the folder rust. It makes one call at a time, with a timeout of its own.
type rustCalls struct {
	input io.Writer
	lines chan string
}

func (c cluster) rustClient(t *testing.T) rustCalls {
	command := exec.CommandContext(t.Context(), rustClientPath(), c[0].certificates)
	for _, n := range c {
		command.Args = append(command.Args, n.url)
	}
	command.Stderr, command.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	client, output := rustCalls{must(command.StdinPipe()), make(chan string, 1<<20)}, must(command.StdoutPipe())
	check(t, command.Start())
	go func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			client.lines <- lines.Text()
		}
		close(client.lines)
		command.Wait()
	}()
	return client
}

func (c rustCalls) text(words ...any) (string, error) {
	fmt.Fprintln(c.input, words...)
	answer, isOK := strings.CutPrefix(<-c.lines, "ok ")
	if !isOK {
		return "", errors.New(answer)
	}
	return answer, nil
}

func (c rustCalls) number(words ...any) (int64, error) {
	answer, err := c.text(words...)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(answer, 10, 64)
}

func (c rustCalls) get(_ context.Context, key string) (string, error) { return c.text("get", key) }
func (c rustCalls) grant(_ context.Context, ttl int64) (int64, error) { return c.number("grant", ttl) }
func (c rustCalls) revoke(_ context.Context, lease int64)             { c.text("revoke", lease) }

func (c rustCalls) put(_ context.Context, key, value string, lease int64) (int64, error) {
	return c.number("put", key, value, lease)
}

func (c rustCalls) swap(_ context.Context, key, expected, value string) (int64, error) {
	return c.number("swap", key, expected, value)
}

func (c rustCalls) renew(_ context.Context, lease int64) error {
	_, err := c.text("renew", lease)
	return err
}

func (c rustCalls) lock(_ context.Context, lease int64) error {
	_, err := c.text("lock", lease)
	return err
}

// watch returns a function that checks that the client has seen exactly this history.
func (c rustCalls) watch(t *testing.T) func([]*clientv3.Event) {
	fmt.Fprintln(c.input, "watch")
	return func(history []*clientv3.Event) {
		late := time.After(stuck)
		for _, event := range history {
			expected := fmt.Sprintf("%d %d %s=%s", event.Kv.ModRevision, event.Type, event.Kv.Key, event.Kv.Value)
			select {
			case got := <-c.lines:
				check(t, unless(got == expected, "the Rust client saw %q instead of %q", got, expected))
			case <-late:
				t.Fatalf("the Rust client did not see %q", expected)
			}
		}
	}
}

// TestRustSuite runs the tests of the crate etcd-client. tests/TESTED.md says why it skips some.
func TestRustSuite(t *testing.T) {
	programs := strings.Fields(rustSuitePaths())
	// Its tests of authentication expect this user, and tokens that expire soon.
	n := startCluster(t, *underTLS, kuberaft, "etcd", "--auth-token-ttl=2").find(t, *atLeader)
	succeed(t, n.etcdctl("user", "add", "root:rootpwd")...)
	succeed(t, n.etcdctl("role", "add", "root")...)
	succeed(t, n.etcdctl("user", "grant-role", "root", "root")...)
	options := []string{"--include-ignored", "--test-threads=1", "--skip=test_cluster", "--skip=test_move_leader"}
	if *underTLS {
		// It reads the metrics without TLS.
		options = append(options, "--skip=test_auth_refresh_token_once")
	}
	t.Setenv("ENDPOINT", n.url)
	t.Setenv("CERTIFICATES", n.certificates)
	for _, program := range programs {
		output := succeed(t, append([]string{program}, options...)...)
		t.Log(regexp.MustCompile(`test result.*`).FindString(output))
	}
}

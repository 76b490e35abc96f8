package clients

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// documented returns the first fenced block under a heading of the manual. It replaces each text in the pairs, which must occur.
func documented(t *testing.T, page, heading string, pairs ...string) string {
	text := string(must(os.ReadFile("../../../docs/" + page)))
	found := regexp.MustCompile("(?s)\n## " + heading + "\n.*?```\\w*\n(.*?)```").FindStringSubmatch(text)
	check(t, unless(found != nil, "%s has no block under %s", page, heading))
	for i := 0; i < len(pairs); i += 2 {
		check(t, unless(strings.Contains(found[1], pairs[i]), "%s lacks %q under %s", page, pairs[i], heading))
	}
	return strings.NewReplacer(pairs...).Replace(found[1])
}

func writeFile(t *testing.T, name, content string) string {
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// startServe starts `kuberaft serve`, which unlike `kuberaft etcd` has administrators.
func startServe(t *testing.T) (c cluster) {
	var members []string
	for i := range 3 {
		n := newNode(t, i, "", nil)
		c = append(c, n)
		members = append(members, n.name+"/"+strings.TrimPrefix(n.peerURL, "http://"))
	}
	for _, n := range c {
		n.process = spawn(t, kuberaft, "serve", "--insecure-peers", "--name="+n.name, "--data-dir="+n.data, "--client-addr="+n.address,
			"--peer-addr="+strings.TrimPrefix(n.peerURL, "http://"), "--initial-cluster="+strings.Join(members, ","))
	}
	c.waitUntilReady(t)
	return c
}

func balancerConfig(t *testing.T, c cluster, heading string, pairs ...string) string {
	for i, n := range c {
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:7001", i+1), n.address)
	}
	return documented(t, "operate/load-balancers.md", heading, pairs...)
}

// open sends a request on a new connection, with the Origin that a page of that server has.
func open(ctx context.Context, method, target, body string) (*http.Response, error) {
	request := must(http.NewRequestWithContext(ctx, method, target, strings.NewReader(body)))
	request.Header.Set("Origin", "http://"+request.Host)
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
}

func expectStatus(ctx context.Context, expected int, method, target, body string) error {
	response, err := open(ctx, method, target, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return unless(response.StatusCode == expected, "%s %s: %s: %.300s", method, target, response.Status, text)
}

type balancer struct {
	url  string
	grpc *node
}

func (b balancer) checkRequests(t *testing.T) {
	waitFor(t, "the balancer", func(ctx context.Context) error { return expectStatus(ctx, 200, "GET", b.url+"/readyz", "") })
	ctx, client, large := within(t, stuck), b.grpc.client(t), strings.Repeat("x", 1500<<10)
	check(t, expectStatus(ctx, 200, "PUT", b.url+"/v1/kv/large/http", large))
	written, err := client.Put(ctx, "large/grpc", large)
	check(t, err)
	check(t, unless(string(list(t, client, "large/http").Kvs[0].Value) == large, "gRPC reads another value"))
	body, err := httpGet(ctx, nil, b.url+"/v1/kv/large/grpc")
	check(t, unless(err == nil && strings.Contains(body, large), "HTTP reads %d bytes: %v", len(body), err))

	stream, err := open(ctx, "GET", fmt.Sprint(b.url, "/v1/watch?key=event&since=", written.Header.Revision), "")
	check(t, err)
	defer stream.Body.Close()
	put(t, cluster{b.grpc}, "event", "1")
	for lines := bufio.NewScanner(stream.Body); lines.Text() != "event: changes"; {
		check(t, unless(lines.Scan(), "the HTTP watch ends without the event: %v", lines.Err()))
	}
}

func receive[T any](t *testing.T, what string, channel <-chan T) (value T) {
	t.Helper()
	isOpen := false
	select {
	case value, isOpen = <-channel:
	case <-time.After(stuck):
	}
	check(t, unless(isOpen, "%s has ended, or is silent", what))
	return value
}

// without runs the step while the signal keeps the node from serving.
func (c cluster) without(t *testing.T, n *node, signal syscall.Signal, step func()) {
	if signal == syscall.SIGSTOP {
		check(t, n.command.Process.Signal(signal))
		step()
		check(t, n.command.Process.Signal(syscall.SIGCONT))
	} else {
		n.end(signal)
		step()
		n.start(t)
	}
	c.waitUntilReady(t)
}

// checkOutages takes each member away in turn, so that it also meets the one that has the streams.
func (b balancer) checkOutages(t *testing.T, c cluster, signals ...syscall.Signal) {
	client := b.grpc.client(t)
	lease, err := client.Grant(within(t, stuck), 60)
	check(t, err)
	renewals := must(client.KeepAlive(t.Context(), lease.ID))
	receive(t, "the stream of renewals", renewals)
	events := client.Watch(t.Context(), "grpc", clientv3.WithRev(lease.Revision+1))
	for _, signal := range signals {
		for _, n := range c {
			outage := fmt.Sprint(n.name, " ", signal)
			c.without(t, n, signal, func() {
				waitFor(t, "two rounds of HTTP writes with "+outage, func(ctx context.Context) (err error) {
					for i := 0; i < 2*len(c) && err == nil; i++ {
						err = expectStatus(ctx, 200, "PUT", b.url+"/v1/kv/http", outage)
					}
					return err
				})
				waitFor(t, "a gRPC write with "+outage, func(ctx context.Context) error {
					_, err := client.Put(ctx, "grpc", outage)
					return err
				})
				for seen := ""; seen != outage; {
					response := receive(t, "the watch with "+outage, events)
					check(t, response.Err())
					for _, event := range response.Events {
						seen = string(event.Kv.Value)
					}
				}
			})
		}
	}
	// One more than those that have queued up during the outages.
	for range len(renewals) + 1 {
		receive(t, "the stream of renewals", renewals)
	}
}

func TestBalancerHAProxy(t *testing.T) {
	need(t, "haproxy", "-v")
	c, address := startServe(t), freeAddress()
	spawn(t, "haproxy", "-db", "-f", writeFile(t, "haproxy.cfg", balancerConfig(t, c, "HAProxy", "bind :2379", "bind "+address)))
	b := balancer{"http://" + address, &node{address: address}}
	b.checkRequests(t)
	b.checkOutages(t, c, syscall.SIGTERM, syscall.SIGKILL, syscall.SIGSTOP)
}

// One process that needs no root, around the manual's part.
const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
%s
}
`

func TestBalancerNginx(t *testing.T) {
	need(t, "nginx", "-v")
	c, address, grpcAddress := startServe(t), freeAddress(), freeAddress()
	config := balancerConfig(t, c, "nginx", "listen 8001", "listen "+address, "listen 2379", "listen "+grpcAddress)
	file := writeFile(t, "nginx.conf", fmt.Sprintf(nginxConfig, config))
	spawn(t, "nginx", "-e", "stderr", "-p", filepath.Dir(file), "-c", file)
	b := balancer{"http://" + address, &node{address: grpcAddress}}
	b.checkRequests(t)

	check(t, expectStatus(within(t, stuck), 200, "GET", c[0].url+"/v1/snapshot", ""))
	check(t, expectStatus(within(t, stuck), 403, "GET", b.url+"/v1/snapshot", ""))
	_, err := clientv3.RetryClusterClient(b.grpc.client(t)).MemberRemove(within(t, stuck), &pb.MemberRemoveRequest{ID: 1})
	check(t, unless(status.Code(err) == codes.PermissionDenied, "the removal of a member ends with: %v", err))

	b.checkOutages(t, c, syscall.SIGTERM, syscall.SIGKILL)
}

// Package testserver takes the place of the package of this name in k8s.io/apiserver, whose storage tests start an etcd by it.
// This one starts kuberaft with etcd's flags. KUBERAFT names the program. STORE_AT and STORE_CERTIFICATES are the
// options of `run`.
package testserver

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// Each process has a loopback address of its own and uses no port twice, so tests can run in parallel.
var (
	host     = fmt.Sprintf("127.%d.%d.%d", 1+os.Getpid()>>16, os.Getpid()>>8&255, os.Getpid()&255)
	lastPort atomic.Int32
)

func freeURL() url.URL {
	return url.URL{Scheme: "http", Host: fmt.Sprint(host, ":", 10000+lastPort.Add(1))}
}

// NewTestConfig returns the configuration of a server of one member on free ports.
func NewTestConfig(t testing.TB) *embed.Config {
	cfg := embed.NewConfig()
	client, peer := freeURL(), freeURL()
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	cfg.Dir = t.TempDir()
	return cfg
}

// RunEtcd starts a server with an empty store, which ends with the test, and returns a client of it.
func RunEtcd(t testing.TB, cfg *embed.Config) *kubernetes.Client {
	t.Helper()
	if cfg == nil {
		cfg = NewTestConfig(t)
	}
	members, at := []*embed.Config{cfg}, os.Getenv("STORE_AT")
	if at != "" {
		members = append(members, NewTestConfig(t), NewTestConfig(t))
	}
	var peers []string
	for i, member := range members {
		member.Name, member.WatchProgressNotifyInterval = fmt.Sprint("n", i), cfg.WatchProgressNotifyInterval
		peers = append(peers, member.Name+"="+member.ListenPeerUrls[0].String())
	}
	for _, member := range members {
		member.InitialCluster = strings.Join(peers, ",")
		start(t, member)
	}
	for _, member := range members {
		client := connect(t, member)
		status, err := client.Status(t.Context(), client.Endpoints()[0])
		if err == nil && (status.Leader != status.Header.MemberId) == (at == "follower") {
			lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
			// For Kubernetes 1.34, `run` removes the second argument.
			client.KV = storagetesting.NewKVRecorder(client.KV, lists)
			client.Kubernetes = lists
			return client
		}
		client.Close()
	}
	t.Fatalf("no member has the role %q", at)
	return nil
}

func start(t testing.TB, cfg *embed.Config) {
	if folder := os.Getenv("STORE_CERTIFICATES"); folder != "" {
		cfg.ClientTLSInfo = transport.TLSInfo{ServerName: "localhost", TrustedCAFile: folder + "/ca.crt",
			CertFile: folder + "/both.crt", KeyFile: folder + "/both.key"}
		cfg.ListenClientUrls[0].Scheme, cfg.AdvertiseClientUrls[0].Scheme = "https", "https"
	}
	server := exec.Command(os.Getenv("KUBERAFT"), arguments(cfg)...)
	var log bytes.Buffer
	server.Stderr = &log
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Log(log.String())
		}
	})
}

func connect(t testing.TB, cfg *embed.Config) *kubernetes.Client {
	// The first attempt comes before the server listens.
	soon := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 10 * time.Second}
	soon.Backoff.BaseDelay = 20 * time.Millisecond
	tls, err := cfg.ClientTLSInfo.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	options := []grpc.DialOption{grpc.WithBlock(), grpc.WithConnectParams(soon)}
	if tls.ServerName != "" {
		// gRPC verifies the certificate against the authority, which is the endpoint's address by default.
		options = append(options, grpc.WithAuthority(tls.ServerName))
	}
	logger := zaptest.NewLogger(t, zaptest.Level(zapcore.ErrorLevel)).Named("etcd-client")
	client, err := kubernetes.New(clientv3.Config{
		TLS:         tls,
		Endpoints:   []string{cfg.AdvertiseClientUrls[0].String()},
		DialTimeout: 10 * time.Second,
		DialOptions: options,
		Logger:      logger,
	})
	if err != nil {
		t.Fatal(err)
	}
	waitUntilReady(t, client)
	return client
}

func arguments(cfg *embed.Config) []string {
	arguments := []string{
		"etcd",
		"--name=" + cfg.Name,
		"--initial-cluster=" + cfg.InitialCluster,
		"--data-dir=" + cfg.Dir,
		"--log-level=warn",
		"--listen-client-urls=" + cfg.ListenClientUrls[0].String(),
		"--advertise-client-urls=" + cfg.AdvertiseClientUrls[0].String(),
		"--listen-peer-urls=" + cfg.ListenPeerUrls[0].String(),
	}
	if interval := cfg.WatchProgressNotifyInterval; interval > 0 {
		arguments = append(arguments, "--watch-progress-notify-interval="+strconv.FormatInt(interval.Milliseconds(), 10)+"ms")
	}
	tls := cfg.ClientTLSInfo
	if tls.CertFile != "" {
		arguments = append(arguments, "--cert-file="+tls.CertFile, "--key-file="+tls.KeyFile)
	}
	if tls.TrustedCAFile != "" {
		arguments = append(arguments, "--trusted-ca-file="+tls.TrustedCAFile, "--client-cert-auth")
	}
	return arguments
}

// A server takes connections before it leads.
func waitUntilReady(t testing.TB, client *kubernetes.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	for {
		_, err := client.Get(ctx, "ready", kubernetes.GetOptions{})
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("the server took too long to start: %v", err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

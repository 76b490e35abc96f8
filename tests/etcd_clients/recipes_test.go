package clients

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// need skips the test unless the program is on PATH, and prints its version.
func need(t *testing.T, program, versionFlag string) {
	if _, err := exec.LookPath(program); err != nil {
		output, err := exec.Command("../../scripts/skip", t.Name(), "needs "+program+" on PATH").CombinedOutput()
		if err != nil {
			t.Fatalf("%s%v", output, err)
		}
		t.Skip(string(output))
	}
	version, _, _ := strings.Cut(succeed(t, program, versionFlag), "\n")
	t.Log(version)
}

func put(t *testing.T, c cluster, key, value string) {
	client := c.client(t)
	waitFor(t, "a write", func(ctx context.Context) error {
		_, err := client.Put(ctx, key, value)
		return err
	})
}

// beforeAndAfterCrash runs the step with all nodes, and again after kill -9 of the leader.
func beforeAndAfterCrash(t *testing.T, c cluster, step func(round int)) {
	step(1)
	cluster{c.find(t, true)}.kill(t)
	step(2)
}

const corefile = `example.test:%s {
    bind 127.0.0.1
    etcd {
        path /skydns
        endpoint %s %s %s
    }
}
`

func TestRecipeCoreDNS(t *testing.T) {
	need(t, "coredns", "-version")
	c, address, file := startKuberaft(t, false), freeAddress(), filepath.Join(t.TempDir(), "Corefile")
	_, port, _ := net.SplitHostPort(address)
	check(t, os.WriteFile(file, fmt.Appendf(nil, corefile, port, c[0].url, c[1].url, c[2].url), 0o600))
	spawn(t, "coredns", "-conf", file)
	resolver := net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
		return net.Dial(network, address)
	}}
	beforeAndAfterCrash(t, c, func(round int) {
		host := fmt.Sprint("192.0.2.", round)
		put(t, c, "/skydns/test/example/www", fmt.Sprintf(`{"host":%q}`, host))
		waitFor(t, "the record", func(ctx context.Context) error {
			found, err := resolver.LookupHost(ctx, "www.example.test.")
			return unless(slices.Equal(found, []string{host}), "%v, %v", found, err)
		})
	})
}

func TestRecipeTraefik(t *testing.T) {
	need(t, "traefik", "version")
	c, address := startKuberaft(t, false), freeAddress()
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }))
	defer backend.Close()
	put(t, c, "traefik/http/services/app/loadbalancer/servers/0/url", backend.URL)
	put(t, c, "traefik/http/routers/app/service", "app")
	spawn(t, "traefik", "--global.checknewversion=false", "--entrypoints.web.address="+address,
		"--providers.etcd.endpoints="+strings.Join(c.addresses(), ","))
	beforeAndAfterCrash(t, c, func(round int) {
		put(t, c, "traefik/http/routers/app/rule", fmt.Sprintf("Path(`/%d`)", round))
		waitFor(t, "the route", func(ctx context.Context) error {
			body, err := httpGet(ctx, nil, fmt.Sprintf("http://%s/%d", address, round))
			return unless(body == "hello", "%v", err)
		})
	})
}

const patroniConfig = `scope: demo
name: %[1]s
etcd3: {hosts: "%[2]s"}
restapi: {listen: "%[3]s", connect_address: "%[3]s"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 9}
  initdb: [no-sync, {locale: C}]
postgresql:
  listen: "%[4]s"
  connect_address: "%[4]s"
  data_dir: %[5]s/data
  pgpass: %[5]s/pgpass
  parameters: {unix_socket_directories: ""}
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: test}}
`

type patroni struct {
	*process
	api, database string
}

// startPatroni waits until the new member has the role.
func startPatroni(t *testing.T, c cluster, role string) patroni {
	folder := must(os.MkdirTemp("", "patroni"))
	t.Cleanup(func() { os.RemoveAll(folder) })
	var owner *syscall.Credential
	if os.Getuid() == 0 { // PostgreSQL refuses to run as root
		id := must(strconv.Atoi(must(user.Lookup("nobody")).Uid))
		owner = &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}
		check(t, os.Chown(folder, id, id))
	}
	p, file := patroni{api: freeAddress(), database: freeAddress()}, folder+"/patroni.yml"
	config := fmt.Appendf(nil, patroniConfig, filepath.Base(folder), strings.Join(c.addresses(), ","), p.api, p.database, folder)
	check(t, os.WriteFile(file, config, 0o644))
	p.process = spawnAs(t, owner, "patroni", file)
	t.Cleanup(func() { p.end(syscall.SIGTERM) }) // so that it stops its PostgreSQL
	p.waitForRole(t, role)
	return p
}

func (p patroni) waitForRole(t *testing.T, role string) {
	waitFor(t, "a "+role, func(ctx context.Context) error {
		_, err := httpGet(ctx, nil, "http://"+p.api+"/"+role)
		return err
	})
}

func (p patroni) waitForSQL(t *testing.T, statement, expected string) {
	waitFor(t, statement, func(context.Context) error {
		output, _ := execute(t, "", "psql", "postgresql://postgres@"+p.database, "-XAtc", statement)
		return unless(strings.TrimSpace(output) == expected, "%s", output)
	})
}

func TestRecipePatroni(t *testing.T) {
	need(t, "patroni", "--version")
	need(t, "postgres", "--version")
	c := startKuberaft(t, false)
	first, second := startPatroni(t, c, "primary"), startPatroni(t, c, "replica")
	first.waitForSQL(t, "create table t as select 1", "SELECT 1")
	second.waitForSQL(t, "select count(*) from t", "1")
	cluster{c.find(t, true)}.kill(t)
	first.end(syscall.SIGTERM)
	second.waitForRole(t, "primary")
	second.waitForSQL(t, "insert into t select 2", "INSERT 0 1")
	first.start(t)
	first.waitForRole(t, "replica")
	first.waitForSQL(t, "select count(*) from t", "2")
}

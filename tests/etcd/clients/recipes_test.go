package clients

import (
	"context"
	"encoding/json"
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
		output, err := exec.Command("../../../scripts/skip", t.Name(), "needs "+program+" on PATH").CombinedOutput()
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

const vaultConfig = `%s
disable_mlock = true
api_addr = "http://%[2]s"
cluster_addr = "https://%[3]s"
listener "tcp" {
  address = "%[2]s"
  cluster_address = "%[3]s"
  tls_disable = true
}
`

type vault struct {
	*process
	address string
}

func startVault(t *testing.T, c cluster) vault {
	storage := documented(t, "develop/etcd-recipes.md", "Vault", "http://kv-kuberaft:2379", c[0].url+","+c[1].url+","+c[2].url)
	address := freeAddress()
	file := writeFile(t, "vault.hcl", fmt.Sprintf(vaultConfig, storage, address, freeAddress()))
	return vault{spawn(t, "vault", "server", "-config="+file), address}
}

// run repeats a command of Vault's until it succeeds, and returns its output.
func (v vault) run(t *testing.T, token string, words ...string) (output string) {
	waitFor(t, "vault "+words[0], func(context.Context) error {
		var code int
		output, code = execute(t, "", append([]string{"env", "VAULT_ADDR=http://" + v.address, "VAULT_TOKEN=" + token, "vault"}, words...)...)
		return unless(code == 0, "%s", output)
	})
	return strings.TrimSpace(output)
}

func TestRecipeVault(t *testing.T) {
	need(t, "vault", "version")
	c := startKuberaft(t, false)
	active := startVault(t, c)
	var secrets struct {
		Keys  []string `json:"unseal_keys_hex"`
		Token string   `json:"root_token"`
	}
	check(t, json.Unmarshal([]byte(active.run(t, "", "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json")), &secrets))
	active.run(t, "", "operator", "unseal", secrets.Keys[0])
	active.run(t, secrets.Token, "secrets", "enable", "kv")
	active.run(t, secrets.Token, "write", "kv/before", "value=1")
	standby := startVault(t, c)
	standby.run(t, "", "operator", "unseal", secrets.Keys[0])

	cluster{c.find(t, true)}.kill(t)
	active.end(syscall.SIGTERM)
	standby.run(t, secrets.Token, "write", "kv/after", "value=2")
	for path, expected := range map[string]string{"kv/before": "1", "kv/after": "2"} {
		found := standby.run(t, secrets.Token, "read", "-field=value", path)
		check(t, unless(found == expected, "%s is %q", path, found))
	}
}

func TestRecipeSeaweedFS(t *testing.T) {
	need(t, "weed", "version")
	c := startKuberaft(t, false)
	config := documented(t, "develop/etcd-recipes.md", "SeaweedFS", "kv-kuberaft:2379", strings.Join(c.addresses(), ","))
	folder := filepath.Dir(writeFile(t, "filer.toml", config))
	words := []string{"weed", "-logtostderr", "-config_dir=" + folder, "server", "-ip=127.0.0.1", "-dir=" + folder, "-filer",
		"-filer.localSocket=" + folder + "/filer.sock", "-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.minFreeSpace=0"}
	var filer string
	for _, flag := range []string{"master.port.grpc", "master.port", "volume.port.grpc", "volume.port", "filer.port.grpc", "filer.port"} {
		filer = freeAddress()
		_, port, _ := net.SplitHostPort(filer)
		words = append(words, "-"+flag+"="+port)
	}
	spawn(t, words...)
	files := "http://" + filer + "/files/"
	beforeAndAfterCrash(t, c, func(round int) {
		name := fmt.Sprint("file-", round)
		waitFor(t, "an upload", func(ctx context.Context) error { return expectStatus(ctx, 201, "PUT", files+name, name) })
		for _, name := range []string{"file-1", name} {
			waitFor(t, name, func(ctx context.Context) error {
				listing, _ := httpGet(ctx, nil, files)
				content, err := httpGet(ctx, nil, files+name)
				return unless(content == name && strings.Contains(listing, name), "%q, %v, in %s", content, err, listing)
			})
		}
		// Without its configuration, the filer would use a local store.
		check(t, unless(list(t, c.client(t), "seaweedfs./files").Count >= int64(round), "the files' entries are not in kuberaft"))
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

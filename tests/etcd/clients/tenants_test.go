package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// addTenant makes the calls by which Kamaji prepares a store for a control plane.
func addTenant(t *testing.T, root *clientv3.Client, name string) {
	ctx, prefix := within(t, stuck), "/"+name+"/"
	_, err := root.UserGet(ctx, name)
	check(t, unless(errors.Is(err, rpctypes.ErrUserNotFound), "before it is added: %v", err))
	must(root.UserAddWithOptions(ctx, name, "ignored", &clientv3.UserAddOptions{NoPassword: true}))
	must(root.RoleAdd(ctx, name))
	must(root.RoleGrantPermission(ctx, name, prefix, clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(clientv3.PermReadWrite)))
	must(root.UserGrantRole(ctx, name, name))
}

// apiServer is a kube-apiserver that authenticates to the store with the certificate of its tenant.
type apiServer struct {
	*process
	url    string
	client *http.Client
}

func startAPIServer(t *testing.T, c cluster, tenant string) apiServer {
	at, address := c[0].certificates, freeAddress()
	_, port, _ := net.SplitHostPort(address)
	check(t, os.WriteFile(at+"/tokens", []byte("sesame,admin,1,system:masters\n"), 0o600))
	p := spawn(t, "kube-apiserver", "--etcd-servers=https://"+strings.Join(c.addresses(), ",https://"), "--etcd-prefix=/"+tenant,
		"--etcd-cafile="+at+"/ca.crt", "--etcd-certfile="+at+"/"+tenant+".crt", "--etcd-keyfile="+at+"/"+tenant+".key",
		"--etcd-compaction-interval=0", "--bind-address=127.0.0.1", "--secure-port="+port,
		"--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
		"--tls-cert-file="+at+"/server.crt", "--tls-private-key-file="+at+"/server.key", "--token-auth-file="+at+"/tokens",
		"--service-account-issuer=https://example.test", "--service-account-key-file="+at+"/server.crt",
		"--service-account-signing-key-file="+at+"/server.key")
	trusted := must(transport.TLSInfo{TrustedCAFile: at + "/ca.crt"}.ClientConfig())
	return apiServer{p, "https://" + address, &http.Client{Transport: &http.Transport{TLSClientConfig: trusted}}}
}

func (s apiServer) ask(ctx context.Context, method, path, body string) (int, string) {
	request := must(http.NewRequestWithContext(ctx, method, s.url+path, strings.NewReader(body)))
	request.Header = http.Header{"Authorization": {"Bearer sesame"}, "Content-Type": {"application/json"}}
	response, err := s.client.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

func TestRecipeKamaji(t *testing.T) {
	need(t, "kube-apiserver", "--version")
	c, tenants := startKuberaft(t, true), []string{"north", "south"}
	at, root, ctx := c[0].certificates, c.client(t), within(t, stuck)
	for _, name := range []string{"root", "client"} {
		waitFor(t, "a user", func(ctx context.Context) error {
			_, err := root.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true})
			return err
		})
		must(root.UserGrantRole(ctx, name, "root"))
	}
	must(root.AuthEnable(ctx))
	servers := map[string]apiServer{}
	for _, tenant := range tenants {
		addTenant(t, root, tenant)
		issue(t, at, tenant)
		servers[tenant] = startAPIServer(t, c, tenant)
	}

	const configMaps = "/api/v1/namespaces/default/configmaps"
	beforeAndAfterCrash(t, c, func(round int) {
		for i, tenant := range tenants {
			name, other := fmt.Sprint(tenant, "-", round), tenants[1-i]
			waitFor(t, "the API server of "+tenant, func(ctx context.Context) error {
				status, text := servers[tenant].ask(ctx, "GET", "/readyz", "")
				return unless(status == http.StatusOK, "%s", text)
			})
			waitFor(t, "a ConfigMap", func(ctx context.Context) error {
				_, created := servers[tenant].ask(ctx, "POST", configMaps, fmt.Sprintf(`{"metadata":{"name":%q}}`, name))
				// From the watch cache, which only a watch of the store fills.
				_, listed := servers[tenant].ask(ctx, "GET", configMaps+"?resourceVersion=0", "")
				return unless(strings.Contains(listed, name) && !strings.Contains(listed, other), "%s %s", created, listed)
			})
		}
	})

	files := transport.TLSInfo{TrustedCAFile: at + "/ca.crt", CertFile: at + "/north.crt", KeyFile: at + "/north.key"}
	north := must(clientv3.New(clientv3.Config{Endpoints: c.addresses(), TLS: must(files.ClientConfig()), Logger: zap.NewNop()}))
	defer north.Close()
	own := must(north.Get(within(t, stuck), "/north/configmaps/default/", clientv3.WithPrefix()))
	check(t, unless(own.Count == 2, "north has %d ConfigMaps", own.Count))
	_, err := north.Get(within(t, stuck), "/south/", clientv3.WithPrefix())
	check(t, unless(errors.Is(err, rpctypes.ErrPermissionDenied), "north reads the keys of south: %v", err))
}

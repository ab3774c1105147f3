package configcenters

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"minikafka/compat-tests/harness/brokerproc"
)

// waitTimeout exceeds the interval at which a broker repeats the log line of a failing reload.
const waitTimeout = 2 * time.Minute

// store is a running configuration center with TLS and authentication. Its credential can only read
// the paths kafka/*.
type store struct {
	class  string
	params []string // Provider parameters, as name=value.
	prefix string   // Prefix of a document's name in a reference.
	// credential must not appear in any output of the broker.
	credential string
	process    *os.Process // Nil for a local store.
	put        func(name string, values map[string]string)
	putText    func(name, text string) // Writes an unparsed document. Nil for a local store.
	remove     func(name string)
	setAccess  func(allowed bool)
}

// declaration returns the properties that declare s as the provider "store".
func (s *store) declaration() []string {
	lines := []string{"config.providers=store", "config.providers.store.class=" + s.class}
	for _, p := range s.params {
		lines = append(lines, "config.providers.store.param."+p)
	}
	return lines
}

func (s *store) reference(name, key string) string {
	return "${store:" + s.prefix + name + ":" + key + "}"
}

func (s *store) putProperties(name string, values map[string]string) {
	s.putText(name, formatProperties(values))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await polls try until it succeeds.
func await(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %v", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func freeAddr(t *testing.T) (address, port string) {
	address, err := brokerproc.FreeAddr()
	check(t, err)
	_, port, _ = strings.Cut(address, ":")
	return address, port
}

func writeFile(t *testing.T, path, content string) string {
	check(t, os.WriteFile(path+".tmp", []byte(content), 0o600))
	check(t, os.Rename(path+".tmp", path))
	return path
}

func readFile(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	check(t, err)
	return string(data)
}

func formatProperties(values map[string]string) (text string) {
	for name, value := range values {
		text += name + "=" + strings.ReplaceAll(value, "\n", `\n`) + "\n"
	}
	return text
}

var install = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("./install")
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

// server holds the files and the address of a store's process.
type server struct {
	t                               *testing.T
	bin, dir, ca, keystore, address string
	port                            string
	client                          *http.Client
}

func newServer(t *testing.T) *server {
	bin, err := install()
	check(t, err)
	s := &server{t: t, bin: strings.TrimSpace(string(bin)), dir: t.TempDir()}
	s.address, s.port = freeAddr(t)
	s.ca, s.keystore, err = brokerproc.WriteCertificates(s.dir)
	check(t, err)
	s.client = &http.Client{
		Timeout:   waitTimeout,
		Transport: &http.Transport{TLSClientConfig: trusting(readFile(t, s.ca)), DisableKeepAlives: true},
	}
	return s
}

func trusting(ca string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12}
}

// start runs a program until the test ends and returns a store whose first URL refuses connections.
func (s *server) start(program string, args ...string) *store {
	log, err := os.Create(filepath.Join(s.dir, "log"))
	check(s.t, err)
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, log, log
	check(s.t, brokerproc.StartChild(cmd))
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		_ = log.Close()
		if text := readFile(s.t, log.Name()); s.t.Failed() {
			s.t.Logf("%s log tail:\n%s", program, text[max(0, len(text)-2000):])
		}
	})
	return &store{
		class:   program,
		process: cmd.Process,
		params:  []string{"url=https://127.0.0.1:1,https://" + s.address, "ssl.ca.location=" + s.ca},
	}
}

// call sends a request, with body as JSON unless it is a string, until it succeeds, and returns the
// JSON object in the response, if any. Consul and Vault both accept bearer tokens.
func (s *server) call(token, method, path string, body any) (result map[string]any) {
	s.t.Helper()
	data, err := json.Marshal(body)
	check(s.t, err)
	if text, ok := body.(string); ok {
		data = []byte(text)
	}
	await(s.t, func() error {
		req, err := http.NewRequestWithContext(s.t.Context(), method, "https://"+s.address+path, bytes.NewReader(data))
		check(s.t, err)
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := s.client.Do(req)
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		if resp.StatusCode/100 != 2 {
			return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
		}
		_ = json.Unmarshal(text, &result)
		return err
	})
	return result
}

// useToken makes st authenticate with a token file.
func (s *server) useToken(st *store, token string) {
	file := filepath.Join(s.dir, "token")
	st.credential, st.params = token, append(st.params, "token.file="+file)
	st.setAccess = func(allowed bool) {
		writeFile(s.t, file, map[bool]string{true: token, false: "00000000-0000-0000-0000-000000000000"}[allowed]+"\n")
	}
	st.setAccess(true)
}

func startEtcd(t *testing.T) *store {
	s := newServer(t)
	peer, _ := freeAddr(t)
	st := s.start("etcd", "--listen-client-urls=https://"+s.address, "--advertise-client-urls=https://"+s.address,
		"--listen-peer-urls=http://"+peer,
		"--cert-file="+s.keystore, "--key-file="+s.keystore, "--bcrypt-cost=4")
	flags := []string{
		"--endpoints=https://" + s.address, "--cacert=" + s.ca, "--dial-timeout=60s", "--command-timeout=60s",
	}
	etcdctl := func(args ...string) {
		t.Helper()
		out, err := exec.Command(filepath.Join(s.bin, "etcdctl"), append(flags, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("etcdctl %s: %v: %s", args[0], err, out)
		}
	}
	s.call("", http.MethodGet, "/version", "")
	st.prefix, st.credential = "/kafka/", "etcd-password-7f3a"
	for _, command := range []string{
		"user add root:root", "user grant-role root root", "user add kafka:" + st.credential, "role add reader",
		"role grant-permission reader --prefix read /kafka/", "user grant-role kafka reader", "auth enable",
	} {
		etcdctl(strings.Fields(command)...)
	}
	flags = append(flags, "--user=root:root")
	st.params = append(st.params, "username=kafka",
		"password.file="+writeFile(t, filepath.Join(s.dir, "password"), st.credential))
	st.putText = func(name, text string) { etcdctl("put", st.prefix+name, text) }
	st.put = st.putProperties
	st.remove = func(name string) { etcdctl("del", st.prefix+name) }
	st.setAccess = func(allowed bool) {
		etcdctl("user", map[bool]string{true: "grant-role", false: "revoke-role"}[allowed], "kafka", "reader")
	}
	return st
}

//nolint:lll // multi-line string literal
func startConsul(t *testing.T) *store {
	const root = "6f1f0c3e-5d0b-4b57-9d3e-0a4f4f1f7a11"
	s := newServer(t)
	_, rpc := freeAddr(t)
	// Gossip uses another address, because FreeAddr holds the UDP port of 127.0.0.1.
	_, gossip := freeAddr(t)
	st := s.start("consul", "agent", "-dev", "-bind=127.0.0.2", "-client=127.0.0.1", "-log-level=warn", "-hcl", fmt.Sprintf(`
		ports { https = %s, server = %s, serf_lan = %s, serf_wan = -1, http = -1, dns = -1, grpc = -1 }
		cert_file = %[4]q
		key_file = %[4]q
		disable_update_check = true
		performance { raft_multiplier = 1 }
		acl { enabled = true, default_policy = "deny", tokens { master = %q } }`, s.port, rpc, gossip, s.keystore, root))
	s.call(root, http.MethodPut, "/v1/acl/policy", map[string]any{
		"Name":  "reader",
		"Rules": `key_prefix "kafka/" { policy = "read" }`,
	})
	token := s.call(root, http.MethodPut, "/v1/acl/token", map[string]any{"Policies": []any{map[string]any{
		"Name": "reader",
	}}})
	s.useToken(st, token["SecretID"].(string))
	st.prefix = "kafka/"
	st.putText = func(name, text string) { s.call(root, http.MethodPut, "/v1/kv/kafka/"+name, text) }
	st.put = st.putProperties
	st.remove = func(name string) { s.call(root, http.MethodDelete, "/v1/kv/kafka/"+name, "") }
	return st
}

func startVault(t *testing.T) *store {
	s := newServer(t)
	cluster, _ := freeAddr(t)
	st := s.start("vault", "server", "-config="+writeFile(t, filepath.Join(s.dir, "vault.hcl"), fmt.Sprintf(`
		disable_mlock = true
		api_addr = "https://%s"
		storage "inmem" {}
		listener "tcp" {
			address = %[1]q
			tls_cert_file = %[2]q
			tls_key_file = %[2]q
			cluster_address = %[3]q
		}`, s.address, s.keystore, cluster)))
	keys := s.call("", http.MethodPut, "/v1/sys/init", map[string]any{"secret_shares": 1, "secret_threshold": 1})
	root := keys["root_token"].(string)
	s.call("", http.MethodPut, "/v1/sys/unseal", map[string]any{"key": keys["keys"].([]any)[0]})
	s.call(root, http.MethodPost, "/v1/sys/mounts/secret", map[string]any{
		"type":    "kv",
		"options": map[string]any{"version": "2"},
	})
	s.call(root, http.MethodPut, "/v1/sys/policies/acl/reader", map[string]any{
		"policy": `path "secret/data/kafka/*" { capabilities = ["read"] }`,
	})
	token := s.call(root, http.MethodPost, "/v1/auth/token/create", map[string]any{"policies": []string{"reader"}})
	s.useToken(st, token["auth"].(map[string]any)["client_token"].(string))
	st.prefix = "secret/kafka/"
	st.put = func(name string, values map[string]string) {
		s.call(root, http.MethodPost, "/v1/secret/data/kafka/"+name, map[string]any{"data": values})
	}
	st.putText = func(name, text string) { st.put(name, map[string]string{"document": text}) }
	st.remove = func(name string) { s.call(root, http.MethodDelete, "/v1/secret/data/kafka/"+name, "") }
	return st
}

const kafkaProviderPackage = "org.apache.kafka.common.config.provider."

// mountConfigMap returns a store of one document that is updated as the kubelet updates a volume:
// it writes a new directory, swaps the ..data symlink and deletes the old directory.
func mountConfigMap(t *testing.T) *store {
	dir := t.TempDir()
	swap := func(populate func(version string)) {
		old, _ := os.Readlink(dir + "/..data")
		version, err := os.MkdirTemp(dir, "..v")
		check(t, err)
		populate(version)
		check(t, os.Symlink(version, dir+"/..tmp"))
		check(t, os.Rename(dir+"/..tmp", dir+"/..data"))
		check(t, os.RemoveAll(old))
	}
	return &store{
		class: kafkaProviderPackage + "FileConfigProvider", params: []string{"allowed.paths=" + dir}, prefix: dir + "/",
		put: func(name string, values map[string]string) {
			swap(func(version string) { writeFile(t, filepath.Join(version, name), formatProperties(values)) })
			_ = os.Symlink("..data/"+name, filepath.Join(dir, name)) // It exists after the first update.
		},
		remove: func(string) { swap(func(string) {}) },
	}
}

package harness

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// OpenSearchServer is OpenSearch with its security plugin. It takes requests of up to OpenSearchMaxBytes.
type OpenSearchServer struct{ *Server }

// The users of OpenSearch have the same password. The admin may do everything, and the guest nothing.
const (
	OpenSearchAdmin    = "admin"
	OpenSearchGuest    = "guest"
	OpenSearchPassword = "p@ss:w/rd 1" // #nosec G101 -- a test server on loopback
	OpenSearchMaxBytes = 256 << 10
)

const (
	openSearchVersion = "3.5.0"
	openSearchPlugin  = "3.4.0"  // the nearest release of the security plugin in Maven
	openSearchOwner   = "nobody" // it refuses to run as root
)

const openSearchSettings = `discovery.type: single-node
network.host: 127.0.0.1
http.port: %d
transport.port: 0
http.max_content_length: %db
cluster.routing.allocation.disk.threshold_enabled: false
plugins.security.allow_default_init_securityindex: true
plugins.security.ssl.transport: {pemcert_filepath: node.pem, pemkey_filepath: node.key, pemtrustedcas_filepath: ca.pem}
`

const openSearchLogging = `appender.console.type = Console
appender.console.name = console
rootLogger.level = warn
rootLogger.appenderRef.console.ref = console
`

const openSearchLogin = `config:
  dynamic:
    authc:
      basic: {http_enabled: true, order: 0, http_authenticator: {type: basic}, authentication_backend: {type: intern}}
`

// StartOpenSearch starts a server that ends with the test. That takes several seconds.
func StartOpenSearch(t testing.TB) *OpenSearchServer {
	t.Helper()
	node := NewAuthority(t).Issue(t, "node") // the security plugin needs it, even for one node
	kind := ServerKind{
		Name:    "opensearch",
		Install: installOpenSearch,
		Prepare: func(home string, s *Server) error { return prepareOpenSearch(home, node, s) },
		Command: openSearchCommand,
	}

	return &OpenSearchServer{kind.Start(t)}
}

func openSearchCommand(_ string, s *Server) Spec {
	return Spec{
		Path: "java", User: openSearchOwner,
		Args: []string{
			"-Xmx300m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-javaagent:" + s.Dir + "/agent/opensearch-agent.jar", "-Dlog4j2.disable.jmx=true",
			"-Djava.io.tmpdir=" + s.Dir + "/tmp", "-Dopensearch.path.home=" + s.Dir, "-Dopensearch.path.conf=" + s.Dir + "/config",
			"-Dopensearch.distribution.type=tar", "-cp", s.Dir + "/lib/*", "org.opensearch.bootstrap.OpenSearch",
		},
		Ready: func(ctx context.Context) error {
			_, err := (&OpenSearchServer{s}).request(ctx, http.MethodGet, "/", "")
			return err
		},
	}
}

// installOpenSearch joins the server from conda-forge with its security plugin from Maven, and returns
// the directory. It leaves out the modules that no test needs, because each makes the start slower.
func installOpenSearch(t testing.TB) string {
	t.Helper()
	installed := filepath.Join(CondaProgram(t, "opensearch", "opensearch="+openSearchVersion, "--no-deps"), "../../libexec/opensearch")
	plugins := filepath.Dir(JavaClasspath(t, "opensearch-security", openSearchPlugin))

	return Cached(t, "opensearch-with-security-"+openSearchVersion, func(dir string) error {
		plugin, err := zip.OpenReader(filepath.Join(plugins, "opensearch-security-"+openSearchPlugin+".0.zip"))
		if err != nil {
			return err
		}
		defer plugin.Close()

		return errors.Join(
			os.CopyFS(dir+"/agent", os.DirFS(installed+"/agent")),
			os.CopyFS(dir+"/lib", os.DirFS(installed+"/lib")),
			os.CopyFS(dir+"/modules/transport-netty4", os.DirFS(installed+"/modules/transport-netty4")),
			os.CopyFS(dir+"/modules/reindex", os.DirFS(installed+"/modules/reindex")),
			os.CopyFS(dir+"/modules/rule-framework", os.DirFS(installed+"/modules/rule-framework")),
			os.CopyFS(dir+"/plugins/opensearch-security", plugin),
			admitOpenSearchPlugin(dir+"/plugins/opensearch-security/plugin-descriptor.properties"),
		)
	})
}

// admitOpenSearchPlugin names the server's version in the descriptor, since the server loads no plugin for another.
func admitOpenSearchPlugin(descriptor string) error {
	text, err := os.ReadFile(descriptor)
	if err != nil {
		return err
	}

	const key = "opensearch.version="
	return os.WriteFile(descriptor, []byte(strings.Replace(string(text), key+openSearchPlugin, key+openSearchVersion, 1)), 0o600)
}

// prepareOpenSearch copies the installation, since the server's user may have no access to the cache.
func prepareOpenSearch(home string, node *Identity, s *Server) error {
	files, err := openSearchConfig(node, s)
	if err != nil {
		return err
	}

	errs := []error{os.CopyFS(s.Dir, os.DirFS(home)), os.Chmod(filepath.Dir(s.Dir), 0o711)}
	for _, dir := range []string{"bin", "tmp", "config/opensearch-security"} {
		errs = append(errs, os.MkdirAll(filepath.Join(s.Dir, dir), 0o700))
	}

	for name, text := range files {
		errs = append(errs, os.WriteFile(filepath.Join(s.Dir, "config", name), []byte(text), 0o600))
	}

	owner, err := lookupCredential(openSearchOwner)
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}

	return filepath.WalkDir(s.Dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, int(owner.Uid), int(owner.Gid)))
	})
}

// openSearchConfig returns the files of the configuration by name.
func openSearchConfig(node *Identity, s *Server) (map[string]string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(OpenSearchPassword), bcrypt.MinCost)
	if err != nil {
		return nil, err
	}

	files := map[string]string{
		"opensearch.yml":    fmt.Sprintf(openSearchSettings, s.Port, OpenSearchMaxBytes),
		"log4j2.properties": openSearchLogging,
	}

	for name, path := range map[string]string{"node.pem": node.Cert, "node.key": node.Key, "ca.pem": node.CA} {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}

		files[name] = string(text)
	}

	for name, text := range map[string]string{
		"config":         openSearchLogin,
		"internal_users": fmt.Sprintf("%s: {hash: %[3]q}\n%[2]s: {hash: %[3]q}\n", OpenSearchAdmin, OpenSearchGuest, hash),
		"roles_mapping":  "all_access: {users: [" + OpenSearchAdmin + "]}\n",
		"allowlist":      "config: {enabled: false}\n",
		"action_groups":  "", "nodes_dn": "", "roles": "", "tenants": "",
	} {
		files["opensearch-security/"+name+".yml"] = fmt.Sprintf("_meta: {type: %s, config_version: 2}\n%s", strings.ReplaceAll(name, "_", ""), text)
	}

	return files, nil
}

// Do sends a request as the admin, and returns the body of the answer. A failure fails the test.
func (s *OpenSearchServer) Do(t testing.TB, method, path, body string) []byte {
	t.Helper()
	answer, err := s.request(t.Context(), method, path, body)
	if err != nil {
		t.Fatalf("harness: opensearch: %v", err)
	}

	return answer
}

func (s *OpenSearchServer) request(ctx context.Context, method, path, body string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+s.Addr+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}

	request.Close = true
	request.Header.Set("Content-Type", "application/json")
	request.SetBasicAuth(OpenSearchAdmin, OpenSearchPassword)

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, answer)
	}

	return answer, err
}

//go:build servers

package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
)

// Hazard: a client that may apply routes can read and write any file of the node's user.
func TestRoutesOfANodeWithTheDefaultsStayInItsDirectory(t *testing.T) {
	t.Parallel()
	dir, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(filepath.Join(dir, "routes.yaml"), []byte("first: {enabled: false, input: {static: x}}"), 0o600); err != nil {
		t.Fatal(err)
	}

	env := []string{"NODE_SECRET=hunter2", "HOME=" + dir, "AWS_CONFIG_FILE=" + dir + "/aws.ini"}
	p := startNode(t, dir, env, "--data-dir", "state", "--listen", "127.0.0.1:0", "--routes", "routes.yaml")
	const input, output = `{static: x}`, `{"null": {}}`
	file := func(path string) string { return fmt.Sprintf(`{file: {path: %q}}`, path) }
	for name, c := range map[string]struct{ input, output, says string }{
		"inside":                  {file("in.csv"), output, ""},
		"read outside":            {file("/etc/passwd"), output, "--file-root"},
		"write outside":           {input, file(outside + "/new"), "--file-root"},
		"write through a link":    {input, file(dir + "/link/new"), "--file-root"},
		"read the node's state":   {file(dir + "/state/raft/*"), output, "belongs to the node itself"},
		"write its routes":        {input, file("routes.yaml"), "belongs to the node itself"},
		"write its AWS settings":  {input, file("aws.ini"), "belongs to the node itself"},
		"write into its home":     {input, file(".aws/config"), "hidden files"},
		"read the environment":    {`{static: {body: x}, middlewares: [{id: "${payload:a}${env:NODE_SECRET}"}]}`, output, "--allow-env NODE_SECRET"},
		"connect to the metadata": {input, `{kafka: {url: "169.254.169.254:80", topic: t}}`, "--egress"},
	} {
		text := fmt.Sprintf("{routes: {r: {enabled: false, input: %s, output: %s}}}", c.input, c.output)
		_, err := p.Apply(t.Context(), api.File{Name: "attack.yaml", Text: text}, "", true)
		if c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(fmt.Sprintf("%+v", err), c.says)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

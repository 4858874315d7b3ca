//go:build servers

package seeds

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	oldKey = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE="
	newKey = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI="
)

var (
	beforeRotation = []string{"KEY=" + oldKey, "KEY_ID=old", "OLD_KEY=" + oldKey}
	afterRotation  = []string{"KEY=" + newKey, "KEY_ID=new", "OLD_KEY=" + oldKey}
)

// withFile returns another route in the directory of r.
func (r *guideRoute) withFile(file string, env ...string) *guideRoute {
	return &guideRoute{t: r.t, file: filepath.Join(filepath.Dir(r.file), file), dir: r.dir, env: slices.Concat(r.env, env)}
}

// failWithoutKeys expects a run to fail with a text, and to show no key.
func (r *guideRoute) failWithoutKeys(want string, env ...string) {
	r.t.Helper()
	out, err := r.start(env...)
	if text := string(out); err == nil || !strings.Contains(text, want) || strings.Contains(text, oldKey[:12]) || strings.Contains(text, newKey[:12]) {
		r.t.Errorf("%v; want %s\n%s", err, want, out)
	}
}

func TestAnEncryptedFileOutlivesACrashAndAKeyRotation(t *testing.T) {
	r := newRoute(t, "encrypt-file.yaml", beforeRotation...)
	r.write("order-1")
	r.run()
	r.withFile("decrypt-file.yaml").run()

	r.write("order-1", "order-2", "order-3")
	r.crashAt("append.written=kill")
	r.failWithoutKeys(`another key named "old"`, "KEY="+newKey)
	r.env = afterRotation
	r.run()

	reader := r.withFile("decrypt-file.yaml")
	reader.failWithoutKeys(`the key "new" is unknown`, beforeRotation...)
	reader.run()
	expect(t, "orders", r.lines("out.jsonl"), "order-1 order-2 order-3")
}

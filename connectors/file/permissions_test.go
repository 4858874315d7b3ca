package file

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// The umask belongs to the process, so this test isn't parallel.
func TestPermissionsHoldUnderAnyUmask(t *testing.T) {
	for _, umask := range []int{0o077, 0o777, 0} {
		for _, kind := range []string{"parts", "append", "dlq"} {
			for _, hasRules := range []bool{false, true} {
				root := t.TempDir()
				must(t, os.Chmod(root, 0o711|fs.ModeSetgid)) // #nosec G302 -- a directory
				spec := &route.Spec{}
				if hasRules {
					var err error
					spec.Access, err = access.New(access.Options{FileRoots: []string{root}})
					must(t, err)
				}

				writeUnderUmask(t, umask, kind, filepath.Join(root, "a", "b"), spec)

				files := 0
				must(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
					want := fs.FileMode(0o640)
					switch {
					case err != nil:
						return err
					case path == root:
						want = 0o711 | fs.ModeDir | fs.ModeSetgid
					case info.IsDir():
						want = 0o750 | fs.ModeDir | fs.ModeSetgid
					default:
						files++
					}

					if info.Mode() != want {
						t.Errorf("umask %03o, %s, rules %v: %s has %v, want %v", umask, kind, hasRules, path, info.Mode(), want)
					}

					return nil
				}))
				if files == 0 {
					t.Errorf("%s: no file was written", kind)
				}
			}
		}
	}
}

func writeUnderUmask(t *testing.T, umask int, kind, dir string, spec *route.Spec) {
	t.Helper()
	defer syscall.Umask(syscall.Umask(umask))

	cfg, claim := Config{Path: filepath.Join(dir, "out.jsonl"), Format: "raw", Permissions: "0640"}, ordersClaim(1)
	switch kind {
	case "parts":
		cfg.Path, cfg.NameBy = dir, "source_position"
	case "dlq":
		claim.Leg = connectors.LegDeadLetters
	}

	sink, err := filesink.New(&cfg, connectors.Site{Spec: spec})
	must(t, err)
	prepared, err := sink.Prepare(t.Context(), claim.Partition)
	must(t, err)
	writer, err := prepared.Open(t.Context(), claim)
	must(t, err)
	defer writer.Close()

	if parts, ok := writer.(connectors.PartWriter); ok {
		stage(t, parts, "x")
		must(t, parts.Publish(t.Context(), seal(t, parts, 0, 1)))
		return
	}

	put(t, writer.(connectors.PlainWriter), "x")
}

func TestAnExistingFileKeepsItsPermissions(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.jsonl"), Format: "raw", Permissions: "0644"}
	must(t, os.WriteFile(cfg.Path, nil, 0o600))

	put(t, openAppender(t, cfg, ordersClaim(1)), "x")

	if info, err := os.Stat(cfg.Path); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

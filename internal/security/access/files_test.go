package access_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/internal/security/access"
)

func TestAFileThatIsReplacedMeanwhileStillOpens(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "letters")

	rules, err := access.New(access.Options{FileRoots: []string{dir}})
	if err := errors.Join(err, os.WriteFile(path, nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	for range 500 {
		replaced := make(chan error, 1)
		go func() { replaced <- errors.Join(os.WriteFile(path+".new", nil, 0o600), os.Rename(path+".new", path)) }()

		for err == nil && len(replaced) == 0 {
			var f *os.File
			if f, err = rules.OpenFile(path, os.O_RDONLY, 0); err == nil {
				err = f.Close()
			}
		}

		if err := errors.Join(err, <-replaced); err != nil {
			t.Fatal(err)
		}
	}
}

package records

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func TestAPayloadOfTheMiddlewareIsNotAnEncryptedFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "payloads.enc")
	write(t, path, "\x01\x00\x07default, and the rest of an envelope\n")
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()

	s := &Input{Spec: &route.Spec{}}
	if s.checkMagic(f) == nil {
		t.Error("a copy of an encrypted object is read as text")
	}

	s.Spec.Input.Middlewares = []route.Middleware{{Type: "encryption"}}
	must(t, s.checkMagic(f))
}

func TestTypedCopyOfAPipeHasALimit(t *testing.T) {
	_, err := copyWithin(t.Context(), new(bytes.Buffer), strings.NewReader("12345"), "a", 5, "")
	must(t, err)
	_, err = copyWithin(t.Context(), new(bytes.Buffer), strings.NewReader("123456"), "a", 5, "")
	if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "more than 5 bytes") {
		t.Error(err)
	}
}

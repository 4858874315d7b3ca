package file

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
)

// encryptedLines returns an input for raw lines, and a function that makes a frame for it.
func encryptedLines(t *testing.T, compression compress.Codec) (Config, func(text string) string) {
	cfg := Config{Format: "raw", Compression: string(compression), Encryption: &EncryptionConfig{Key: keyText(1), KeyID: "k", Cipher: "aes256gcm"}}
	keys, err := cfg.Encryption.Keys()
	must(t, err)

	return cfg, func(text string) string {
		packer, err := crypt.NewPacker(keys, compression, crypt.File)
		must(t, err)
		defer packer.Close()

		var frame bytes.Buffer
		must(t, errors.Join(packer.Add(&frame, []byte(text)), packer.EndMember(&frame)))
		return frame.String()
	}
}

func TestDecryptionFollowsAFileAndResumes(t *testing.T) {
	t.Parallel()
	for _, compression := range []compress.Codec{compress.None, compress.Zstd} {
		cfg, frame := encryptedLines(t, compression)
		first, second := frame("a\nb\n"), frame("c\n")
		r := newRig(t, cfg, first+second[:20])
		expect := func(rd *records.Reader, want ...string) message.Position {
			t.Helper()
			got, end, err := drain(t, rd)
			if !slices.Equal(got, want) || !errors.Is(err, connectors.ErrEndOfInput) {
				t.Fatalf("%s: %q, %v; want %q", compression, got, err, want)
			}

			return end
		}

		rd := r.mustOpen(message.Position{})
		afterFirst := expect(rd, "a", "b")
		write(t, r.path, second[20:])
		expect(rd, "c")
		write(t, r.path, frame("d\n"))
		expect(rd, "d")
		expect(r.mustOpen(afterFirst), "c", "d")

		if got := readInSteps(t, cfg, first+second); !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("%s from a pipe: %q", compression, got)
		}
	}
}

func TestDecryptionErrorsNameTheFile(t *testing.T) {
	t.Parallel()
	cfg, frame := encryptedLines(t, compress.None)
	otherKey := cfg
	otherKey.Encryption = &EncryptionConfig{Key: keyText(2), KeyID: "k", Cipher: "aes256gcm"}

	for name, c := range map[string]struct {
		cfg     Config
		content string
	}{
		"no key": {rawLines, frame("a\n")}, "wrong key": {otherKey, frame("a\n")}, "plain file": {cfg, strings.Repeat("plain\n", 10)},
	} {
		// The file is empty when the reader opens it.
		r := newRig(t, c.cfg, "")
		rd := r.mustOpen(message.Position{})
		if _, _, err := drain(t, rd); !errors.Is(err, connectors.ErrEndOfInput) {
			t.Fatalf("%s: %v", name, err)
		}

		write(t, r.path, c.content)
		got, _, err := drain(t, rd)
		if len(got) > 0 || connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(fmt.Sprint(err), r.path) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

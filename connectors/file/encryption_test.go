package file

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/route"
)

func keyText(b byte) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, 32)) }

var (
	oldKey  = &EncryptionConfig{Key: keyText(1), KeyID: "old"}
	newKey  = &EncryptionConfig{Key: keyText(2), KeyID: "new", Cipher: "aes256gcm"}
	bothKey = &EncryptionConfig{Key: keyText(2), KeyID: "new", Cipher: "aes256gcm", DecryptKeys: map[string]string{"old": keyText(1)}}
)

func decrypted(t testing.TB, data string, c compress.Codec) string {
	t.Helper()
	keys, err := bothKey.Keys()
	must(t, err)
	r, err := crypt.NewReader(keys, c, strings.NewReader(data), compress.MaxWindow)
	must(t, err)
	defer r.Close()

	text, err := io.ReadAll(r)
	must(t, err)
	return string(text)
}

func openWriterOf(t *testing.T, cfg Config, claim connectors.Claim) connectors.Writer {
	t.Helper()
	s, err := filesink.New(&cfg, connectors.Site{Spec: claim.Spec})
	must(t, err)
	p, err := s.Prepare(t.Context(), claim.Partition)
	must(t, err)
	w, err := p.Open(t.Context(), claim)
	must(t, err)
	t.Cleanup(func() { _ = w.Close() })
	return w
}

func TestEncryptedAppendConformance(t *testing.T) {
	sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out.zst.enc"), Format: "raw", Encryption: oldKey}
		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink {
				sinktest.Declare(t, Type().DeclaredOutput(&cfg, connectors.LegOut))
				s, err := filesink.New(&cfg, connectors.Site{Spec: &route.Spec{}})
				must(t, err)
				return s
			},
			Rows: func(t *testing.T) [][]byte {
				if _, err := os.Stat(cfg.Path); errors.Is(err, os.ErrNotExist) {
					return nil
				}

				return splitRecords(t, cfg.Path, decrypted(t, contentOf(t, cfg.Path), compress.Zstd), "raw")
			},
		}
	}})
}

func TestAnEncryptedCSVFileIsContinuedAfterACrashAndARotation(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv.enc"), Format: "csv", CSV: CSVConfig{Header: true}, Encryption: oldKey}
	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, `{"name":"alice","n":1}`)
	committed := state(t, w)
	put(t, w, `{"name":"uncommitted","n":0}`)
	state(t, w)
	must(t, w.Close())
	must(t, os.Truncate(cfg.Path, fileSize(t, cfg.Path)-3))

	cfg.Encryption = newKey
	if _, err := appendTo(t, cfg, withState(ordersClaim(1), committed)); err == nil || !strings.Contains(err.Error(), `the key "old" is unknown`) {
		t.Errorf("without the key of the header: %v", err)
	}

	cfg.Encryption = bothKey
	w = openAppender(t, cfg, withState(ordersClaim(1), committed))
	put(t, w, `{"n":2,"name":"bob"}`)
	stored := string(state(t, w)) + contentOf(t, cfg.Path) + contentOf(t, filesink.ManifestPath(cfg.Path))

	if got := decrypted(t, contentOf(t, cfg.Path), compress.None); got != "name,n\nalice,1\nbob,2\n" {
		t.Errorf("%q", got)
	}

	for _, secret := range []string{"alice", "name,n", oldKey.Key, newKey.Key} {
		if strings.Contains(stored, secret) {
			t.Errorf("%s is stored", secret)
		}
	}
}

func TestAnAppendThatNobodyCouldReadIsRefused(t *testing.T) {
	t.Parallel()
	sameName := &EncryptionConfig{Key: keyText(3), KeyID: "old"}
	for _, c := range []struct {
		runs            []*EncryptionConfig
		next            *EncryptionConfig
		want, ofForeign string
	}{
		{[]*EncryptionConfig{nil}, oldKey, "it is not encrypted", ""},
		{[]*EncryptionConfig{oldKey}, nil, "it is encrypted", ""},
		{[]*EncryptionConfig{oldKey}, sameName, `another key named "old"`, `the key "old" is wrong`},
		{[]*EncryptionConfig{oldKey, newKey}, sameName, `another key named "old"`, `the key "old" is wrong`},
	} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
		claim := ordersClaim(1)
		for _, cfg.Encryption = range c.runs {
			w := openAppender(t, cfg, claim)
			put(t, w, "a record")
			claim = withState(claim, state(t, w))
			must(t, w.Close())
		}

		before := contentOf(t, cfg.Path)
		cfg.Encryption = c.next
		for i, claim := range []connectors.Claim{claim, ordersClaim(9)} {
			want := []string{c.want, cmp.Or(c.ofForeign, c.want)}[i]
			_, err := appendTo(t, cfg, claim)
			if err == nil || !strings.Contains(err.Error(), want) || connectors.Classify(err) != connectors.ClassPermanent || contentOf(t, cfg.Path) != before {
				t.Errorf("%v; want %s", err, want)
			}
		}
	}
}

func TestAnExistingEncryptedFileIsContinuedOnlyIfItIsComplete(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	for _, cfg.Encryption = range []*EncryptionConfig{oldKey, bothKey} {
		w := openAppender(t, cfg, ordersClaim(1))
		put(t, w, cfg.Encryption.KeyID)
		state(t, w)
		must(t, w.Close())
	}

	if got := decrypted(t, contentOf(t, cfg.Path), compress.None); got != "old\nnew\n" {
		t.Errorf("%q", got)
	}

	must(t, os.Truncate(cfg.Path, fileSize(t, cfg.Path)-1))
	if _, err := appendTo(t, cfg, ordersClaim(1)); err == nil || !strings.Contains(err.Error(), "is cut off") {
		t.Errorf("%v", err)
	}
}

func TestAnEncryptedPartKeepsItsPromiseAcrossARotation(t *testing.T) {
	t.Parallel()
	record := strings.Repeat("secret ", crypt.FileFrameBytes/2)
	cfg := Config{Path: t.TempDir(), Format: "raw", NameBy: "source_position", Encryption: oldKey}
	w := openWriterOf(t, cfg, ordersClaim(1)).(connectors.PartWriter)
	stage(t, w, record)
	promise := seal(t, w, 0, 1)

	spools, _ := filepath.Glob(filepath.Join(cfg.Path, ".spool-*", "*"))
	if len(spools) != 1 || strings.Contains(contentOf(t, spools[0]), "secret") || strings.Contains(promise.Digest, "crc") {
		t.Errorf("the spools %v or the digest %s show the content", spools, promise.Digest)
	}

	claim := ordersClaim(2)
	claim.Record.Intents = []checkpoint.Intent{promise}
	repeat := func(keys *EncryptionConfig, record string) (isKept bool, err error) {
		must(t, w.Close())
		cfg.Encryption = keys
		w = openWriterOf(t, cfg, claim).(connectors.PartWriter)
		stage(t, w, record)
		got, err := w.Seal(t.Context(), promise.From, promise.End, promise.Name)
		return got.Digest == promise.Digest, err
	}

	if _, err := repeat(nil, record); err == nil || !strings.Contains(err.Error(), "was promised with encryption") {
		t.Errorf("without encryption: %v", err)
	}

	if isKept, err := repeat(bothKey, "changed"); isKept || err != nil {
		t.Errorf("another record keeps the promise: %v", err)
	}

	for _, keys := range []*EncryptionConfig{bothKey, newKey} {
		if isKept, err := repeat(keys, record); !isKept || err != nil {
			t.Errorf("the promise is broken with %d old keys: %v", len(keys.DecryptKeys), err)
		}
	}

	must(t, w.Publish(t.Context(), promise))
	if got := decrypted(t, contentOf(t, filepath.Join(cfg.Path, promise.Name)), compress.None); got != record+"\n" || filepath.Ext(promise.Name) != ".enc" {
		t.Errorf("%s has %d bytes", promise.Name, len(got))
	}
}

func TestAPipeGetsEncryptedFrames(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(t, mkfifo(fifo))
	got := make(chan string, 1)
	go func() {
		b, _ := os.ReadFile(fifo)
		got <- string(b)
	}()

	w := openWriterOf(t, Config{Path: fifo, Format: "raw", Compression: "gzip", Encryption: oldKey}, ordersClaim(1))
	put(t, w.(connectors.PlainWriter), "1", "2")
	put(t, w.(connectors.PlainWriter), "3")
	must(t, w.Close())
	if text := decrypted(t, <-got, compress.Gzip); text != "1\n2\n3\n" {
		t.Errorf("%q", text)
	}
}

func TestDeadLettersNeverGoToAnEncryptedFile(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw", Encryption: oldKey}
	if err := cfg.TakesLetters(nil); err == nil || err.Field != "file.encryption" {
		t.Errorf("%v", err)
	}

	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, "1")
	state(t, w)
	must(t, errors.Join(w.Close(), os.Remove(filesink.ManifestPath(cfg.Path))))

	cfg.Encryption = nil
	if err := openLetterWriter(t, cfg).Write(t.Context(), batchOf("letter"), 0, 1); err == nil || !strings.Contains(err.Error(), "the file is encrypted") {
		t.Errorf("%v", err)
	}
}

func TestAnEndpointWithRotatedKeysIsTheSameEndpoint(t *testing.T) {
	t.Parallel()
	types := connectors.NewRegistry([]connectors.Type{Type()}, nil)
	decode := func(encryption string) *route.Spec {
		spec, err := route.DecodeRoute("r", "input: {file: {path: a, encryption: "+encryption+"}}\noutput: {file: {path: b}}\n", types)
		must(t, err)
		return spec
	}

	before := decode("{key: " + oldKey.Key + "}")
	after := decode("{key: " + newKey.Key + ", key_id: new, cipher: aes256gcm, decrypt_keys: {default: " + oldKey.Key + "}}")
	if !before.Input.Same(&after.Input) || before.Input.Same(&decode("null").Input) {
		t.Error("a position depends on whether there is encryption, but not on the keys")
	}

	if text := after.Masked(); strings.Contains(text, oldKey.Key) || strings.Contains(text, newKey.Key) || !strings.Contains(text, "aes256gcm") {
		t.Error(text)
	}
}

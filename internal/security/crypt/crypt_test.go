package crypt

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

const testWindow = 8 << 20

var codecs = []compress.Codec{compress.None, compress.Gzip, compress.Zstd, compress.LZ4}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func keyOf(b byte) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, 32)) }

func keysOf(t testing.TB, c Config) *Keys {
	t.Helper()
	keys, err := c.Keys()
	must(t, err)
	return keys
}

func firstKeys(t testing.TB) *Keys { return keysOf(t, Config{Key: keyOf(7), KeyID: "k1"}) }

func rotatedKeys(t testing.TB) *Keys {
	return keysOf(t, Config{Key: keyOf(8), KeyID: "k2", Cipher: "aes256gcm", DecryptKeys: map[string]string{"k1": keyOf(7)}})
}

// pack encrypts members. With frameBytes, frames are smaller than usual.
func pack(t testing.TB, keys *Keys, c compress.Codec, layout Layout, frameBytes int, members ...string) []byte {
	t.Helper()
	packer, err := NewPacker(keys, c, layout)
	must(t, err)
	defer packer.Close()
	if frameBytes > 0 {
		packer.(*framePacker).frameBytes = frameBytes
	}

	var out bytes.Buffer
	for _, member := range members {
		must(t, packer.Add(&out, []byte(member[:len(member)/3])))
		must(t, packer.Add(&out, []byte(member[len(member)/3:])))
		must(t, packer.EndMember(&out))
	}

	return out.Bytes()
}

func unpack(keys *Keys, c compress.Codec, input io.Reader) (string, error) {
	r, err := NewReader(keys, c, input, testWindow)
	if err != nil {
		return "", err
	}
	defer r.Close()

	text, err := io.ReadAll(r)
	return string(text), err
}

func splitFrames(data []byte) (frames [][]byte) {
	for len(data) > 0 {
		n := lengthBytes + binary.BigEndian.Uint64(data)
		frames, data = append(frames, data[:n]), data[n:]
	}

	return frames
}

// The files in testdata were written by mq-bridge 1.2.0, with both ciphers.
func TestFilesAndObjectsOfMQBridgeAreRead(t *testing.T) {
	for _, c := range codecs {
		for _, kind := range []string{"file", "object"} {
			name := fmt.Sprintf("testdata/%s-%s.enc", kind, c)
			data, err := os.ReadFile(name)
			must(t, err)

			got, err := unpack(firstKeys(t), c, iotest.OneByteReader(bytes.NewReader(data)))
			if err != nil || got != "{\"a\":1}\n{\"a\":2}\n{\"a\":3}\n" || CheckPlain(name, data) == nil {
				t.Errorf("%s: %q, %v", name, got, err)
			}
		}
	}
}

func TestContentComesBackAtAnySize(t *testing.T) {
	noise := make([]byte, ObjectFrameBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, c := range codecs {
		for layout, frame := range map[Layout]int{File: FileFrameBytes, Object: ObjectFrameBytes} {
			for _, size := range []int{0, 1, frame, frame + 1} {
				data := pack(t, rotatedKeys(t), c, layout, 0, string(noise[:size]))
				got, err := unpack(rotatedKeys(t), c, iotest.DataErrReader(bytes.NewReader(data)))
				if err != nil || got != string(noise[:size]) {
					t.Errorf("%s, layout %d: %d of %d bytes: %v", c, layout, len(got), size, err)
				}

				// These are the forms that mq-bridge reads.
				if beginsEnvelope(data) != (layout == Object && size <= frame) || CanAppend(data) != (layout == File) {
					t.Errorf("%s, layout %d: %d bytes begin with %x", c, layout, size, data[:HeadBytes])
				}
			}
		}
	}
}

func TestEveryChangedByteAndEveryCutIsNoticed(t *testing.T) {
	const text = "0123456789abcdefghijklmnopqrst"
	keys := firstKeys(t)
	for name, data := range map[string][]byte{
		"file":         pack(t, keys, compress.None, File, 10, text),
		"large object": pack(t, keys, compress.None, Object, 10, text),
		"small object": pack(t, keys, compress.None, Object, 0, text),
	} {
		frame, content := len(data)/3, 10
		if name == "small object" {
			frame, content = len(data), len(text)
		}

		for at := range data {
			before := text[:at/frame*content]
			for bit := range 8 {
				changed := slices.Clone(data)
				changed[at] ^= 1 << bit
				if got, err := unpack(keys, compress.None, bytes.NewReader(changed)); err == nil || got != before {
					t.Fatalf("%s with bit %d of byte %d changed: %q, %v", name, bit, at, got, err)
				}
			}

			isValid := at == 0 || name == "file" && at%frame == 0 // a file has no last frame
			got, err := unpack(keys, compress.None, bytes.NewReader(data[:at]))
			if got != before || (err == nil) != isValid || err != nil && name != "small object" && !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatalf("%s cut at byte %d: %q, %v", name, at, got, err)
			}
		}
	}
}

func TestFramesOfAnObjectCannotBeRearranged(t *testing.T) {
	keys := firstKeys(t)
	f := splitFrames(pack(t, keys, compress.None, Object, 1, "abcd"))
	other := splitFrames(pack(t, keys, compress.None, Object, 1, "wxyz"))
	ofFile := pack(t, keys, compress.None, File, 0, "x")
	for name, frames := range map[string][][]byte{
		"first removed": f[1:], "last alone": f[3:], "one removed": {f[0], f[2], f[3]}, "swapped": {f[0], f[2], f[1], f[3]},
		"repeated": {f[0], f[1], f[1], f[2], f[3]}, "mixed": {f[0], other[1], other[2], other[3]},
		"ended by a file": {f[0], ofFile}, "after a file": append([][]byte{ofFile}, f...), "continued": append(slices.Clone(f), ofFile),
	} {
		if got, err := unpack(keys, compress.None, bytes.NewReader(slices.Concat(frames...))); err == nil {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	keys := firstKeys(t)
	file := pack(t, keys, compress.None, File, 0, "a\n", "b\n")
	changed := slices.Clone(file)
	changed[len(changed)-1]++
	huge := slices.Clone(file)
	binary.BigEndian.PutUint64(huge, 1<<30)

	for _, c := range []struct {
		keys       *Keys
		codec      compress.Codec
		data       []byte
		text, want string
	}{
		{keysOf(t, Config{Key: keyOf(9), KeyID: "k1"}), compress.None, file, "", `the key "k1" is wrong`},
		{keysOf(t, Config{Key: keyOf(7), KeyID: "k2"}), compress.Zstd, file, "", `the key "k1" is unknown (add it to decrypt_keys)`},
		{keys, compress.None, changed, "a\n", "frame at byte 55: it was changed"},
		{keys, compress.Gzip, []byte("id,name\n1,alice\n"), "", "not encrypted"},
		{keys, compress.None, []byte("1\n"), "", "not encrypted"},
		{keys, compress.None, append(slices.Clone(file), "c\n"...), "a\nb\n", "plain text was appended"},
		{keys, compress.None, huge, "", "more than 8 MiB"},
		{keys, compress.None, append([]byte{1, 0, 1}, make([]byte, testWindow)...), "", "more than 8 MiB"},
		{keys, compress.None, pack(t, keys, compress.Zstd, File, 0, "a\n"), "", "compressed with zstd"},
		{keys, compress.Gzip, file, "", "cannot decompress"},
		{keys, compress.Zstd, file, "", "cannot decompress"},
		{keys, compress.LZ4, file, "", "cannot decompress"},
	} {
		got, err := unpack(c.keys, c.codec, bytes.NewReader(c.data))
		if got != c.text || err == nil || !strings.Contains(err.Error(), c.want) || fault.Classify(err) != fault.ClassPermanent || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s: %q, %v; want %q", c.codec, got, err, c.want)
		}
	}

	// A broken connection is neither damage nor the end.
	for _, lost := range []error{os.ErrDeadlineExceeded, fmt.Errorf("connection closed: %w", io.EOF)} {
		if _, err := unpack(keys, compress.None, io.MultiReader(bytes.NewReader(file[:55]), iotest.ErrReader(lost))); !errors.Is(err, lost) {
			t.Errorf("%v became %v", lost, err)
		}
	}
}

func TestAGrowingFileIsContinuedAcrossARotation(t *testing.T) {
	for _, c := range codecs {
		old, rest := pack(t, firstKeys(t), c, File, 0, "a\n"), pack(t, rotatedKeys(t), c, File, 0, "b\n", "c\n")
		r, err := NewReader(rotatedKeys(t), c, bytes.NewReader(old), testWindow)
		must(t, err)

		var seen []string
		for _, next := range [][]byte{rest[:len(rest)-1], rest, nil} {
			text, err := io.ReadAll(r)
			seen = append(seen, fmt.Sprintf("%q %v", text, errors.Is(err, io.ErrUnexpectedEOF)))
			must(t, r.Reset(bytes.NewReader(next)))
		}

		must(t, r.Close())
		if got := strings.Join(seen, ", "); got != `"a\n" false, "b\n" true, "b\nc\n" false` {
			t.Errorf("%s: %s", c, got)
		}
	}
}

func TestADiscardedMemberLeavesNothingInTheNext(t *testing.T) {
	packer, err := NewPacker(firstKeys(t), compress.None, Object)
	must(t, err)
	must(t, packer.Add(io.Discard, make([]byte, ObjectFrameBytes+5)))
	packer.DiscardMember()

	for _, text := range []string{"a", "b"} {
		var out bytes.Buffer
		must(t, errors.Join(packer.Add(&out, []byte(text)), packer.EndMember(&out)))
		if got, err := unpack(firstKeys(t), compress.None, &out); got != text {
			t.Errorf("%q, %v", got, err)
		}
	}
}

func TestNoNonceIsUsedTwice(t *testing.T) {
	heads := map[string]bool{}
	for range 2 {
		for _, frame := range splitFrames(pack(t, rotatedKeys(t), compress.None, File, 1, strings.Repeat("a", 1000))) {
			envelope, _ := ParseEnvelope(frame[lengthBytes:])
			heads[string(envelope.Head)] = true
		}
	}

	if len(heads) != 2000 {
		t.Errorf("%d nonces for 2000 frames", len(heads))
	}
}

func TestMemoryDoesNotGrowWithTheContent(t *testing.T) {
	const blocks, blockBytes = 128 << 10, 1 << 10
	for _, layout := range []Layout{File, Object} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)

		packer, err := NewPacker(rotatedKeys(t), compress.None, layout)
		must(t, err)
		from, to := io.Pipe()
		go func() {
			block := make([]byte, blockBytes)
			for range blocks {
				_ = packer.Add(to, block) // the reader counts the bytes
			}

			to.CloseWithError(packer.EndMember(to))
		}()

		r, err := NewReader(rotatedKeys(t), compress.None, from, testWindow)
		must(t, err)
		n, err := io.Copy(io.Discard, r)
		must(t, err)

		runtime.ReadMemStats(&after)
		allocated, count := after.TotalAlloc-before.TotalAlloc, after.Mallocs-before.Mallocs
		t.Logf("layout %d: %d allocations of %d KiB", layout, count, allocated>>10)
		if n != blocks*blockBytes || allocated > 48<<20 || count > 400 {
			t.Errorf("layout %d: %d bytes took %d allocations of %d bytes", layout, n, count, allocated)
		}
	}
}

func TestADigestIsHiddenAndOutlivesARotation(t *testing.T) {
	const digest, another = "crc32c:01234567", "crc32c:76543210"
	promised, _ := firstKeys(t).HideDigest("p", digest, "")
	if fresh, _ := rotatedKeys(t).HideDigest("p", digest, ""); fresh == promised || strings.Contains(promised, "01234567") {
		t.Errorf("%s does not depend on the key", promised)
	}

	if got, ok := rotatedKeys(t).HideDigest("p", digest, promised); got != promised || !ok {
		t.Errorf("the same content has %s, not %s", got, promised)
	}

	if got, _ := rotatedKeys(t).HideDigest("p", another, promised); got == promised {
		t.Error("other content keeps the promise")
	}

	if got, ok := keysOf(t, Config{Key: keyOf(9), KeyID: "k1"}).HideDigest("p", digest, promised); got != promised || ok {
		t.Errorf("without the old key: %s, %v", got, ok)
	}
}

func TestBadKeysAreNamedButNotShown(t *testing.T) {
	for want, c := range map[string]Config{
		`"k1" must be 32 bytes`:     {Key: keyOf(7)[4:], KeyID: "k1"},
		`"old" must be 32 bytes`:    {Key: keyOf(7), KeyID: "k1", DecryptKeys: map[string]string{"old": "BwcH!"}},
		`different keys named "k1"`: {Key: keyOf(8), KeyID: "k1", DecryptKeys: map[string]string{"k1": keyOf(7)}},
	} {
		if _, err := c.Keys(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "BwcH") {
			t.Errorf("%v; want %s", err, want)
		}
	}
}

// FuzzFrames checks that no input makes the reader panic, or deliver anything but authentic frames.
func FuzzFrames(f *testing.F) {
	keys := rotatedKeys(f)
	for _, layout := range []Layout{File, Object} {
		f.Add(pack(f, keys, compress.None, layout, 2, "aaaaaa"))
		f.Add(pack(f, firstKeys(f), compress.None, layout, 0, "aa"))
	}

	f.Add([]byte("plain text\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := unpack(keys, compress.None, bytes.NewReader(data))
		if strings.ReplaceAll(got, "aa", "") != "" || err == nil && (got == "") != (len(data) == 0) {
			t.Fatalf("%q, %v", got, err)
		}

		if got != "" && CheckPlain(Extension, data) == nil {
			t.Fatal("encrypted data passes for plain text")
		}

		if slow, slowErr := unpack(keys, compress.None, iotest.OneByteReader(bytes.NewReader(data))); slow != got || fmt.Sprint(slowErr) != fmt.Sprint(err) {
			t.Fatalf("%q, %v at once, but %q, %v byte by byte", got, err, slow, slowErr)
		}
	})
}

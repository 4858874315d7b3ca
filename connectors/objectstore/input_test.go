//go:build servers

package objectstore

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func testInputConformance(t *testing.T, store testStore) {
	sourcetest.Run(t, sourcetest.Harness{Records: 40, New: func(t *testing.T) *sourcetest.Subject {
		prefix, objects := store.newPrefix(t), 0
		add := func(content string) {
			prefix.write(fmt.Sprintf("%04d.jsonl", objects), content)
			objects++
		}

		const line = `{"n":%d,"text":"some padding that makes three megabytes of fewer records"}`
		return &sourcetest.Subject{
			Open: func(t *testing.T) connectors.Source {
				spec, registry, err := decodeTestRoute("input: {" + prefix.input("format: strict_json,") + "}\noutput: {'null': {}}")
				check(t, err)
				sourcetest.Declare(t, Type().DeclaredInput(spec.Input.Config))
				source, err := registry.Source(spec, connectors.Env{})
				check(t, err)
				return source
			},
			Append: func(_ *testing.T, from, n int) {
				add(numberedLines(line, from, n-n/3))
				add(numberedLines(line, from+n-n/3, n/3))
			},
			Payload:   func(i int) []byte { return fmt.Appendf(nil, line, i) },
			AppendBad: func(*testing.T) { add("not JSON\n") },
			Replace:   func(*testing.T) { prefix.write("0000.jsonl", numberedLines(line, 100, 20)) },
			Ends:      true, Resumes: true,
		}
	}})
}

func pack(t *testing.T, text string, compression compress.Codec, key string, layout crypt.Layout) string {
	t.Helper()
	var config *crypt.Config
	if key != "" {
		config = &crypt.Config{Key: key, KeyID: "default", Cipher: "aes256gcm"}
	}

	keys, err := config.Keys()
	check(t, err)
	packer, err := crypt.NewPacker(keys, compression, layout)
	check(t, err)
	defer packer.Close()

	var packed bytes.Buffer
	check(t, packer.Add(&packed, []byte(text)))
	check(t, packer.EndMember(&packed))
	return packed.String()
}

func TestInputConfiguration(t *testing.T) {
	t.Parallel()
	pair := func(input, output string) string {
		return "input: {object_store: {url: " + input + "}}\noutput: {object_store: {url: " + output + "}}"
	}

	const loop = "the input reads this output"
	for text, want := range map[string]string{
		pair("'s3://b/p'", "'s3://b/p'"):                            loop,
		pair("'s3://b'", "'s3://k:s@b/p/q'"):                        loop,
		pair("'s3://b/p/2026'", "'s3://b/p'"):                       loop,
		pair("'s3://b/**/*.jsonl'", "'s3://b/p'"):                   loop,
		pair("'s3://b/**/*.csv'", "'s3://b/p'"):                     "",
		pair("'s3://b/p'", "'s3://b/p2'"):                           "",
		pair("'s3://b/p/in'", "'s3://b/p'"):                         "",
		pair("'s3://b/p'", "'s3://b/p?endpoint=http://other'"):      "",
		pair("'s3://b/*[a'", "'s3://c'"):                            "not a valid pattern",
		pair("'s3://b', encoding: klingon", "'s3://c'"):             "encoding",
		pair("'s3://b'", "'s3://c', delimiter: x"):                  "delimiter: is supported only on inputs",
		pair("'s3://b'", "'s3://c', partitions: 2"):                 "partitions: is supported only on inputs",
		pair("'s3://b', cursor_id: c", "'s3://c', format: raw"):     "",
		pair("'s3://b'", "'s3://c', polling_interval_ms: 1000"):     "",
		pair("'s3://b', checkpoint_store: coordinator", "'s3://c'"): "",

		"input: {file: {path: a}}\noutput: {fanout: [{object_store: {url: 's3://b/p'}}, {object_store: {url: 's3://b/p/q'}}]}": "",
	} {
		if _, _, err := decodeTestRoute(text); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}

//tier:soak more_than_one_page
func TestInputOnAServer(t *testing.T) {
	t.Parallel()
	server := harness.StartS3(t, harness.S3Version)
	for name, test := range map[string]func(*testing.T, *harness.S3Server){
		"same records as file": testSameRecordsAsFile,
		"keys":                 testKeys,
		"changed objects":      testChangedObjects,
		"undecodable objects":  testUndecodableObjects,
		"ranges and rights":    testRangesAndRights,
		"more than one page":   testSeveralPages,
		"ids of records":       testIDsSurviveRenumbering,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, server)
		})
	}
}

var testKey = base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{7}, 32))

// Each case is read as a file in one run, and as an object with a new run for each batch.
func testSameRecordsAsFile(t *testing.T, server *harness.S3Server) {
	lines := numberedLines(`{"n":%d}`, 0, 5) + "\nbroken\n" + numberedLines(`{"n":%d}`, 5, 5)
	table := "id;text\r\n" + numberedLines("%d;\"two\nlines\"\r", 0, 7) + "1;2;3\r\n9;last"
	wide := numberedLines(`{"n":%d,"text":"`+strings.Repeat("x", 150_000)+`"}`, 0, 12)
	const csv, strict = "format: csv, csv: {separator: auto, on_mismatch: fail},", "format: strict_json,"
	encrypted := "encryption: {key: '" + testKey + "'},"

	bucket := newTestBucket(t, server)
	for name, c := range map[string]struct {
		keys, content string
		records       int
	}{
		"lines.jsonl":     {strict, lines, 11},
		"raw.txt":         {"format: raw,", "\xef\xbb\xbfa\n\nb\r\nc\nd", 5},
		"envelopes.jsonl": {"", numberedLines(`{"message_id":"m","payload":"p%d","metadata":{"a":"b"}}`, 0, 7) + "\n\n", 7},
		"array.json":      {"", "[\n" + numberedLines(`  {"n": %d},`, 0, 5) + "  {\"n\": x},\n  {}\n]\n", 7},
		"table.csv":       {csv, table, 9},
		"header.csv":      {csv, "id;text\n", 0},
		"latin.csv":       {csv + "encoding: windows-1252,", "id;text\n" + numberedLines("%d;gr\xfcn", 0, 5), 5},
		"utf16.txt":       {"format: auto,", "\xff\xfea\x00\n\x00b\x00\n\x00c\x00\n\x00d\x00", 4},
		"delimiter.txt":   {"format: raw, delimiter: '||',", "a||b||c||d\n||e", 5},
		"wide.jsonl":      {strict, wide + strings.Repeat("y", 6<<20) + "\nbroken\n" + wide, 26},
		"lines.jsonl.gz":  {strict, pack(t, lines, compress.Gzip, "", 0), 11},
		"lines.jsonl.lz4": {strict, pack(t, lines, compress.LZ4, "", 0), 11},
		"table.csv.zst":   {csv, pack(t, table, compress.Zstd, "", 0), 9},
		"no-extension":    {strict + "compression: gzip,", pack(t, lines, compress.Gzip, "", 0), 11},
		"one.jsonl.enc":   {strict + encrypted, pack(t, lines, compress.None, testKey, crypt.Object), 11},
		"one.csv.gz.enc":  {csv + encrypted, pack(t, table, compress.Gzip, testKey, crypt.Object), 9},
		"frames.zst.enc":  {strict + encrypted, pack(t, wide, compress.Zstd, testKey, crypt.File), 12},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), name)
			check(t, os.WriteFile(path, []byte(c.content), 0o600))
			bucket.put(name+"/"+name, c.content)

			describe := func(input, name string, restarts bool) (records []string) {
				r := newInputRig(t, input, "batch_size: 3", "exit_on_empty: true", "max_record_bytes: 200000")
				r.onBatch = func(batch *message.Batch) {
					for i := range batch.Len() {
						table, err := json.Marshal(batch.Row(i).Table)
						check(t, err)
						text := fmt.Sprintf("%d %s %s", batch.Msg(i).Ordinal, batch.Payload(i), table)
						for j := range batch.MetaLen(i) {
							if key, value := batch.MetaAt(i, j); string(key) != route.MessageIDKey {
								text += fmt.Sprintf(" %s=%s", key, value)
							}
						}

						records = append(records, strings.ReplaceAll(text, name, "NAME"))
					}

					if restarts {
						r.endRun()
					}
				}

				_, err := r.readAll()
				check(t, err)
				for _, bad := range r.rejected {
					records = append(records, fmt.Sprintf("bad %d %s %v %s", bad.Ordinal, strings.Replace(bad.Place, name, "NAME", 1), bad.Err, bad.Payload))
				}

				return records
			}

			keys := c.keys + "source_metadata: true,"
			want := describe(fmt.Sprintf("file: {%s path: %q}", keys, path), path, false)
			got := describe(bucket.input(name, keys), "s3://"+bucket.name+"/"+name+"/"+name, true)
			if !slices.Equal(got, want) || len(got) != c.records {
				t.Errorf("%d records, want %d:\n%.100q\nfrom the file:\n%.100q", len(got), c.records, got, want)
			}
		})
	}
}

func testKeys(t *testing.T, server *harness.S3Server) {
	bucket := newTestBucket(t, server)
	record, err := checkpoint.Encode(checkpoint.Record{V: 1, RouteUID: "abcdefgh234567ab", Epoch: 1, Run: "r", Version: 1})
	check(t, err)
	for key, content := range map[string]string{
		"in/m/a b.txt": "space", "in/m/a%2Fb%.txt": "percent", "in/m/a+b.csv": "plus", "in/m/größe&<日本>?#.txt": "unicode",
		"in/customeraccounts/1/orders/5.json": "x", "in/x/customeraccounts/1/orders/5.json": "lookalike",
		"in/folder/": "", "in/_SUCCESS": "", "in/blocker.jsonl.gz.enc": "", "in/_mqb-manifest.json": "manifest", "in/.mqb-probe/x": "probe",
		"in/state/mqb/abcdefgh234567ab/1/p/out.json": string(record), "input/other.txt": "neighbour", "in/m/a b.txt.bak": "copy",
	} {
		bucket.put(key, content)
	}

	r := newInputRig(t, bucket.input("in", ""))
	r.expect("x space copy percent plus unicode lookalike")
	r.expectLog("a+b.csv is read line by line")

	// New objects are found wherever they sort, also by a new run.
	bucket.put("in/a/first.txt", "first")
	r.expect("first")
	r.endRun()
	bucket.put("in/m/a c.txt", "middle")
	r.expect("middle")

	newInputRig(t, bucket.input("in/m/a%20b.txt", "")).expect("space")
	newInputRig(t, bucket.input("in/**/a*.txt", "")).expect("space middle percent")

	r = newInputRig(t, bucket.input("typo", ""), "exit_on_empty: true")
	r.expect("")
	r.expectLog("no object matches s3://" + bucket.name + "/typo")
}

func testChangedObjects(t *testing.T, server *harness.S3Server) {
	bucket := newTestBucket(t, server)
	original := numberedLines("a%d", 0, 4)
	bucket.put("a", original)
	r := newInputRig(t, bucket.input("", ""), "batch_size: 2")
	stopInside := func() {
		_, err := r.readBatch()
		check(t, err)
		r.endRun()
	}

	stopInside()
	bucket.put("a", numberedLines("b%d", 0, 4))
	r.expectError(connectors.ClassGap, "/a was replaced before it was read to its end: the position is record 2 at byte 6")
	bucket.remove("a")
	r.expectError(connectors.ClassGap, "/a was deleted")
	bucket.put("a", original)
	r.expect("a2 a3")
	r.expect("")

	// An object that is replaced after its end is read anew. Emptying it accepts a gap.
	bucket.put("a", numberedLines("c%d", 0, 3))
	r.expect("c0 c1 c2")
	bucket.put("a", numberedLines("d%d", 0, 3))
	stopInside()
	bucket.put("a", "")
	r.expect("")
	r.expectLog("its records from number 3 on are missing")

	// These change between the listing and their turn.
	for _, key := range []string{"e", "f", "g"} {
		bucket.put(key, key)
	}

	_, err := r.readBatch()
	check(t, err)
	bucket.put("f", "new")
	bucket.remove("g")
	r.expect("")
	r.expect("new")
	r.expectLog("/f was replaced before it was read")
	r.expectLog("/g was deleted before it was read")
}

func testUndecodableObjects(t *testing.T, server *harness.S3Server) {
	bucket := newTestBucket(t, server)
	packed, sealed := pack(t, "a\nb\n", compress.Gzip, "", 0), pack(t, "a\nb\n", compress.None, testKey, crypt.Object)
	otherKey := "encryption: {key: '" + base64.StdEncoding.EncodeToString(make([]byte, 32)) + "'},"
	for name, c := range map[string]struct {
		keys, content string
		class         connectors.Class
		text          string
	}{
		"cut.gz":      {"", packed[:len(packed)-4], connectors.ClassData, "cut off"},
		"checksum.gz": {"", packed[:len(packed)-8] + "12345678", connectors.ClassData, "invalid gzip data"},
		"a.orc":       {"", "ORC1", connectors.ClassPermanent, "a.orc: .orc files are not supported"},
		"no-key.enc":  {"", sealed, connectors.ClassPermanent, "is encrypted"},
		"wrong.enc":   {otherKey, sealed, connectors.ClassPermanent, "wrong.enc"},
	} {
		bucket.put(name+"/"+name, c.content)
		r := newInputRig(t, bucket.input(name, c.keys))
		r.expectError(c.class, c.text)
		r.expectError(c.class, c.text) // also after a restart

		dropped := 0
		r = newInputRig(t, bucket.input(name, c.keys+"on_decode_error: skip,"))
		r.onBatch = func(batch *message.Batch) { dropped += batch.Dropped }
		if _, err := r.readAll(); err != nil || dropped != 1 {
			t.Errorf("%s with skip: %d dropped, %v", name, dropped, err)
		}

		r.expectLog(name + " is skipped")
	}

	newInputRig(t, bucket.input("a.orc", "max_object_bytes: 3, on_decode_error: skip,")).expectError(connectors.ClassPermanent, "more than max_object_bytes")
}

// faultyProxy passes only GET requests to a server, and notes those for objects.
type faultyProxy struct {
	mu     sync.Mutex
	ranges []string
	// fault is "deny", "cut" (after 1,000 bytes), "cut for good", "ignore range" or "".
	fault string
}

func (p *faultyProxy) setFault(fault string) (ranges []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ranges, p.ranges, p.fault = p.ranges, nil, fault
	return ranges
}

func (p *faultyProxy) start(t *testing.T, endpoint string) string {
	target, err := url.Parse(endpoint)
	check(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{DisableKeepAlives: true, DisableCompression: true}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		fault, wanted := "", request.Header.Get("Range")
		if p.mu.Lock(); !request.URL.Query().Has("list-type") {
			fault, p.ranges = p.fault, append(p.ranges, wanted)
		}

		p.mu.Unlock()
		if request.Method != http.MethodGet || fault == "deny" {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			return
		}

		answer := httptest.NewRecorder()
		request.Header.Del("Connection")
		forward.ServeHTTP(answer, request.WithContext(t.Context()))
		for name, values := range answer.Header() {
			if fault != "ignore range" || name != "Content-Range" {
				w.Header()[name] = values
			}
		}

		w.WriteHeader(answer.Code)
		limit := int64(answer.Body.Len())
		if fault == "cut for good" && wanted != "" {
			limit = 0
		} else if strings.HasPrefix(fault, "cut") {
			limit = 1000
		}

		_, _ = io.CopyN(w, answer.Body, limit)
	}))
	t.Cleanup(server.Close)

	return server.URL
}

func testRangesAndRights(t *testing.T, server *harness.S3Server) {
	bucket, proxy := newTestBucket(t, server), new(faultyProxy)
	endpoint := proxy.start(t, server.Endpoint)
	open := func(prefix string) *inputRig {
		return newInputRig(t, fmt.Sprintf("object_store: {on_decode_error: skip, url: %q}", harness.S3URL(endpoint, bucket.name+"/"+prefix)), "batch_size: 100")
	}

	bucket.put("large/a", numberedLines("%0999d", 0, 2000))
	r := open("large")
	check(t, r.source.Check(t.Context()))
	proxy.setFault("")
	for range 19 {
		_, err := r.readBatch()
		check(t, err)
	}

	r.endRun()
	if ranges := proxy.setFault("ignore range"); len(ranges) != 1 {
		t.Errorf("one run made the requests %q", ranges)
	}

	r.expectError(connectors.ClassPermanent, "ignores the range")
	proxy.setFault("")
	r.expect(strings.Join(strings.Fields(numberedLines("%0999d", 1900, 100)), " "))
	if ranges := proxy.setFault("deny"); !slices.Equal(ranges, []string{"", "bytes=1899999-"}) {
		t.Errorf("the second run asked for %q", ranges)
	}

	if err := r.source.Check(t.Context()); !strings.Contains(fmt.Sprint(err), "allow ListBucket and GetObject") {
		t.Errorf("check without the right to read: %v", err)
	}

	// A broken download is neither the end of an object, nor a reason to skip it.
	text := numberedLines("%d", 0, 2000)
	for name, content := range map[string]string{"a.txt": text, "a.gz": pack(t, text, compress.Gzip, "", 0), "a.zst": pack(t, text, compress.Zstd, "", 0), "a.lz4": pack(t, text, compress.LZ4, "", 0)} {
		bucket.put(name, content)
		r = open(name)
		proxy.setFault("cut for good")
		before, err := r.readAll()
		if connectors.Classify(err) != connectors.ClassConnection {
			t.Fatalf("%s: %d records and %v", name, len(before), err)
		}

		proxy.setFault("cut")
		r.expect(strings.Join(strings.Fields(text)[len(before):], " "))
	}
}

func testSeveralPages(t *testing.T, server *harness.S3Server) {
	const objects = maxRecent + 50
	bucket := newTestBucket(t, server)
	for i := range objects {
		// The server stores objects as files. Writing those is faster, and gives objects without an ETag.
		path := filepath.Join(server.DataDir, bucket.name, fmt.Sprintf("%04d a+b", i))
		check(t, os.WriteFile(path, fmt.Append(nil, i), 0o600))
		check(t, os.Chtimes(path, time.Time{}, time.Unix(int64(i), 0)))
	}

	r := newInputRig(t, bucket.input("", ""), "exit_on_empty: true")
	r.expect(strings.Join(strings.Fields(numberedLines("%d", 0, objects)), " "))
	r.endRun()
	bucket.put("0000", "new")
	r.expect("new")
}

// Hazard: an output drops a new record as a repeat, because it has the number of one that wasn't committed.
func testIDsSurviveRenumbering(t *testing.T, server *harness.S3Server) {
	bucket, ids := newTestBucket(t, server), map[string]string{}
	for _, key := range []string{"b", "a"} {
		bucket.put(key, numberedLines(key+"%d", 0, 2))
		r := newInputRig(t, bucket.input("", ""))
		r.onBatch = func(batch *message.Batch) {
			for i := range batch.Len() {
				id, _ := batch.Meta(i, route.MessageIDKey)
				if other, ok := ids[string(id)]; ok && other != string(batch.Payload(i)) {
					t.Errorf("%s has the id of %s", batch.Payload(i), other)
				}

				ids[string(id)] = string(batch.Payload(i))
			}
		}

		_, err := r.readAll()
		check(t, err)
	}

	if len(ids) != 4 {
		t.Errorf("four records have the ids %v", ids)
	}
}

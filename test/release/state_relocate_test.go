//go:build servers

package release

import (
	"bytes"
	"database/sql"
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/raft"
	"github.com/mqbridge/mqb/test/harness"
)

// identities returns the texts by which records name the files and the Kafka cluster of this site.
func (s *site) identities() map[string]string {
	identities := map[string]string{}
	entries, err := os.ReadDir(s.dir)
	must(s.t, err)
	for _, entry := range entries {
		name := entry.Name()
		if strings.Contains(name, ".jsonl") || strings.Contains(name, ".csv") {
			var stat syscall.Stat_t
			must(s.t, syscall.Stat(s.path(name), &stat))
			identities["input "+name] = fmt.Sprintf("v1:%d:%d:", stat.Dev, stat.Ino)
			identities["output "+name] = fmt.Sprintf(`"device":%d,"inode":%d,`, stat.Dev, stat.Ino)
		}
	}

	// A drop folder tells the files of one name apart by their times of creation. It takes 0 for unknown.
	var input unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, s.path("in.jsonl"), 0, unix.STATX_BTIME, &input) == nil {
		identities["birth"] = fmt.Sprintf(":%d:", input.Btime.Sec*1e9+int64(input.Btime.Nsec))
	}

	if broker, ok := s.servers["KAFKA"].(interface{ clusterID(t *testing.T) string }); ok {
		identities["kafka"] = broker.clusterID(s.t)
	}

	return identities
}

// relocator makes the only change to a recorded state: a restored file has another inode and time of
// creation, and a new broker another cluster id. It edits the text, so that no present code encodes an old record.
type relocator struct {
	t        *testing.T
	replacer *strings.Replacer
}

func newRelocator(t *testing.T, before, now map[string]string) relocator {
	var pairs []string
	for name, identity := range before {
		pairs = append(pairs, identity, now[name])
	}

	return relocator{t, strings.NewReplacer(pairs...)}
}

var (
	// recordPattern matches a checkpoint record: what its checksum covers, and the checksum.
	recordPattern = regexp.MustCompile(`(\{"v":\d+,"cluster_uid":".*?),"crc":"crc32c:([0-9a-f]{8})"\}`)
	encodedField  = regexp.MustCompile(`("token"|"sink_state"):"([^"]+)"`)
)

func checksum(body []byte) string {
	return fmt.Sprintf("%08x", crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
}

func (r relocator) apply(text []byte) []byte {
	if !recordPattern.Match(text) {
		return r.replace(text)
	}

	return recordPattern.ReplaceAllFunc(text, func(record []byte) []byte {
		match := recordPattern.FindSubmatch(record)
		if checksum(match[1]) != string(match[2]) {
			r.t.Fatalf("the fixture has a damaged record: %s", record)
		}

		body := encodedField.ReplaceAllFunc(r.replace(match[1]), func(field []byte) []byte {
			match := encodedField.FindSubmatch(field)
			plain, err := base64.StdEncoding.DecodeString(string(match[2]))
			must(r.t, err)
			return fmt.Appendf(nil, `%s:"%s"`, match[1], base64.StdEncoding.EncodeToString(r.replace(plain)))
		})

		return fmt.Appendf(nil, `%s,"crc":"crc32c:%s"}`, body, checksum(body))
	})
}

func (r relocator) replace(text []byte) []byte { return []byte(r.replacer.Replace(string(text))) }

func (s *site) raftDirs() []string {
	var dirs []string
	for name := range readTree(s.t, s.dir) {
		if strings.HasSuffix(name, "/raft/") {
			dirs = append(dirs, s.path(name))
		}
	}

	return dirs
}

// relocateFiles relocates the records in the embedded coordinator, in SQLite and in a file store.
func (s *site) relocateFiles(moved relocator) {
	for _, dir := range s.raftDirs() {
		rewriteRaft(s.t, dir, moved.apply)
	}

	for name, data := range readTree(s.t, s.dir) {
		switch {
		case strings.HasSuffix(name, ".db") && !strings.Contains(name, "/"):
			rewriteSQLite(s.t, s.path(name), moved.apply)
		case strings.HasPrefix(name, "store/") && data != nil:
			must(s.t, os.WriteFile(s.path(name), moved.apply(data), 0o600))
		}
	}
}

func rewriteSQLite(t *testing.T, path string, rewrite func([]byte) []byte) {
	db, err := sql.Open("sqlite", path)
	must(t, err)
	defer db.Close()

	// Only a connection that may write can roll back the journal of a killed process.
	if queryRows(t, db, "SELECT name FROM sqlite_schema WHERE name = 'mqb_checkpoints'") == nil {
		return
	}

	for _, row := range queryRows(t, db, "SELECT key, record FROM mqb_checkpoints") {
		_, err := db.ExecContext(t.Context(), "UPDATE mqb_checkpoints SET record = ? WHERE key = ?", rewrite([]byte(row[1])), row[0])
		must(t, err)
	}
}

// rewriteRaft is rewriteKeys for the directory of a node, or of mqbctl.
func rewriteRaft(t *testing.T, dir string, rewrite func([]byte) []byte) []byte {
	options := raft.Options{Cluster: "local", Node: "local", Advertise: "local", DataDir: dir, Log: slog.New(slog.DiscardHandler)}
	if strings.Contains(dir, "/"+nodeName+"/") {
		options.Cluster, options.Node, options.Advertise = "mqb", nodeName, fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))
	}

	coordinator, err := raft.Open(options)
	must(t, err)
	defer coordinator.Close()
	return rewriteKeys(t, coordinator, rewrite)
}

// rewriteKeys rewrites the values of a coordinator, and returns them as they were.
func rewriteKeys(t *testing.T, coordinator lease.Coordinator, rewrite func([]byte) []byte) (values []byte) {
	var keys []lease.KV
	harness.Eventually(t, deadline, func() (err error) {
		keys, _, err = coordinator.List(t.Context(), "/mqb/")
		return err
	})

	for _, key := range keys {
		values = append(append(values, key.Value...), '\n')
		value := rewrite(key.Value)
		if key.Lease != 0 || bytes.Equal(value, key.Value) {
			continue
		}

		// The version of a record is the number of puts of its key, and must stay the same.
		_, err := coordinator.Txn(t.Context(), nil, []lease.Op{lease.Delete(key.Key)})
		must(t, err)
		for range key.Version {
			_, err := coordinator.Txn(t.Context(), nil, []lease.Op{lease.Put(key.Key, value)})
			must(t, err)
		}
	}

	return values
}

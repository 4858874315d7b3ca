package harness

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

// ClickHouseServer is ClickHouse's engine behind a small HTTP server of ours
// (test/servers/clickhouse). It has no users and no replicated tables, and async inserts are
// synchronous.
type ClickHouseServer struct{ *Server }

var clickHouseKind = ServerKind{
	Name: "clickhouse",
	Install: func(t testing.TB) string {
		return PythonProgram(t, "chdb-core-26.12.0", "python3", "--no-deps", "chdb-core==26.12.0")
	},
	Command: func(program string, s *Server) Spec {
		module, err := serverModule("clickhouse")
		if err != nil {
			module = err.Error() // the program says that it doesn't find it
		}

		return Spec{Path: program, Args: []string{filepath.Join(module, "server.py"), strconv.Itoa(s.Port), filepath.Join(s.Dir, "data")}}
	},
}

// ClickHouse returns the server that the tests of this binary share. Use StartClickHouse to kill or freeze one.
func ClickHouse(t testing.TB) *ClickHouseServer {
	t.Helper()
	return &ClickHouseServer{clickHouseKind.Shared(t)}
}

// StartClickHouse starts a server that ends with the test.
func StartClickHouse(t testing.TB) *ClickHouseServer {
	t.Helper()
	return &ClickHouseServer{clickHouseKind.Start(t)}
}

// URL returns http://host:port.
func (s *ClickHouseServer) URL() string { return "http://" + s.Addr }

// Query runs a statement and returns its result, without the last line break.
func (s *ClickHouseServer) Query(t testing.TB, statement string) string {
	t.Helper()
	response, err := http.Post(s.URL()+"/?query="+url.QueryEscape(statement), "", nil)
	if err != nil {
		t.Fatalf("harness: clickhouse: %v", err)
	}

	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("harness: clickhouse: %s: %s (%v)", statement, text, err)
	}

	return strings.TrimSuffix(string(text), "\n")
}

var clickHouseTables atomic.Int64

// NewTable creates a table with these columns and engine, and returns its name. Tables of the
// default database have no id here.
func (s *ClickHouseServer) NewTable(t testing.TB, definition string) string {
	t.Helper()
	s.Query(t, "CREATE DATABASE IF NOT EXISTS tests ENGINE = Atomic")
	name := fmt.Sprintf("tests.t%d", clickHouseTables.Add(1))
	s.Query(t, "CREATE TABLE "+name+" "+definition)
	return name
}

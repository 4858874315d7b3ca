package file

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
)

func TestCSVAppendsUnderTheColumnsOfTheFile(t *testing.T) {
	t.Parallel()
	for _, compression := range []string{"none", "gzip"} {
		dir := t.TempDir()
		cfg := Config{Path: filepath.Join(dir, "out.csv"+compress.Codec(compression).Extension()), Format: "csv", CSV: CSVConfig{Header: true}}
		found := "\xef\xbb\xbfzeta,alpha,\"mid, dle\"\r\n1,2,3\r\n"
		if compression == "none" {
			write(t, cfg.Path, found)
		} else {
			write(t, cfg.Path, string(pack(t, compress.Codec(compression), found)))
		}

		w := openAppender(t, cfg, ordersClaim(1))
		put(t, w, `{"alpha":"a","mid, dle":"m","zeta":"z"}`, `{"alpha":"only","new":1}`)
		s := state(t, w)
		must(t, w.Close())
		w = openAppender(t, cfg, withState(ordersClaim(1), s))
		put(t, w, `{"zeta":9,"alpha":8,"mid, dle":7}`)
		s = state(t, w)
		must(t, w.Close())
		want := found + "z,a,m\n,only,\n9,8,7\n"
		if got := foreign(t, cfg.Path); got != want {
			t.Errorf("%s: %q, want %q", compression, got, want)
		}

		// Records with other columns or another separator don't go into this file.
		for name, change := range map[string]func(*CSVConfig){
			"columns": func(c *CSVConfig) { c.Columns = []string{"alpha", "zeta"} }, "separator": func(c *CSVConfig) { c.Separator = ";" },
		} {
			other := cfg
			change(&other.CSV)
			if _, err := appendTo(t, other, withState(ordersClaim(2), s)); connectors.Classify(err) != connectors.ClassPermanent {
				t.Errorf("%s: %v", name, err)
			}
		}

		w = openAppender(t, cfg, withState(ordersClaim(2), s))
		if err := w.Write(t.Context(), batchOf(`{}`), 0, 1); connectors.Classify(err) != connectors.ClassData {
			t.Errorf("a record without fields: %v", err)
		}
	}
}

func TestCSVColumnsStayAcrossACrash(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv", CSV: CSVConfig{Header: true}}
	w := openAppender(t, cfg, ordersClaim(1))
	s := state(t, w)
	put(t, w, `{"b":1,"a":2}`) // never committed, so the next run cuts off the header too
	must(t, w.Close())
	w = openAppender(t, cfg, withState(ordersClaim(1), s))
	put(t, w, `{"b":1,"a":2}`)
	s = state(t, w)
	put(t, w, `{"a":3}`)
	must(t, w.Close())
	w = openAppender(t, cfg, withState(ordersClaim(2), s))
	put(t, w, `{"a":3,"c":4,"b":5}`)
	if got := contentOf(t, cfg.Path); got != "b,a\n1,2\n5,3\n" {
		t.Errorf("%q", got)
	}

	// Without a header, only the checkpoint record knows the columns.
	cfg = Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv", CSV: CSVConfig{Columns: []string{"a", "b"}}}
	w = openAppender(t, cfg, ordersClaim(1))
	put(t, w, `{"b":1,"a":2}`)
	s = state(t, w)
	must(t, w.Close())
	cfg.CSV.Columns = []string{"b", "a"}
	if _, err := appendTo(t, cfg, withState(ordersClaim(1), s)); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("%v", err)
	}
}

func TestCSVWithAHeaderThatCannotBeReadIsRefused(t *testing.T) {
	t.Parallel()
	for _, found := range []string{"a,\"b\n1,2\n", "\n\n", "a,b,a\n1,2,3\n", "a,\"b\n"} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv", CSV: CSVConfig{Header: true}}
		write(t, cfg.Path, found)
		if _, err := appendTo(t, cfg, ordersClaim(1)); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "header") {
			t.Errorf("%q: %v", found, err)
		}

		if got := contentOf(t, cfg.Path); got != found {
			t.Errorf("%q became %q", found, got)
		}
	}
}

// An open field at the end of a file would take in the records that we append.
func TestCSVIsNotAppendedInsideAQuotedField(t *testing.T) {
	t.Parallel()
	for _, c := range append([]compress.Codec{compress.None}, codecs...) {
		for found, ok := range map[string]bool{"a,b\n1,\"x\n": false, "a,b\n1,\"x\"\"\n": false, "a,b\n1,\"x\"\n": true, "a,b\n1,\"x\"\"\n\"": true,
			"a,b\n1,5\" pipe\n": true, "a,b\n5\" pipe,\"x\n": false} {
			cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"+c.Extension()), Format: "csv", CSV: CSVConfig{Header: true}}
			content := found
			if c != compress.None {
				content = string(pack(t, c, found))
			}

			write(t, cfg.Path, content)
			_, err := appendTo(t, cfg, ordersClaim(1))
			if ok && err != nil || !ok && (connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "inside a quoted field")) {
				t.Errorf("%s: %q: %v", c, found, err)
			}

			if got := contentOf(t, cfg.Path); got != content {
				t.Errorf("%q became %q", content, got)
			}
		}
	}
}

// If the next run reads a header differently, or not at all, it cannot append to the file.
func TestAHeaderThatCSVWritesIsOneThatItGoesOnUnder(t *testing.T) {
	t.Parallel()
	for _, record := range []string{"{\"\ufeffid\":1,\"b\":2}", "{\"\\r\\n\":1}", "{\"\":1}", "{\"\\u0000\":1,\"\\ud800\":2}", "{\"a\\\"\":1,\" \":2}"} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv", CSV: CSVConfig{Header: true}}
		w := openAppender(t, cfg, ordersClaim(1))
		put(t, w, record)
		s := state(t, w)
		must(t, w.Close())
		w = openAppender(t, cfg, withState(ordersClaim(1), s))
		put(t, w, record)
		must(t, w.Close())
		r := newRig(t, csvFile, contentOf(t, cfg.Path))
		if got, _, err := drain(t, r.mustOpen(message.Position{})); len(got) != 2 || got[0] != got[1] {
			t.Errorf("%q: %q, %v", record, got, err)
		}
	}

	cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv", CSV: CSVConfig{Header: true}}
	w := openAppender(t, cfg, ordersClaim(1))
	if err := w.Write(t.Context(), batchOf(`{"`+strings.Repeat("x", format.MaxHeader)+`":1}`), 0, 1); connectors.Classify(err) != connectors.ClassData {
		t.Errorf("a header that is too long: %v", err)
	}

	put(t, w, `{"a":1}`)
	if got := contentOf(t, cfg.Path); got != "a\n1\n" {
		t.Errorf("%q after a refused record", got)
	}
}

// Without a header and without csv.columns, only the checkpoint knows the columns.
func TestColumnsOfAFileWithoutHeaderSurviveARestart(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv"}
	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, `{"b":1,"a":2}`)
	s := state(t, w)
	must(t, w.Close())
	w = openAppender(t, cfg, withState(ordersClaim(1), s))
	put(t, w, `{"a":3,"b":4,"c":5}`, `{"a":6}`)
	must(t, w.Close())
	if got, want := foreign(t, cfg.Path), "1,2\n4,3\n,6\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Hazard: inputs drop the spaces around names, so no field matches the column " name".
func TestCSVAppendsUnderNamesWithSpaces(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.csv"), Format: "csv", CSV: CSVConfig{Header: true}}
	const header = "id, name, id\n"
	write(t, cfg.Path, header)

	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, `{"id":1,"name":"a"}`, `{"id":2," name":"b"," id":3}`)
	state(t, w)
	must(t, w.Close())

	if got, want := foreign(t, cfg.Path), header+"1,a,\n2,b,3\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

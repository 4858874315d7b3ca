package textparse

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func parse(p Parser, text string) string {
	out, err := p.Append([]byte("x"), []byte(text))
	if err != nil {
		return "bad: " + err.Error()
	}

	return string(out[1:])
}

// check wants a part of each result.
func check(t *testing.T, p Parser, examples map[string]string) {
	t.Helper()
	for text, want := range examples {
		if got := parse(p, text); !strings.Contains(got, want) {
			t.Errorf("%.100s\n got %.400s\nwant %s", text, got, want)
		}
	}
}

var logfmtLines = map[string]string{
	`level=info msg="a \"b\"\n" v=1.10  e= q="" debug`: `{"level":"info","msg":"a \"b\"\n","v":"1.10","e":"","q":"","debug":true}`,
	`url=/?a=b&c="d" dir=C:\tmp`:                       `{"url":"/?a=b&c=\"d\"","dir":"C:\\tmp"}`,
	`id=1 id=2 id_2=3 id=4`:                            `{"id":"1","id_2":"2","id_2_2":"3","id_3":"4"}`,
	`a="\ud83d\ude00\/" b="\x41\U0001F600"`:            `{"a":"😀/","b":"A😀"}`,

	"a=1\ra=2":                   "bad: has several lines",
	`just some words`:            "bad: is not logfmt: it has no key=value",
	`a=1 b="open`:                "bad: is not logfmt: the value of the key at byte 4",
	`a="b"c`:                     "bad: is not logfmt: the value",
	`a="\xff"`:                   "bad: is not logfmt: the value",
	`a=1 =2`:                     "bad: is not logfmt: a key must begin at byte 4",
	`{"a":"b=c"}`:                "bad: is not logfmt: a key must begin",
	strings.Repeat("a=1 ", 1001): "bad: has more than 1000 keys",
}

func TestLogfmt(t *testing.T) {
	t.Parallel()
	check(t, &Logfmt{}, logfmtLines)
}

const (
	stamp  = `[10/Oct/2026:13:55:36 +0200] `
	client = `::1 - - ` + stamp
)

var combinedLines = map[string]string{
	`10.0.0.1 - ann ` + stamp + `"GET /a?b=%20 HTTP/1.1" 200 2326 "https://example.com/" "curl/8"`: `{"remote_addr":"10.0.0.1","ident":null,"remote_user":"ann",` +
		`"time":"2026-10-10T11:55:36Z","request":"GET /a?b=%20 HTTP/1.1","method":"GET","path":"/a?b=%20","protocol":"HTTP/1.1","status":200,"bytes":2326,` +
		`"referer":"https://example.com/","user_agent":"curl/8","extra":null}`,
	client + `"-" 408 - "-" "-"`:                             `"request":null,"method":null,"path":null,"protocol":null,"status":408,"bytes":null,"referer":null,"user_agent":null`,
	client + `"" 400 0 "" "-" "10.0.0.2" 0.004`:              `"referer":"","user_agent":null,"extra":"\"10.0.0.2\" 0.004"}`,
	client + `"\x16\x03\x01\x00 a b" 400 157 "-" "-"`:        `"request":"\\x16\\x03\\x01\\x00 a b","method":null`,
	client + `"GET /a b HTTP/1.0" 400 1 "-" "-"`:             `"path":"/a b"`,
	client + `"GET / HTTP/2.0" 200 1 "\"\\" "\x22\xC3\xBC"`:  `"referer":"\"\\","user_agent":"\"ü"`,
	client + `"GET / HTTP/2.0" 200 1 "\xFF" "a\nb"`:          `"referer":"\\xFF","user_agent":"a\\nb"`,
	`::1 - a [b] \" ` + stamp + `"-" 401 1 "-" "-"`:          `"remote_user":"a [b] \"","time":"2026`,
	`::1 - "" ` + stamp + `"-" 401 1 "-" "-"`:                `"remote_user":""`,
	client + `"GET / HTTP/1.1" 200 1`:                        "bad: is not in the combined log format: it lacks the referer",
	client + `"GET / HTTP/1.1" 200 1 "-" "cut`:               "bad: is not in the combined log format: it lacks the user_agent",
	client + `"-" 200 1 "-" "-"` + "\n" + client:             "bad: has several lines",
	client + `"-" OK 1 "-" "-"`:                              "lacks a number for status",
	`::1 - - [31/Feb/2026:13:55:36 +0200] "-" 200 1 "-" "-"`: `lacks a valid time, and has "31/Feb/2026:13:55:36 +0200"`,
	`example.com:80 ` + client + `"-" 200 1 "-" "-"`:         "bad: has more than three fields",
	`2026/10/10 13:55:36 [error] 7#7: open() failed`:         "lacks a time such as",
}

func TestAccessLogs(t *testing.T) {
	t.Parallel()
	check(t, &AccessLog{IsCombined: true}, combinedLines)
	check(t, &AccessLog{}, map[string]string{client + `"GET / HTTP/1.1" 200 1`: `"status":200,"bytes":1,"extra":null}`})
}

func FuzzResultsAreJSONWithTheirColumns(f *testing.F) {
	for _, examples := range []map[string]string{logfmtLines, combinedLines} {
		for text := range examples {
			f.Add(text)
		}
	}

	pattern, _ := CompilePattern(`(?<a>.)(?<b>[^ ]+)?`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, p := range []Parser{Value{}, pattern, &Logfmt{}, &AccessLog{}, &AccessLog{IsCombined: true}} {
			got := parse(p, strings.ToValidUTF8(text, "?"))
			if strings.HasPrefix(got, "bad: ") {
				continue
			}

			var fields map[string]json.RawMessage
			_ = json.Unmarshal([]byte(got), &fields)
			if !json.Valid([]byte(got)) || !utf8.ValidString(got) || p.Columns() != nil && len(fields) != len(p.Columns()) {
				t.Fatalf("%T gives %s", p, got)
			}

			for _, column := range p.Columns() {
				if fields[column.Name] == nil {
					t.Fatalf("%s lacks %s", got, column.Name)
				}
			}
		}
	})
}

func FuzzWhatLoggersWriteComesBack(f *testing.F) {
	f.Add("a \"b\" \\x22 ü ] \"")
	f.Add("\x00\n=\u2028")
	f.Fuzz(func(t *testing.T, value string) {
		value = strings.ToValidUTF8(value, "?")
		comesBack := func(p Parser, line string, names ...string) {
			var fields map[string]any
			got := parse(p, line)
			_ = json.Unmarshal([]byte(got), &fields)
			for _, name := range names {
				if fields[name] != value {
					t.Fatalf("%s gives %s, want %q in %s", line, got, value, name)
				}
			}
		}

		var line strings.Builder
		slog.New(slog.NewTextHandler(&line, nil)).Info(value, "last", value)
		comesBack(&Logfmt{}, strings.TrimSuffix(line.String(), "\n"), "msg", "last")

		// TestAccessLogs pins that a dash is null, and that control characters and other bytes keep their escapes.
		if value == "-" || strings.ContainsFunc(value, unicode.IsControl) {
			return
		}

		var nginx strings.Builder
		for _, c := range []byte(value) {
			if c == '"' || c == '\\' || c > '~' {
				fmt.Fprintf(&nginx, `\x%02X`, c)
			} else {
				nginx.WriteByte(c)
			}
		}

		for _, escaped := range []string{nginx.String(), strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace(value)} {
			comesBack(&AccessLog{IsCombined: true}, strings.ReplaceAll(`::1 - @ `+stamp+`"@" 200 1 "@" "@"`, "@", escaped), "remote_user", "request", "referer", "user_agent")
		}
	})
}

//go:build servers

package differential

import "testing"

// dialects are the CSV dialects of the Python fixtures, with the keys of mqb.
var dialects = []struct{ name, keys string }{
	{"excel", `separator: ","`},
	{"unix", `separator: auto`},
	{"tab", `separator: tab`},
	{"semicolon", `separator: ";", quote: "'"`},
	{"bom", `separator: auto`},
}

// The fields contain quotes, separators, spaces and all kinds of line ends.
func TestCSVWrittenByPythonIsReadAsPythonReadsIt(t *testing.T) {
	table := fixturePath(t, "table.jsonl")
	for _, d := range dialects {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			out, files := outputs[0].make(t, "format: raw", ".jsonl")
			runRoute(t, fileEndpoint(fixturePath(t, d.name+".csv"), "format: csv, csv: {"+d.keys+"}"), out)
			sameValues(t, table, joinFiles(t, files()))
		})
	}
}

// Each part has its own header.
func TestCSVWrittenByMqbIsReadByPythonAsItWas(t *testing.T) {
	table := fixturePath(t, "table.jsonl")
	for _, o := range outputs {
		for _, d := range []struct{ name, keys string }{
			{"excel", `separator: ","`}, {"tab", `separator: tab`}, {"semicolon", `separator: ";", quote: "'"`},
		} {
			t.Run(o.name+", "+d.name, func(t *testing.T) {
				t.Parallel()
				out, files := o.make(t, "format: csv, csv: {"+d.keys+"}", ".csv")
				runRoute(t, fileEndpoint(table, "format: json"), out, o.roll)
				sameValues(t, table, writeTemp(t, runPython(t, append([]string{"read", d.name}, files()...)...)))
			})
		}
	}

	t.Run("read from csv", func(t *testing.T) {
		t.Parallel()
		out, files := outputs[0].make(t, "format: csv", ".csv")
		runRoute(t, fileEndpoint(fixturePath(t, "unix.csv"), "format: csv"), out)
		sameValues(t, table, writeTemp(t, runPython(t, append([]string{"read", "excel"}, files()...)...)))
	})
}

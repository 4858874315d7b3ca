package route_test

import (
	"testing"

	"github.com/mqbridge/mqb/route"
)

func FuzzEachDecodedTestAssertsSomething(f *testing.F) {
	f.Add("tests: [{given: [x, {$key: k, $metadata: {a: b}}], expect: {out: [[1]]}, skip: [a]}]")
	f.Add("tests: [{given: [x]}]")
	f.Add("tests: []")
	f.Fuzz(func(t *testing.T, text string) {
		tests, err := route.DecodeTests("file", []byte(text))
		if err == nil && len(tests) == 0 {
			t.Fatal("no tests, and no error")
		}

		for _, test := range tests {
			if len(test.Given) == 0 || test.Expect == nil && test.Rejected == nil {
				t.Fatalf("%+v", test)
			}
		}
	})
}

package script

import (
	"fmt"
	"strings"
	"testing"
)

// A panic would stop the partition, while an error costs one record.
//
//tier:soak
func TestNoArgumentsMakeAFunctionOrAnOperatorPanic(t *testing.T) {
	t.Parallel()
	values := []string{"None", "True", "-1", "1 << 70", "1.5", `json("1e9999")`, `""`, `"day"`, "[]", `[1, "a"]`, "(1,)", `{"a": 1}`, "set([1])",
		"range(2)", "d(0)", `d("x")`, "msg", "len", `"a".elems()`}
	calls := []string{"x[y]", "x[y:z]", "-x", "~x", "x.key", "x[y] += z", "x += y", "x |= y", "x[y] = z", "msg.key = x", "msg.meta = x", "msg.meta[x] = y", "msg.payload = x", "return x"}

	for operator := range strings.FieldsSeq("+ - * / // % & | ^ << >> == < in") {
		calls = append(calls, "x "+operator+" y")
	}

	for _, name := range globals.Keys() {
		calls = append(calls, name+"()", name+"(x)", name+"(x, y)", name+"(x, y, z)", name+"(x, key=y)")
	}

	for name := range methods {
		calls = append(calls, "x."+name+"()", "x."+name+"(y)", "x."+name+"(y, z)", "x."+name+"(key=y)")
	}

	for _, call := range calls {
		program, err := Compile(body("v = ["+strings.Join(values, ", ")+"]\nx, y, z = v[r[0]], v[r[1]], v[r[2]]\n"+
			call+"\nreturn msg"), defaults, nil)
		if err != nil {
			t.Fatalf("%s: %v", call, err)
		}

		runner, seconds := program.NewRunner(), 1
		if strings.Contains(call, "y)") || strings.Contains(call, "z") || strings.HasSuffix(call, "y") || strings.HasSuffix(call, "y]") {
			seconds = len(values)
		}

		for i := range len(values) * seconds {
			x, y := i%len(values), i/len(values)
			func() {
				defer func() {
					if problem := recover(); problem != nil {
						t.Fatalf("%s with %s and %s: %v", call, values[x], values[y], problem)
					}
				}()

				_, _ = runner.Run(t.Context(), Message{Payload: fmt.Appendf(nil, "[%d,%d,%d]", x, y, (x+y)%len(values))})
			}()
		}
	}
}

func TestOddScriptsGetAnError(t *testing.T) {
	t.Parallel()
	for _, lines := range []string{"l = [2, 1]\nl.sort(key=lambda x: l.pop())", "r" + strings.Repeat("[:]", 1001)} {
		if got := payloads(body(lines+"\nreturn msg"), "[]"); !strings.HasPrefix(got, "error: line ") {
			t.Errorf("%.40s gave %s", lines, got)
		}
	}
}

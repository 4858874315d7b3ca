package expr_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/internal/expr"
)

// Small numbers are calculated without a program. A variable needs one, so both ways
// can be compared.
func TestQuickArithmeticGivesWhatProgramsGive(t *testing.T) {
	t.Parallel()
	numbers := []string{
		"0", "-0", "1", "-1", "3", "7", "10", "0.1", "0.2", "0.3", "-0.5", "1.10", "2.50", "12.34", "1e3", "0.000000001", "123456789012345", "999999999999999",
		"1000000000000000", "9223372036854775807", "0.123456789012345", "0.30000000000000004", `"5"`, `"1.50"`, `" 7"`, `"x"`, "null", "true",
	}
	for _, operator := range []string{"+", "-", "*", "/", "%", "==", "!=", "<", "<=", ">", ">="} {
		for _, form := range []string{"a %s b", "a * 2 %s b", "a + 0.1 %s -b", "number(a) * 3 %s number(b) / 4"} {
			expression := fmt.Sprintf(form, operator)
			quick, err := expr.CompileExpression(expression)
			if err != nil {
				t.Fatal(err)
			}

			program, err := expr.CompileExpression("v = 0; " + expression)
			if err != nil {
				t.Fatal(err)
			}

			for _, a := range numbers {
				for _, b := range numbers {
					payload := fmt.Sprintf(`{"a":%s,"b":%s}`, a, b)
					got, err := quick.Append(nil, []byte(payload), one(payload), 0)
					want, wantErr := program.Append(nil, []byte(payload), one(payload), 0)
					if (err == nil) != (wantErr == nil) || err == nil && string(got) != string(want) {
						t.Errorf("%s of %s: got %s, %v, want %s, %v", expression, payload, got, err, want, wantErr)
					}
				}
			}
		}
	}
}

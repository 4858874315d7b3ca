package expr_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/expr"
)

// commonExpressions are what people write in filter and set.
var commonExpressions = []string{
	`price > 10 && country != "XX"`, `price * qty`, `number(price) * 1.19`, `price + qty - 1`, `price * qty > 100`, `(price ?? 0) * qty`,
	`round(price * 1.19, 2)`, `round(price / 1.19, 2)`, `abs(price - 20)`, `upper(name)`, `upper(city)`, `lower(trim(name))`, `name + " " + city`,
	"`${name}-${qty}`", `concat(name, qty)`, `startsWith(name, "A")`, `contains(lower(name), "da")`, `len(name) > 2`, `len(tags) > 1`, `lower(country) == "de"`,
	`lower(country) in ["at", "de"]`, `contains(tags, "b")`, `price * qty > 100 ? upper(name) : name + "!"`,
}

var commonRecords = []struct{ name, payload string }{
	{"json", `{"price":19.99,"qty":3,"name":"Ada","country":"DE","city":"Köln","tags":["a","b"]}`},
	{"csv", `{"price":"19.99","qty":"3","name":"Ada","country":"DE","city":"Köln","tags":"a b"}`},
}

func BenchmarkExpression(b *testing.B) {
	for _, record := range commonRecords {
		for _, source := range commonExpressions {
			b.Run(record.name+"/"+source, func(b *testing.B) {
				expression, err := expr.CompileExpression(source)
				if err != nil {
					b.Fatal(err)
				}

				batch := one(record.payload)
				var out []byte
				for b.ReportAllocs(); b.Loop(); {
					if out, err = expression.Append(out[:0], batch.Payload(0), batch, 0); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func TestCommonExpressionsAllocateNothing(t *testing.T) {
	for _, record := range commonRecords {
		for _, source := range commonExpressions {
			expression, err := expr.CompileExpression(source)
			if err != nil {
				t.Fatal(err)
			}

			batch, out := one(record.payload), make([]byte, 0, 100)
			if allocations := testing.AllocsPerRun(100, func() { _, err = expression.Append(out, batch.Payload(0), batch, 0) }); allocations > 0 || err != nil {
				t.Errorf("%s of %s: %v allocations, %v", source, record.name, allocations, err)
			}
		}
	}
}

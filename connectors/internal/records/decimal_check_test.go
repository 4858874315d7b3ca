package records

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestAPointIsJudgedAlikeWhereverARunBegins(t *testing.T) {
	t.Parallel()
	filler, semicolons := strings.Repeat("1,1,1\n", 80), strings.Repeat("1;1;1\n", 80)

	for name, c := range map[string]struct {
		rows        string
		isAmbiguous bool
	}{
		"thousands":          {`1.250,"1,250",1`, false},
		"short list":         {`1.250,"1,2",1`, false},
		"list beside points": {`1.250,"7,12",0.125`, false},
		"price":              {`1.250,"3,50",1`, true},
		"price and version":  {`1.250,"3,05",1.2`, true},
		"late version":       {"1,\"3,05\",1\n" + filler + strings.Repeat("1,1,1.2\n", 160) + "1.250,1,1", true},
		"late list":          {"1,1,0.5\n" + filler + `1.250,"7,12",1`, false},
		"semicolons":         {"1.250;1,2;1.2", true},
		"mixed column":       {"3,50;1;1\n" + semicolons + "1.250;1;1\n1.2;1;1", true},
		"distant proof":      {"1.250;3,50;1\n" + strings.Repeat(semicolons, 15) + "0.125;1;1", false},
	} {
		cfg := fileconfig.Config{Format: "csv", CSV: fileconfig.CSVConfig{Columns: []string{"a", "b", "c"}, Separator: "auto"}}
		rig := newRig(t, cfg, c.rows+"\n")
		rig.spec.ExitOnEmpty, rig.spec.Input.Middlewares = true, make([]route.Middleware, 1)

		for _, size := range []int{70, 2000} {
			rig.spec.BatchSize = size
			for _, resumes := range []bool{false, true} {
				if got := doubtsPoint(rig, resumes); got != c.isAmbiguous {
					t.Errorf("%s in batches of %d, resumed %t: ambiguous is %t", name, size, resumes, got)
				}
			}
		}
	}
}

// doubtsPoint reports whether the first 1.250 is ambiguous. With resumes, each batch has a new reader.
func doubtsPoint(rig *rig, resumes bool) bool {
	for reader := rig.mustOpen(message.Position{}); ; {
		b, err := reader.Read(rig.Context())
		must(rig, err)

		isFound, notation, end := hasAmbiguousPoint(b.Arena), b.Row(0).Table.Rest.Notation, b.End
		b.Release()
		if isFound {
			return notation != nil && notation.AmbiguousPoint
		}

		if resumes {
			reader = rig.mustOpen(end)
		}
	}
}

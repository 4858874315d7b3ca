//go:build servers

package advice

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	harness.RunAtOnce(6)
	harness.Main(m)
}

// advice is one remedy in a message.
type advice struct {
	text string
	// commands are those in backticks, in their order. A remedy that changes a setting may have none.
	commands []string
}

var (
	quotedCommand = regexp.MustCompile("`(mqbctl [^`]+)`")
	formatVerb    = regexp.MustCompile(`%[^a-zA-Z]*[a-zA-Z]`)
)

// take returns the advice in what mqb has said. It fails unless that has the words of trouble, a function of package remedy.
func take(t *testing.T, trouble any, said string) advice {
	t.Helper()
	function := runtime.FuncForPC(reflect.ValueOf(trouble).Pointer())
	name := function.Name()[strings.LastIndex(function.Name(), ".")+1:]
	if !hasWordsOf(t, name, said) {
		t.Fatalf("this is not the advice of remedy.%s:\n%s", name, said)
	}

	t.Logf("mqb says: %s", said)
	return newAdvice(said)
}

func newAdvice(text string) advice {
	found := advice{text: text}
	for _, match := range quotedCommand.FindAllStringSubmatch(text, -1) {
		found.commands = append(found.commands, match[1])
	}

	return found
}

// between narrows a message with several remedies to the one that begins with from and ends before to. Either may be "".
func (a advice) between(t *testing.T, from, to string) advice {
	t.Helper()
	_, rest, hasFrom := strings.Cut(a.text, from)
	if !hasFrom || !strings.Contains(rest, to) {
		t.Fatalf("no remedy from %q to %q in: %s", from, to, a.text)
	}

	if to != "" {
		rest, _, _ = strings.Cut(rest, to)
	}

	return newAdvice(from + rest)
}

// hasWordsOf reports whether a text has a phrase of a function of package remedy.
func hasWordsOf(t *testing.T, function, text string) (isFound bool) {
	t.Helper()
	const minPhrase = 16
	for _, file := range remedyFiles(t) {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		fleettest.Must(t, err)
		for _, decl := range parsed.Decls {
			if body, ok := decl.(*ast.FuncDecl); !ok || body.Name.Name != function {
				continue
			}

			for node := range ast.Preorder(decl) {
				literal, ok := node.(*ast.BasicLit)
				if !ok {
					continue
				}

				format, _ := strconv.Unquote(literal.Value)
				for _, phrase := range formatVerb.Split(format, -1) {
					isFound = isFound || len(phrase) >= minPhrase && strings.Contains(strings.ToLower(text), strings.ToLower(phrase))
				}
			}
		}
	}

	return isFound
}

// tally is what a remedy costs. In a stated cost, some stands for an unknown number.
type tally struct{ lost, twice, deleted int }

const some = -1

var (
	statedLoss    = regexp.MustCompile(`\b[Ss]kips (?:up to )?([\d,]+ )?`)
	statedRepeat  = regexp.MustCompile(`\b(?:[Rr]eads|[Cc]opies|[Ww]rites) (?:up to )?([\d,]+ )?[^;]*?\b(?:again|has already)\b`)
	statedDeletes = regexp.MustCompile(`\b[Dd]eletes (?:up to )?([\d,]+ )?`)
)

// statedCost returns the cost that a text names. The numbers of several partitions add up.
func statedCost(text string) tally {
	sum := func(pattern *regexp.Regexp) (total int) {
		for _, match := range pattern.FindAllStringSubmatch(text, -1) {
			count, err := strconv.Atoi(strings.NewReplacer(",", "", " ", "").Replace(match[1]))
			if err != nil {
				return some
			}

			total += count
		}

		return total
	}

	return tally{sum(statedLoss), sum(statedRepeat), sum(statedDeletes)}
}

// agreesWith reports whether two costs are of the same kinds, and have the same numbers where both have one.
func (c tally) agreesWith(other tally) bool {
	agree := func(a, b int) bool { return a == b || a != 0 && b != 0 && (a == some || b == some) }
	return agree(c.lost, other.lost) && agree(c.twice, other.twice) && agree(c.deleted, other.deleted)
}

// compare returns how the records of an output differ from those that its input has had.
func compare[T comparable](sent, got []T) (cost tally) {
	surplus := map[T]int{}
	for _, record := range got {
		surplus[record]++
	}

	for _, record := range sent {
		surplus[record]--
	}

	for _, count := range surplus {
		cost.lost, cost.twice = cost.lost+max(-count, 0), cost.twice+max(count, 0)
	}

	return cost
}

// check fails unless the counted cost is what the trial expects, and what the advice has stated.
func (a advice) check(t *testing.T, counted, want tally) {
	t.Helper()
	if counted != want {
		t.Errorf("the remedy has cost %+v, want %+v", counted, want)
	}

	stated := statedCost(a.text)
	holds := func(stated, counted int) bool { return stated == some || stated == counted }
	if !holds(stated.lost, counted.lost) || !holds(stated.twice, counted.twice) || !holds(stated.deleted, counted.deleted) {
		t.Errorf("the remedy has cost %+v, but the advice states %+v: %s", counted, stated, a.text)
	}
}

//go:build servers

// Package rows_test shows that a row arrives as it left, for each pair of database input and output.
//
// Values are written with the literals of the source, and both tables are read back with plain drivers. So the
// comparison uses none of mqb's conversions.
//
// Within one product, the server's text of each value must be the same, and nothing may be refused. Between
// products, values must mean the same. A dead letter must name the column, and its value must exceed a limit of
// types_test.go.
//
// To repeat one random table with the seed that a failure printed, and to write docs/reference/generated/types.md after adding a
// type or a value:
//
//	MQB_ROWS_SEED=17 MQB_ROWS_TABLES=200 go test -tags servers ./test/system/rows -run 'TestRandomTables/mysql_cdc-MariaDB/^42$' -all
//	go test -tags servers ./test/system/rows -run TestEachValue -write
package rows_test

import (
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

var (
	allVersions = flag.Bool("all", false, "also use PostgreSQL 18 and OpenSearch")
	writesPage  = flag.Bool("write", false, "write docs/reference/generated/types.md")
)

func TestMain(m *testing.M) { harness.Main(m) }

// system is a server of one product.
type system struct {
	name    string
	product product
	types   []*columnType
	// numberType is for the numbers of rows, and largeType for long texts.
	numberType, largeType *columnType
	// longestKey is how many columns a key may have.
	longestKey int
	// changeInput and cursorInput name its inputs. One of them may be "".
	changeInput, cursorInput string
	connect                  func(t *testing.T) *databases
}

// databases are those of one server. Outputs create their tables in created, and find them in defined.
type databases struct {
	source, created, defined database
	// sourceWriter is a URL for writing to source, in PostgreSQL and MySQL.
	sourceWriter string
}

// database is the test's own access to a database, with all rights. Endpoints get only those that the docs name.
type database interface {
	create(t *testing.T, name string, definition *table)
	drop(t *testing.T, name string)
	apply(t *testing.T, source *table, changes []change)
	// read returns all rows of a table, and the types of its columns.
	read(t *testing.T, name string) ([]row, map[string]string)
	input(t *testing.T, route string, source *table, readsChanges bool) settings
	output(t *testing.T, name string, source *table, createsTable bool) settings
}

// connectOnce shares the databases of a server between all tests.
func connectOnce(connect func(t *testing.T) *databases) func(t *testing.T) *databases {
	var once sync.Once
	var shared *databases

	return func(t *testing.T) *databases {
		once.Do(func() { shared = connect(t) })
		if shared == nil {
			t.Fatal("an earlier test could not prepare the server")
		}

		return shared
	}
}

var systems = []*system{postgresSystem, mysqlSystem, mariaDBSystem, sqliteSystem, mongoSystem, clickHouseSystem}

type input struct {
	name         string
	system       *system
	readsChanges bool
}

func inputsOf(list []*system) (inputs []input) {
	for _, s := range list {
		if s.changeInput != "" {
			inputs = append(inputs, input{s.changeInput + "-" + s.name, s, true})
		}

		if s.cursorInput != "" {
			inputs = append(inputs, input{s.cursorInput + "-" + s.name, s, false})
		}
	}

	return inputs
}

type output struct {
	system *system
	// isDefined means that the test creates the table.
	isDefined bool
}

func (o output) name() string {
	if o.isDefined {
		return o.system.name + " (existing table)"
	}

	return o.system.name
}

// outputsOf returns the outputs into the system of an input, and those into the other systems.
func outputsOf(in input, list []*system) (own, others []output) {
	for _, s := range list {
		out := output{s, s.product == clickHouse}
		switch {
		case s != in.system:
			others = append(others, out)
		case s.product == clickHouse || s.product == mongoDB:
			own = []output{out}
		default:
			own = []output{out, {s, true}}
		}
	}

	return own, others
}

var tables atomic.Int64

func newTableName() string { return fmt.Sprint("rows", tables.Add(1)) }

func TestEachValueArrivesOrIsRefusedByName(t *testing.T) {
	t.Parallel()
	inputs := inputsOf(systems)
	trials := make([]*trial, len(inputs))
	t.Cleanup(func() {
		// With -run, some trials are missing.
		if !slices.Contains(trials, nil) && !t.Failed() {
			checkPageOfTypes(t, trials)
		}
	})

	for i, in := range inputs {
		t.Run(in.name, func(t *testing.T) {
			t.Parallel()
			outputs := slices.Concat(outputsOf(in, systems))
			trials[i] = runTrial(t, "all values", in, outputs, tableOfAllValues(newTableName(), in.system, outputs))
		})
	}
}

// Each table goes to its own system and to one other. So the default number of tables covers each pair.
//
//tier:soak
func TestRandomTablesArriveAsTheyLeft(t *testing.T) {
	t.Parallel()
	list := systems
	if *allVersions {
		list = append(slices.Clone(systems), postgres18System)
	}

	seed, count := numberFromEnv(t, "MQB_ROWS_SEED", 1), numberFromEnv(t, "MQB_ROWS_TABLES", len(list)-1)
	for _, in := range inputsOf(list) {
		t.Run(in.name, func(t *testing.T) {
			t.Parallel()
			own, others := outputsOf(in, list)
			for i := range count {
				t.Run(strconv.Itoa(i), func(t *testing.T) {
					r := rand.New(rand.NewPCG(uint64(seed), uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
					outputs := []output{pick(r, own...), others[i%len(others)]}
					runTrial(t, fmt.Sprintf("seed %d", seed), in, outputs, randomTable(r, newTableName(), in, outputs))
				})
			}
		})
	}
}

func numberFromEnv(t *testing.T, name string, fallback int) int {
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}

	number, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}

	return number
}

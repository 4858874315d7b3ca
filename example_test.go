package mqb_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/file"
)

// A program that copies a CSV file to JSON lines. It links only the connector that it uses.
func Example() {
	ctx := context.Background()
	dir, _ := os.MkdirTemp("", "example")
	defer os.RemoveAll(dir)
	in, out := filepath.Join(dir, "orders.csv"), filepath.Join(dir, "orders.jsonl")
	_ = os.WriteFile(in, []byte("id,item\n1,tea\n2,jam\n"), 0o600)

	node, err := mqb.Start(ctx, mqb.Config{
		DataDir: filepath.Join(dir, "state"),
		Plugins: []mqb.Plugin{mqb.Advanced(file.Type())},
		Log:     slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Panic(err)
	}
	defer node.Stop(ctx)

	applied, err := node.Apply(ctx, fmt.Sprintf(`
orders:
  input: {file: {path: %q, format: csv}}
  output: {file: {path: %q, format: raw}}
  exit_on_empty: true
`, in, out))
	if err != nil {
		log.Panic(err)
	}

	if err := node.Wait(ctx, "orders"); err != nil {
		log.Panic(err)
	}

	written, _ := os.ReadFile(out)
	fmt.Printf("%s: %s\n%s", applied[0].Route, applied[0].Guarantee, written)
	// Output:
	// orders: exactly-once
	// {"id":"1","item":"tea"}
	// {"id":"2","item":"jam"}
}

// runRoute starts a node with the plugins of an example, and runs one route to its end.
func runRoute(route string, plugins ...mqb.Plugin) {
	ctx := context.Background()
	dir, _ := os.MkdirTemp("", "example")
	defer os.RemoveAll(dir)

	node, err := mqb.Start(ctx, mqb.Config{DataDir: dir, Plugins: plugins, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Panic(err)
	}
	defer node.Stop(ctx)

	if _, err = node.Apply(ctx, "example: {exit_on_empty: true, "+route+"}"); err == nil {
		err = node.Wait(ctx, "example")
	}

	if err != nil {
		fmt.Println(err)
	}
}

type wordsConfig struct {
	List []string `yaml:"list" required:"true"`
}

// wordReader reads a list. Its position is the number of words that were read.
type wordReader struct {
	words []string
	next  int
}

func openWords(_ context.Context, config *wordsConfig, after []byte) (mqb.Reader, error) {
	next, _ := strconv.Atoi(string(after))
	return &wordReader{config.List, next}, nil
}

func (r *wordReader) Read(context.Context) (records []mqb.Record, _ error) {
	for ; r.next < len(r.words); r.next++ {
		records = append(records, mqb.Record{Payload: []byte(r.words[r.next]), Position: []byte(strconv.Itoa(r.next + 1))})
	}

	return records, io.EOF
}

func (*wordReader) Close() error { return nil }

type printConfig struct {
	Prefix string `yaml:"prefix"`
}

// printer writes to standard output.
type printer struct {
	prefix string
	lines  bytes.Buffer
}

func openPrinter(_ context.Context, config *printConfig) (mqb.Writer, error) {
	return &printer{prefix: config.Prefix}, nil
}

func (p *printer) Write(_ context.Context, m mqb.Message) error {
	fmt.Fprintf(&p.lines, "%s%s\n", p.prefix, m.Payload())
	return nil
}

func (p *printer) Flush(context.Context) error {
	_, err := p.lines.WriteTo(os.Stdout)
	return err
}

func (*printer) Close() error { return nil }

var words, printLines = mqb.Input("words", openWords), mqb.Output("print", openPrinter)

// An input resumes after the position of the last record that was committed.
func ExampleInput() {
	input := mqb.Input("words", func(_ context.Context, config *wordsConfig, after []byte) (mqb.Reader, error) {
		fmt.Printf("open after %q\n", after)
		next, _ := strconv.Atoi(string(after))
		return &wordReader{config.List, next}, nil
	})

	runRoute(`input: {words: {list: [tea, jam]}}, output: print`, input, printLines)
	// Output:
	// open after ""
	// tea
	// jam
}

// An output gets its settings from the route.
func ExampleOutput() {
	output := mqb.Output("print", func(_ context.Context, config *printConfig) (mqb.Writer, error) {
		return &printer{prefix: config.Prefix}, nil
	})

	runRoute(`input: {words: {list: [tea, jam]}}, output: {print: {prefix: "- "}}`, words, output)
	// Output:
	// - tea
	// - jam
}

// A handler changes or drops messages.
func ExampleHandler() {
	type config struct {
		MinLength int `yaml:"min_length" default:"1"`
	}

	shout := mqb.Handler("shout", func(_ context.Context, c *config, m mqb.Message) error {
		if len(m.Payload()) < c.MinLength {
			m.Drop()
			return nil
		}

		m.SetPayload(bytes.ToUpper(m.Payload()))
		return nil
	}, mqb.Deterministic)

	runRoute(`input: {words: {list: [tea, honey]}}, handler: {shout: {min_length: 4}}, output: print`, words, shout, printLines)
	// Output: HONEY
}

// A bad record costs no good ones.
func ExampleBadRecord() {
	double := mqb.Handler("double", func(_ context.Context, _ *struct{}, m mqb.Message) error {
		n, err := strconv.Atoi(string(m.Payload()))
		if err != nil {
			return mqb.BadRecord(err)
		}

		m.SetPayload([]byte(strconv.Itoa(2 * n)))
		return nil
	})

	runRoute(`input: {words: {list: ["1", two, "3"]}}, handler: double, output: print, on_error: drop`, words, double, printLines)
	// Output:
	// 2
	// 6
}

// An order arrives twice, and is charged once.
func ExampleOnce() {
	charges := 0
	charge := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		receipt, err := mqb.Once(ctx, "charge/"+string(m.Payload()), func(_ context.Context, key string) ([]byte, error) {
			charges++
			return fmt.Appendf(nil, "receipt %d for %s", charges, key), nil
		})
		if err != nil {
			return err
		}

		m.SetPayload(receipt)
		return nil
	})

	runRoute(`input: {words: {list: [A, B, A]}}, handler: charge, output: print`, words, charge, printLines)
	// Output:
	// receipt 1 for charge/A
	// receipt 2 for charge/B
	// receipt 1 for charge/A
}

// The answer of a payment is lost, so Once asks the service.
func ExampleAsk() {
	receipts := map[string][]byte{} // of the payment service
	pay := func(_ context.Context, key string) ([]byte, error) {
		fmt.Println("charging", key)
		receipts[key] = []byte("receipt 1")
		return nil, errors.New("timeout")
	}
	lookUp := func(_ context.Context, key string) ([]byte, bool, error) {
		receipt, found := receipts[key]
		return receipt, found, nil
	}

	charge := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		receipt, err := mqb.Once(ctx, string(m.Payload()), pay, mqb.Ask(lookUp))
		m.SetPayload(receipt)
		return err
	})

	runRoute(`input: {words: {list: [A]}}, handler: charge, output: print`, words, charge, printLines)
	// Output:
	// charging A
	// receipt 1
}

// Mistakes are found before anything runs.
func ExampleNode_Apply() {
	runRoute(`input: {words: {list: [tea]}}, output: {print: {prefx: "- "}}`, words, printLines)
	// Output: routes:1:80: route example: output.print.prefx: unknown key (did you mean "prefix"?)
}

// A test of a handler needs no node and no files. This one fails.
func ExampleTest() {
	charges := 0
	charge := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		receipt, err := mqb.Once(ctx, string(m.Payload()), func(context.Context, string) ([]byte, error) {
			charges++
			return fmt.Appendf(nil, `{"charge":%d}`, charges), nil
		})
		m.SetPayload(receipt)

		return err
	})

	fmt.Println(mqb.Test(context.Background(), `
routes:
  orders: {input: {file: {path: orders.txt}}, handler: charge}
tests:
  - given: [A-1, A-1, A-2]
    expect: [{charge: 1}, {charge: 1}, {charge: 3}]
`, charge, mqb.Advanced(file.Type())))
	// Output:
	// FAIL  orders: test 1 (routes:5)
	//       output (- expected, + actual):
	//       - {"charge":3}
	//       + {"charge":2}
	//         the field charge differs
}

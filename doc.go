// Package mqb runs a message bridge inside your program, and lets you add your own code to it.
//
// A route reads one input, runs middlewares and a handler, and writes to its outputs. Routes are
// YAML. They keep their delivery guarantee when a process crashes, freezes or runs twice.
//
//	node, err := mqb.Start(ctx, mqb.Config{
//		DataDir: "/var/lib/shop/mqb",
//		Plugins: []mqb.Plugin{mqb.Types(builtin.Registry()), mqb.Handler("check", check)},
//	})
//	if err != nil {
//		return err
//	}
//	defer node.Stop(context.Background())
//
//	_, err = node.Apply(ctx, `
//	orders:
//	  input: {kafka: {url: "localhost:9092", topic: orders, group_id: shop}}
//	  handler: check
//	  output: {sqlx: {url: "${DATABASE_URL}", table: orders}}
//	`)
//
// # Plugins
//
// A node knows only the types of its plugins, so a small program links no drivers. [Types] adds the
// built-in ones from package connectors/builtin, and [Advanced] a single one, such as file.Type().
//
// [Handler], [Input] and [Output] add your own. Each has a struct for its settings, which routes fill in:
//
//	type shopConfig struct {
//		URL     string        `yaml:"url" required:"true" names:"url"`
//		Token   mqb.Secret    `yaml:"token"`
//		Timeout time.Duration `yaml:"timeout" default:"10s" min:"1s"`
//	}
//
// With names (url, address or file), the node's limits apply to the value. A method Validate() error
// on the struct can refuse other mistakes when the route is applied. Use struct{} for a plugin without
// settings. [Dial] and [HTTPClient] connect within the node's limits, and take a [TLS] block.
//
// # Errors
//
// A plugin says what an error means: [Retry] tries again, [BadRecord] blames one record, and [Stop]
// needs a person. Any other error is retried.
//
// # Effects
//
// After a crash, a handler sees the uncommitted messages again. Wrap effects that must not happen
// twice, such as a payment, in [Once].
//
// # Other packages
//
// Package daemon builds an mqbd with your plugins. Packages connectors, message and route are for
// authors of connectors with transactions, parts or partitions. The rest is the engine.
package mqb

package builtin_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// Hazard: a new key names a file or an address, and the access rules of the node do not
// apply to it.
func TestEveryKeyThatNamesAFileOrAnAddressSaysSo(t *testing.T) {
	t.Parallel()
	registry := builtin.Registry()
	configs := map[string]any{}
	for _, name := range registry.EndpointNames() {
		endpoint, _ := registry.Endpoint(name)
		configs[name] = endpoint.NewConfig()
	}

	for _, name := range registry.MiddlewareNames() {
		middleware, _ := registry.Middleware(name)
		configs[name] = middleware.NewConfig()
	}

	suspicious := regexp.MustCompile(`path|file|dir|url|uri|addr|host|server|broker|endpoint|socket|store|options|location`)
	named := 0
	var walk func(path string, typ reflect.Type)
	walk = func(path string, typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}

		if typ.Kind() != reflect.Struct || typ == reflect.TypeFor[route.Endpoint]() {
			return
		}

		for i := range typ.NumField() {
			f := typ.Field(i)
			key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
			if key == "" && !f.Anonymous {
				continue
			}

			names := f.Tag.Get("names")
			switch names {
			case "file", "certificate", "url", "address", "options":
				named++
				if f.Type != reflect.TypeFor[string]() && f.Type != reflect.TypeFor[[]string]() && f.Type != reflect.TypeFor[[][2]string]() {
					t.Errorf("%s.%s: the decoder ignores the tag names on a %s: extend checkAccess", path, key, f.Type)
				}
			case "nothing":
			case "":
				text := f.Type.Kind() == reflect.String || f.Type.Kind() == reflect.Slice || f.Type.Kind() == reflect.Map
				if text && suspicious.MatchString(key) {
					t.Errorf(`%s.%s may name a file or an address: add the tag names:"file", "url", "address" or "options", or "nothing" if it does not`, path, key)
				}
			default:
				t.Errorf("%s.%s: unknown tag names:%q", path, key, names)
			}

			walk(path+"."+key, f.Type)
		}
	}
	for name, config := range configs {
		walk(name, reflect.TypeOf(config))
	}

	if named < 10 {
		t.Errorf("only %d keys have the tag: does the test see them?", named)
	}
}

// Hazard: anyone who may apply a route can use the node's files, environment and network access.
func TestRoutesThatLeaveTheAccessRulesAreRefused(t *testing.T) {
	root := t.TempDir()
	t.Setenv("NODE_SECRET", "hunter2-of-the-node")
	t.Setenv("REGION", "eu")
	if err := os.Symlink("/etc", filepath.Join(root, "link")); err != nil {
		t.Fatal(err)
	}

	rules, err := access.New(access.Options{FileRoots: []string{root}, Variables: []string{"REGION"}, Egress: []string{"db", "kafka"}})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	with := func(input, output string) string { return "input: " + input + "\noutput: " + output + "\n" }
	const from, to, db = `{static: x}`, `{"null": {}}`, `{sqlx: {url: "postgres://u:p@db/shop", table: t}}`
	in := func(path string) string { return fmt.Sprintf(`{file: {path: %q}}`, path) }
	letters := func(dlq string) string {
		return `{sqlx: {url: "postgres://u:p@db/shop", table: t}, middlewares: [{dlq: {endpoint: ` + dlq + `}}]}`
	}

	for name, c := range map[string]struct {
		text  string
		field string // that is refused; "" if the route is allowed
	}{
		"inside":                    {with(in(root+"/in/*.csv"), db), ""},
		"standard output":           {with(from, in("-")), ""},
		"an allowed variable":       {with(`{static: {body: x}, middlewares: [{id: "${payload:a}${env:REGION}"}]}`, to), ""},
		"a file":                    {with(in("/etc/passwd"), to), "input.file.path"},
		"a file by a link":          {with(in(root+"/link/passwd"), to), "input.file.path"},
		"a pattern":                 {with(in("/e*/passwd"), to), "input.file.path"},
		"a pattern that climbs":     {with(in(root+"/*/../../../etc/passwd"), to), "input.file.path"},
		"an output":                 {with(from, in("/etc/cron.d/${partition}")), "output.file.path"},
		"a dlq":                     {with(from, letters(in("/etc/cron.d/x"))), "output.middlewares[0].dlq.endpoint.file.path"},
		"a schema":                  {with(`{static: x, middlewares: [{transform: {schema_file: /etc/shadow}}]}`, to), "input.middlewares[0].transform.schema_file"},
		"an authority":              {with(from, `{kafka: {url: kafka, topic: t, tls: {ca_file: /dev/zero}}}`), "output.kafka.tls.ca_file"},
		"an option of librdkafka":   {with(from, `{kafka: {url: kafka, topic: t, producer_options: [[ssl.ca.location, /dev/zero]]}}`), "output.kafka.producer_options"},
		"a file in a URL":           {with(from, `{sqlx: {url: "postgres://u:p@db/shop?sslrootcert=/dev/zero", table: t}}`), "output.sqlx.url"},
		"another database":          {with(from, `{sqlx: {url: "postgres://u:p@metadata/shop", table: t}}`), "output.sqlx.url"},
		"another broker":            {with(from, `{kafka: {url: "kafka:9092,other:9092", topic: t}}`), "output.kafka.url"},
		"a socket that climbs":      {with(`{memory: {url: "ipc://`+root+`/x?/../../s"}}`, to), "input.memory.url"},
		"a store on disk":           {with(from, in(root+"/out")) + "checkpoint_store: file:///var/lib/x\n", "checkpoint_store"},
		"a database on disk":        {with(from, in(root+"/out")) + "checkpoint_store: sqlite:///var/lib/x.db\n", "checkpoint_store"},
		"an endpoint of S3":         {with(from, in(root+"/out")) + "checkpoint_store: s3://b/p?endpoint=http://db\n", "checkpoint_store"},
		"a variable in a template":  {with(`{static: x, middlewares: [{id: "${payload:a}${env:NODE_SECRET}"}]}`, to), ""},
		"a variable after a space":  {with(`{static: "${ env:NODE_SECRET}"}`, to), ""},
		"a variable before a space": {with(`{static: "${env\u00a0:NODE_SECRET | base64}"}`, to), ""},
		"a variable in a key":       {with(from, `{openai_chat: {url: "http://db", model: m, prompt: p, options: {"${env:NODE_SECRET}": 1}}}`), ""},
		"a variable in SQL":         {with(from, `{sqlx: {url: "postgres://u:p@db/shop", insert_query: "INSERT INTO t (a) VALUES (${env: NODE_SECRET })"}}`), ""},
	} {
		_, err := route.DecodeRoute("r", c.text, registry)
		refused := c.field != "" || strings.HasPrefix(name, "a variable")
		switch {
		case !refused && err != nil:
			t.Errorf("%s: %v", name, err)
		case refused && (err == nil || !strings.Contains(err.Error(), c.field+": ") || !strings.Contains(err.Error(), "(")):
			t.Errorf("%s: %v", name, err)
		case err != nil && strings.Contains(err.Error(), "hunter2"):
			t.Errorf("%s: the error shows the variable: %v", name, err)
		}

		// mqbctl runs without access rules, but still refuses a device.
		if _, err := route.DecodeRoute("r", c.text, builtin.Registry()); err != nil && name != "a file in a URL" {
			t.Errorf("%s: without rules: %v", name, err)
		}
	}

	const shared = `{publishers: {p: {static: "${env:NODE_SECRET}"}}, routes: {r: {input: {static: x}, output: {ref: p}}}}`
	if _, err := route.Decode("r.yaml", []byte(shared), registry, route.Options{}); err == nil || !strings.Contains(err.Error(), "may not read") {
		t.Errorf("a variable in a publisher: %v", err)
	}
}

// Hazard: the access rules find one path in the URL of a store, and the store opens another.
func TestStoresOnDiskStayInsideTheRoots(t *testing.T) {
	t.Parallel()
	root, outside := t.TempDir(), t.TempDir()
	rules, err := access.New(access.Options{FileRoots: []string{root, "."}})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	disguised := outside + "/a#/../../" + filepath.Base(root) + "/a"
	for url, isAllowed := range map[string]bool{
		"file://" + root + "/positions": true, "sqlite://" + root + "/a.db/table": true,
		"file://" + disguised: false, "sqlite://" + disguised: false, "file://u@" + outside + "/b": false, "sqlite://@" + outside + "/b.db": false,
	} {
		for range 2 { // the second time, the store exists
			if _, err := route.DecodeRoute("r", fmt.Sprintf("{input: {static: x}, checkpoint_store: %q}", url), registry); (err == nil) != isAllowed {
				t.Errorf("decode %s: %v", url, err)
			}

			store, err := registry.OpenStore(access.NewContext(t.Context(), rules), url)
			if err == nil {
				_ = store.Close()
			}

			if (err == nil) != isAllowed {
				t.Errorf("open %s: %v", url, err)
			}
		}
	}

	if created, err := os.ReadDir(outside); err != nil || len(created) > 0 {
		t.Errorf("created %v: %v", created, err)
	}
}

// Hazard: a password that reads as a port, a list or a user name is shown to everybody who may see routes.
func TestPasswordsOfBrokersAreMaskedOrRefused(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{Egress: []string{"h", "other"}})
	if err != nil {
		t.Fatal(err)
	}

	for output, refusal := range map[string]string{
		`amqp: {url: "amqp://u:12,hunter2@h:1", queue: q}`:                    "",
		`amqp: {url: "amqp://u:hunter2,b@h:1/%2f", queue: q}`:                 "",
		`amqp: {url: "amqp://u:hunter2@h:1/a@b", queue: q}`:                   "",
		`nats: {url: "nats://h:1,nats://u:hunter2@other:1", subject: s}`:      "",
		`redis_streams: {url: "redis://:12,hunter2@h:1", stream: s}`:          "",
		`sqlx: {url: "postgres://h:1/d?user=a@b&password=hunter2", table: t}`: "",
		`amqp: {url: "amqp://u:hunter2,b@forbidden:1", queue: q}`:             "may not connect to forbidden:1",
		`amqp: {url: "amqp://u:12/hunter2@h:1", queue: q}`:                    "has an @ after its host",
		`amqp: {url: "amqp://u:12/hunter2==@h:1", queue: q}`:                  "has an @ after its host",
		`amqp: {url: "amqp://u:12/a?hunter2@h:1", queue: q}`:                  "has an @ after its host",
		`amqp: {url: "amqp://u:12?hunter2==@h:1", queue: q}`:                  "has an @ after its host",
		`amqp: {url: "amqp://u:12#hunter2=a@h:1", queue: q}`:                  "has an @ after its host",
		`amqp: {url: "amqp://u:12,a/hunter2@h:1", queue: q}`:                  "has an @ after its host",
		`sqlx: {url: "postgres://u:12#hunter2@h/d", table: t}`:                "has an @ after its host",
		`nats: {url: "u:hunter2@h:1", subject: s}`:                            "has a password but no scheme",
		`redis_streams: {url: "redis://hunter2@h:1", stream: s}`:              "has a user but no password",
	} {
		spec, err := route.DecodeRoute("r", "input: {static: x}\noutput: {"+output+"}\n", builtin.Registry().WithAccess(rules))
		shown := fmt.Sprint(err)
		if err == nil {
			shown = spec.Masked()
		}

		if (err == nil) != (refusal == "") || !strings.Contains(shown, refusal) || strings.Contains(shown, "hunter2") {
			t.Errorf("%s: %s", output, shown)
		}
	}

	for _, uri := range []string{"mqtt://u:12/hunter2@h:1/t", "nats://u:12/hunter2@h:1/s"} {
		_, err := route.Copy{Name: "c", Source: uri, Destination: "null:"}.Spec(builtin.Registry())
		if shown := fmt.Sprint(err); !strings.Contains(shown, "has an @ after its host") || strings.Contains(shown, "hunter2") {
			t.Errorf("%s: %s", uri, shown)
		}
	}
}

// Hazard: a url has the tag names:"nothing" because the connector checks it when it connects, but
// the connector doesn't.
func TestNoOutputConnectsOutsideOfTheAccessRules(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{Egress: []string{"allowed"}})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	host := regexp.MustCompile(`(url: "(?:\w+://)?)[\w.-]+(:\d+)?([/"])`)
	tried := 0
	for _, out := range outputs {
		if !host.MatchString(out.yaml) || strings.Contains(out.yaml, "ipc://") {
			continue
		}

		text := host.ReplaceAllString(out.yaml, "${1}127.0.0.1:1${3}")
		text = strings.Replace(text, "s3://127.0.0.1:1/p", "s3://key:secret@bucket/p?endpoint=http://127.0.0.1:1", 1)
		spec, err := route.DecodeRoute("r", "input: {static: x}\noutput: {"+text+"}\n", registry)
		if err == nil {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err = registry.CheckOutputs(ctx, spec, connectors.Env{})
			cancel()
		}

		if tried++; err == nil || !strings.Contains(err.Error(), "--egress") {
			t.Errorf("%s: %v", text, err)
		}
	}

	if tried < 20 {
		t.Errorf("only %d outputs have a url: does the test see them?", tried)
	}
}

package daemon

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/spf13/pflag"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/lease/etcd"
	"github.com/mqbridge/mqb/route"
)

// options are the settings of a node. Each can be a flag (--data-dir), an environment
// variable (MQBD_DATA_DIR) or a key in the file of --config (data-dir), in this order of
// precedence.
type options struct {
	host.Config
	Routes       string
	DrainTimeout time.Duration
	SpareMemory  int64
	LogLevel     string
	LogFormat    string
	UseProxy     bool

	config string
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	o.Config = host.Defaults()
	o.NamesFlags = true
	fs.StringVar(&o.config, "config", "", "YAML `file` with these options as keys")
	fs.StringVar(&o.Name, "name", o.Name, "`name` of this node, unique in the cluster")
	fs.StringVar(&o.DataDir, "data-dir", cmp.Or(os.Getenv("STATE_DIRECTORY"), ".mqb"),
		"`directory` for the state of this node; the default is systemd's state directory, else .mqb")
	fs.StringVar(&o.Listen, "listen", "127.0.0.1:7070", "`address` for the API, metrics, health checks and other nodes")
	fs.StringVar(&o.Advertise, "advertise", "", "`address` at which other nodes reach this one (default: that of --listen, with the host name in place of 0.0.0.0)")
	fs.StringVar(&o.MetricsListen, "metrics-listen", "", "`address` that serves /metrics, /healthz and /readyz without authentication or TLS")
	fs.StringSliceVar(&o.Join, "join", nil, "`address` of any node of the cluster to join; repeatable; ignored after the node has joined")
	fs.StringVar(&o.Bootstrap, "bootstrap", "", "`name` of the node that creates the cluster if all nodes of --join answer that they are in none; for nodes with the same flags")
	fs.IntVar(&o.Voters, "voters", o.Voters, "number of nodes that vote in the embedded raft; must be odd")
	fs.StringVar(&o.Coordinator, "coordinator", o.Coordinator, "raft (embedded), or\netcd://[USER:PASSWORD@]HOST:PORT[,HOST:PORT…][/NAMESPACE][?ca=FILE&cert=FILE&key=FILE]")
	fs.StringVar(&o.Cluster, "cluster", o.Cluster, "`name` of the cluster")
	fs.StringToStringVar(&o.Labels, "label", nil, "`key=value` for the placement of routes; repeatable")
	fs.Lookup("label").DefValue = "" // hides "(default [])"
	fs.DurationVar(&o.LeaseTTL, "lease-ttl", o.LeaseTTL, "how long other nodes wait before they take over from a node that does not answer")
	fs.BoolVar(&o.PauseWithoutEtcd, "pause-without-etcd", false, "let all routes wait while no node reaches etcd; by default, fenced routes and listeners continue")
	fs.IntVar(&o.Moves, "moves", o.Moves, "maximum number of partitions that the scheduler moves at the same time")
	fs.Var((*byteSize)(&o.Memory), "memory", "maximum size of all messages in memory")
	fs.Var((*byteSize)(&o.SpareMemory), "spare-memory", "further memory that the node may use to collect garbage less often; saves CPU time with hundreds of busy partitions")
	fs.StringVar(&o.Routes, "routes", "", "`file` with routes to apply at startup and when it changes; the cluster applies each content once")
	fs.StringSliceVar(&o.Limits.FileRoots, "file-root", host.DefaultFileRoots(), "`directory` whose files routes may use; repeatable (default: the working directory, unless that is /)")
	fs.Lookup("file-root").DefValue = "[]" // the text above names it
	fs.StringSliceVar(&o.Limits.SecretDirs, "secret-dir", nil, "`directory` whose files routes may read with ${secret:file:PATH}; repeatable")
	fs.StringSliceVar(&o.Limits.Variables, "allow-env", nil, "`name` of an environment variable that routes may read with ${env:NAME} or ${secret:env:NAME}, or PREFIX_*; repeatable")
	fs.StringSliceVar(&o.Limits.Egress, "egress", nil, "`destination` that routes may connect to: HOST, *.DOMAIN, ADDRESS or NETWORK/BITS, with an optional :PORT; repeatable (default: all except link-local addresses)")
	fs.BoolVar(&o.UseProxy, "use-proxy", false, "send the HTTP requests of routes through HTTPS_PROXY or HTTP_PROXY, except to the hosts in NO_PROXY")
	fs.DurationVar(&o.DrainTimeout, "drain-timeout", 30*time.Second, "how long the node may take to hand over its partitions when it stops")
	fs.StringVar(&o.LogLevel, "log-level", "info", "debug, info, warn or error")
	fs.StringVar(&o.LogFormat, "log-format", "text", "text or json")
	fs.StringVar(&o.Access.CertFile, "tls-cert", "", "`file` with this node's certificate; turns on TLS for --listen")
	fs.StringVar(&o.Access.KeyFile, "tls-key", "", "`file` with the key of the certificate")
	fs.StringVar(&o.Access.CAFile, "tls-ca", "", "`file` with the CA of the nodes' certificates; members of the embedded raft need one")
	fs.StringVar(&o.Access.ServerName, "tls-server-name", "", "`name` in the certificates of other nodes (default: the host of their address)")
	fs.BoolVar(&o.TLSClientAuth, "tls-client-auth", false, "accept client certificates of --tls-ca in addition to tokens (default without --token-file)")
	fs.StringVar(&o.Access.TokenFile, "token-file", "", "`file` with the tokens of nodes and clients; only its owner and group may access it (default: your user's token, created at the first start)")
}

// maxConfigBytes bounds the file of --config, which has a few dozen keys.
const maxConfigBytes = 1 << 20

// loadSettings takes the options that have no flag from the environment, then from the file.
func (o *options) loadSettings(fs *pflag.FlagSet, lookupEnv func(string) (string, bool)) error {
	var problems []string
	if e, err := etcd.ParseURL(o.Coordinator); err == nil && e.Password != "" && fs.Changed("coordinator") {
		problems = append(problems, "--coordinator: every user of this machine can read a password on the command line (set MQBD_COORDINATOR, or coordinator in the file of --config)")
	}

	set := map[string]bool{}
	fs.Visit(func(f *pflag.Flag) { set[f.Name] = true })
	fs.VisitAll(func(f *pflag.Flag) {
		key := "MQBD_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		v, ok := lookupEnv(key)
		if !ok || set[f.Name] || f.Name == "help" {
			return
		}

		set[f.Name] = true
		if err := fs.Set(f.Name, v); err != nil {
			problems = append(problems, fmt.Sprintf("%s: %v", key, err))
		}
	})
	if o.config != "" {
		text, err := limit.ReadFile(o.config, maxConfigBytes)
		if err != nil {
			return fmt.Errorf("--config: %w", err)
		}

		var file map[string]any
		if err := yaml.Unmarshal(text, &file); err != nil {
			return fmt.Errorf("%s: %w", o.config, err)
		}

		for name, v := range file {
			f := fs.Lookup(name)
			switch {
			case f == nil || name == "config" || name == "help":
				problems = append(problems, fmt.Sprintf("%s: unknown key %q", o.config, name))
			case !set[name]:
				for _, s := range flagValues(v) {
					if err := fs.Set(name, s); err != nil {
						problems = append(problems, fmt.Sprintf("%s: %s: %v", o.config, name, err))
					}
				}
			}
		}
	}

	if len(problems) > 0 {
		slices.Sort(problems)
		return fmt.Errorf("%s", strings.Join(problems, "\n"))
	}

	return nil
}

// flagValues converts the value of a key to a list of values for its flag.
func flagValues(v any) []string {
	switch v := v.(type) {
	case nil:
		return nil
	case []any:
		var out []string
		for _, x := range v {
			out = append(out, flagValues(x)...)
		}

		return out
	case map[string]any:
		var out []string
		for k, x := range v {
			out = append(out, fmt.Sprintf("%s=%v", k, x))
		}

		return out
	}

	return []string{fmt.Sprint(v)}
}

// validate reports all invalid options in one error.
func (o *options) validate() error {
	var problems []string
	bad := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	if err := o.Validate(); err != nil {
		bad("%v", err)
	}

	if o.DrainTimeout < 0 {
		bad("--drain-timeout must not be negative")
	}

	if !slices.Contains([]string{"debug", "info", "warn", "error"}, o.LogLevel) {
		bad("--log-level %q: use debug, info, warn or error", o.LogLevel)
	}

	if o.LogFormat != "text" && o.LogFormat != "json" {
		bad("--log-format %q: use text or json", o.LogFormat)
	}

	if len(problems) > 0 {
		return fmt.Errorf("%s", strings.Join(problems, "\n"))
	}

	return nil
}

// byteSize is a flag for a size in bytes, for example 128MiB.
type byteSize int64

func (b *byteSize) String() string { return route.Bytes(*b).String() }
func (b *byteSize) Type() string   { return "size" }
func (b *byteSize) Set(s string) error {
	v, err := route.ParseBytes(s)
	*b = byteSize(v)
	return err
}

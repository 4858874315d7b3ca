package copycmd

import (
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/route"
)

// queryMemory is the default of --memory with --query. One stream needs little, and a long one would fill a
// larger limit with garbage and with rows that it has read ahead.
const queryMemory = "48MiB"

// addQuery puts --query into SRC. So it is part of the copy's id, and another query never resumes this one.
func (o *copyOptions) addQuery(flags *pflag.FlagSet) error {
	scheme, _, _ := strings.Cut(strings.ToLower(o.from), ":")
	switch {
	case strings.TrimSpace(o.query) == "":
		return usageError("--query is empty")
	case !slices.ContainsFunc(sqlx.Type().URIs, func(uri route.URI) bool { return uri.Scheme == scheme }):
		return usageError("--query needs a SRC of PostgreSQL, MySQL, MariaDB or SQLite (select the records of others with --filter)")
	case o.wait > 0 || o.drainGiven && !o.drain:
		return usageError("--query ends with its result, so it excludes --wait and --drain=false")
	}

	end := strings.IndexAny(o.from+"?", "?|")
	address, rest := o.from[:end], o.from[end:]
	if parameters, ok := strings.CutPrefix(rest, "?"); ok {
		rest = "&" + parameters
	}

	o.from = address + "?query=" + strings.ReplaceAll(url.QueryEscape(o.query), "+", "%20") + rest
	if !flags.Changed("memory") {
		return flags.Set("memory", queryMemory)
	}

	return nil
}

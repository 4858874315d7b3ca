// Package folders names the folder of a record after its own fields, such as day=2026-12-25/country=DE/.
// The names follow Hive, which DuckDB, Spark, Trino and pyarrow read.
package folders

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/route"
)

// DefaultMaxOpen is the default of max_open_parts.
const DefaultMaxOpen = 10_000

// Config has the keys that outputs with folders, or with other sets of parts, share.
type Config struct {
	Folders        []string `yaml:"folders" doc:"Outputs: put each record into [folders](../../../guides/object-stores.md#sort-records-into-folders) that are named after its fields. [day(created_at), country] gives day=2026-12-25/country=DE/."`
	FolderTimezone string   `yaml:"folder_timezone" doc:"Outputs with folders: the time zone of their days and hours, such as Europe/Berlin. The default is UTC. A time without a zone stays as it is written."`
	MaxOpenParts   int      `yaml:"max_open_parts" min:"1" max:"100000" doc:"Outputs with folders: how many parts a partition keeps open. A record for one more folder ends them all. The default is 10000."`
	DeleteReceipts bool     `yaml:"delete_receipts" doc:"Outputs of parts with folders, parquet or avro: delete each [receipt](../../object-stores.md#bookkeeping) when the next one is written. A reset or a restore may then repeat records, also with existing_parts: skip."`
}

// Layout is a compiled Config. It never changes.
type Layout struct {
	// MaxOpen is how many parts a partition may keep open.
	MaxOpen int

	levels []level
	zone   *time.Location
}

// level is one folder of a path.
type level struct {
	name, field string
	token       route.Token
	// unit is 1 + an index of units, or 0 for a plain value.
	unit       int
	timeLayout string
}

var (
	units       = []string{"year", "month", "day", "hour"}
	unitLayouts = []string{"2006", "01", "02", "15"}

	callPattern = regexp.MustCompile(`^(\w+)\((.*)\)$`)
	// Readers skip folders that begin with a dot or an underscore. Compiling this would delay each start by milliseconds.
	namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\pL[\pL\pN_-]{0,63}$`) })
)

const metadataPrefix = "metadata:"

// Check reports the mistakes in the keys of an endpoint.
func Check(c Config, side route.Side) []error {
	if side == route.Input && len(c.Folders) > 0 {
		return []error{errors.New("folders: is for outputs")}
	}

	if side == route.Input && c.DeleteReceipts {
		return []error{errors.New("delete_receipts: is for outputs")}
	}

	if _, err := Compile(c); err != nil {
		return []error{err}
	}

	return nil
}

// CheckReceipts refuses delete_receipts in an output that has none.
func CheckReceipts(c Config, writesParts, isTyped bool) error {
	if c.DeleteReceipts && (!writesParts || !isTyped && len(c.Folders) == 0) {
		return errors.New("delete_receipts: has no effect, since only parts with folders, parquet or avro have receipts (remove it)")
	}

	return nil
}

// Compile returns the layout, or nil if there are no folders. An error begins with its key.
func Compile(c Config) (*Layout, error) {
	switch {
	case len(c.Folders) > 0:
	case c.FolderTimezone != "":
		return nil, errors.New("folder_timezone: has no effect without folders")
	case c.MaxOpenParts != 0:
		return nil, errors.New("max_open_parts: has no effect without folders")
	default:
		return nil, nil
	}

	// Nodes may differ in their local zone, and would then disagree about a promised part.
	zone, err := time.LoadLocation(c.FolderTimezone)
	if err != nil || zone == time.Local {
		return nil, fmt.Errorf("folder_timezone: unknown time zone %q (use a name such as Europe/Berlin)", c.FolderTimezone)
	}

	layout := &Layout{MaxOpen: cmp.Or(c.MaxOpenParts, DefaultMaxOpen), zone: zone}
	for _, text := range c.Folders {
		if err := layout.addLevel(text); err != nil {
			return nil, fmt.Errorf("folders: %q %w", text, err)
		}
	}

	if c.FolderTimezone != "" && !slices.ContainsFunc(layout.levels, func(l level) bool { return l.unit > 0 }) {
		return nil, errors.New("folder_timezone: has no effect without a folder such as day(created_at)")
	}

	return layout, nil
}

func (l *Layout) addLevel(text string) error {
	next, err := parseLevel(text)
	if err != nil {
		return err
	}

	// A time leaves out what the folders above it show: year=2026/month=12, but month=2026-12.
	shown := 0
	for _, above := range l.levels {
		if strings.EqualFold(above.name, next.name) {
			return fmt.Errorf("has the name %s, like an earlier folder (give it another one, as in shipped=day(shipped_at))", next.name)
		}

		if above.field == next.field {
			shown = max(shown, above.unit)
		}
	}

	if next.unit > 0 {
		if next.unit <= shown {
			return errors.New("is not shorter than the time above it (use the order year, month, day, hour)")
		}

		next.timeLayout = strings.Join(unitLayouts[shown:next.unit], "-")
	}

	l.levels = append(l.levels, next)
	return nil
}

// parseLevel reads FIELD or UNIT(FIELD), after an optional NAME=.
func parseLevel(text string) (level, error) {
	name, field, isNamed := strings.Cut(text, "=")
	if !isNamed {
		name, field = "", text
	}

	parsed := level{name: strings.TrimSpace(name), field: strings.TrimSpace(field)}
	if call := callPattern.FindStringSubmatch(parsed.field); call != nil {
		if parsed.unit = 1 + slices.Index(units, call[1]); parsed.unit == 0 {
			return level{}, errors.New("has an unknown function (use year, month, day or hour, or compute a field with the step set)")
		}

		parsed.name, parsed.field = cmp.Or(parsed.name, call[1]), strings.TrimSpace(call[2])
	}

	if parsed.field == "" || strings.ContainsAny(parsed.field, "{}|(),=") || strings.Index(parsed.field, "/") > 0 {
		return level{}, errors.New("is not a field or a time (write a list such as [day(created_at), country])")
	}

	selector := parsed.field
	if !strings.HasPrefix(selector, metadataPrefix) {
		selector = "payload:" + strings.TrimPrefix(selector, "payload:")
	}

	template, err := route.CompileTemplate("${" + selector + "}")
	if err != nil {
		return level{}, fmt.Errorf("is not a field: %w", err)
	}

	parsed.token = template.Tokens()[0]
	last := parsed.field
	if path := fieldpath.Common(parsed.token.Selector); path != nil {
		last = path[len(path)-1].Name
	}

	parsed.name = cmp.Or(parsed.name, last[strings.LastIndexAny(last, ".:")+1:])
	if !namePattern().MatchString(parsed.name) {
		return level{}, fmt.Errorf("needs a name of letters, digits, _ and - that begins with a letter (write NAME=%s)", strings.TrimSpace(field))
	}

	return parsed, nil
}

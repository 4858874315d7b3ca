// Package systems finds the source and the target of a sync by their URLs.
package systems

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/mysqlpg"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/source/mongosource"
	"github.com/mqbridge/mqb/internal/replica/source/mysqlsource"
	"github.com/mqbridge/mqb/internal/replica/source/pgsource"
	"github.com/mqbridge/mqb/internal/replica/target/clickhousetarget"
	"github.com/mqbridge/mqb/internal/replica/target/mongotarget"
	"github.com/mqbridge/mqb/internal/replica/target/mysqltarget"
	"github.com/mqbridge/mqb/internal/replica/target/pgtarget"
	"github.com/mqbridge/mqb/internal/replica/target/sqlitetarget"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
)

// System is a kind of database. It may lack one of the two sides.
type System struct {
	Name      message.System
	Schemes   []string
	NewSource func(db.Options) (db.Source, error)
	NewTarget func(db.Options) (db.Target, error)
}

var all = []System{
	{Name: message.SystemPostgres, Schemes: []string{"postgres", "postgresql"}, NewSource: pgsource.NewSource, NewTarget: pgtarget.New},
	{Name: message.SystemMySQL, Schemes: []string{"mysql", "mariadb"}, NewSource: mysqlsource.NewSource, NewTarget: mysqltarget.New},
	{Name: message.SystemSQLite, Schemes: []string{"sqlite"}, NewTarget: sqlitetarget.New},
	{Name: message.SystemClickHouse, Schemes: []string{"clickhouse", "clickhouses"}, NewTarget: clickhousetarget.New},
	{Name: message.SystemMongoDB, Schemes: []string{"mongodb", "mongodb+srv"}, NewSource: mongosource.NewSource, NewTarget: mongotarget.New},
}

// FindSource returns the system of a source's URL.
func FindSource(rawURL string) (System, error) {
	return find(rawURL, "source", func(system System) bool { return system.NewSource != nil })
}

// FindTarget returns the system of a target's URL.
func FindTarget(rawURL string) (System, error) {
	return find(rawURL, "target", func(system System) bool { return system.NewTarget != nil })
}

func find(rawURL, side string, hasSide func(System) bool) (System, error) {
	scheme, _, _ := strings.Cut(rawURL, "://")
	var known []string
	for _, system := range all {
		if hasSide(system) && slices.Contains(system.Schemes, scheme) {
			return system, nil
		}

		if hasSide(system) {
			known = append(known, system.Schemes[0]+"://")
		}
	}

	return System{}, fmt.Errorf("the URL of a sync's %s must begin with one of %s", side, strings.Join(known, ", "))
}

// CheckPair refuses URLs between which there is no sync.
func CheckPair(sourceURL, targetURL string) error {
	source, sourceErr := FindSource(sourceURL)
	target, targetErr := FindTarget(targetURL)
	switch {
	case sourceErr != nil || targetErr != nil:
		return cmp.Or(sourceErr, targetErr)
	case (source.Name == message.SystemMongoDB) != (target.Name == message.SystemMongoDB):
		return errors.New("MongoDB can only be synced with MongoDB; for other pairs, use a route for each table")
	}

	return nil
}

// HasReplicaIdentity reports whether Config.SetsIdentity applies to a source.
func HasReplicaIdentity(sourceURL string) bool {
	source, _ := FindSource(sourceURL)
	return source.Name == message.SystemPostgres
}

// Config is everything that makes a sync.
type Config struct {
	replica.Settings
	SourceURL, TargetURL string
	SourceTLS, TargetTLS *tls.Config
	Values               colconv.Settings
	SetsIdentity         bool
	Access               *access.Rules
	Log                  *slog.Logger
	// VerifyEvery is the time between two audits of a table. 0 means none.
	VerifyEvery time.Duration
}

var (
	validName   = regexp.MustCompile(`^[a-z0-9_]{1,40}$`)
	otherLetter = regexp.MustCompile(`[^a-z0-9_]`)
)

// CheckName refuses a name that some system couldn't use.
func CheckName(name string) error {
	if name != "" && !validName.MatchString(name) {
		return errors.New("must have 1 to 40 lower-case letters, digits and underscores")
	}

	return nil
}

// defaultName is that of the source's database, so that several databases can be synced into one.
func defaultName(sourceURL string) string {
	address, _, _ := strings.Cut(sourceURL, "?")
	database := ""
	if _, rest, _ := strings.Cut(address[strings.LastIndex(address, "@")+1:], "/"); !strings.HasPrefix(rest, "/") {
		database = rest
	} else if _, after, ok := strings.Cut(rest[1:], "/"); ok { // without a user, the slashes of the scheme come first
		database = after
	}

	database, _ = url.PathUnescape(database)
	name := otherLetter.ReplaceAllString(strings.ToLower(database), "_")
	return cmp.Or(name[:min(len(name), 40)], "default")
}

// Open returns a sync, which hasn't connected yet. The caller closes it.
func Open(config Config) (*replica.Sync, error) {
	if err := cmp.Or(CheckPair(config.SourceURL, config.TargetURL), CheckRules(config.SourceURL, config.Rules)); err != nil {
		return nil, fault.Permanent(err, "")
	}

	given := config
	config.Name = cmp.Or(config.Name, defaultName(config.SourceURL))
	options := db.Options{
		Sync: config.Name, Access: config.Access, Log: config.Log, OnSubstitute: warnOfSubstitutes(config.Log),
		Selection: config.Selection, Values: config.Values, SetsIdentity: config.SetsIdentity, Choices: config.Choices, Advice: config.advice(),
	}
	from, _ := FindSource(config.SourceURL)
	excluder := &rules.Excluder{System: from.Name}
	options.Selection.Remembered = excluder

	options.URL, options.TLS = config.SourceURL, config.SourceTLS
	source, err := from.NewSource(options)
	if err != nil {
		return nil, err
	}

	to, _ := FindTarget(config.TargetURL)
	if from.Name == message.SystemMySQL && to.Name == from.Name {
		to.NewTarget = mysqltarget.NewFromMySQL
	}

	options.URL, options.TLS = config.TargetURL, config.TargetTLS
	target, err := to.NewTarget(options)
	if err != nil {
		return nil, errors.Join(err, source.Close())
	}

	sync := &replica.Sync{Source: source, Target: target, Settings: config.Settings, Log: config.Log, Advice: options.Advice, Excluder: excluder, OpenOpposite: given.openOpposite}
	if from.Name == message.SystemMySQL && to.Name == message.SystemPostgres {
		sync.PairFinisher = mysqlpg.NewFinisher(source, options)
	}

	if config.VerifyEvery > 0 {
		sync.Auditor = config.runAuditor
	}

	return sync, nil
}

// advice has the flags that a command needs for this sync. With --tables, verify doesn't take the stored names of schemas.
func (c Config) advice() (sync remedy.Sync) {
	if c.Name != defaultName(c.SourceURL) {
		sync.Name = c.Name
	}

	for _, schema := range slices.Sorted(maps.Keys(c.Schemas)) {
		sync.VerifyFlags = append(sync.VerifyFlags, "--rename-schemas", schema+"="+c.Schemas[schema])
	}

	if c.Values.OnInexact == "round" {
		sync.VerifyFlags = append(sync.VerifyFlags, "--on-inexact", "round")
	}

	return sync
}

func (c Config) openOpposite(name string) (*replica.Sync, error) {
	c.Name = cmp.Or(name, c.Name)
	c.SourceURL, c.TargetURL = c.TargetURL, c.SourceURL
	c.SourceTLS, c.TargetTLS = c.TargetTLS, c.SourceTLS
	return Open(c)
}

// runAuditor opens the sync a second time, so that the audit has its own connections.
func (c Config) runAuditor(ctx context.Context, audit *audits.Handle) {
	sync, err := Open(c)
	if err != nil {
		c.Log.Error("the audit can't start", "error", err)
		return
	}
	defer sync.Close()

	verify.Auditor{Sync: sync, Every: c.VerifyEvery, Values: c.Values}.Run(ctx, audit)
}

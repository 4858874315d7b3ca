package postgrescdc

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"reflect"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/cdc"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// The stream says nothing when a table is replaced or rewritten, or joins the publication with its
// rows. So the position has a list of the tables, and the watcher compares it with the catalog.

// watcher compares the tables of the publication with what they were, and reports the gaps that this shows.
type watcher struct {
	source  *source
	catalog *catalogConn
	log     *slog.Logger
	// next is the reader's position. The watcher reads how far the copy is, and writes Tables and Outlines.
	next *position

	tables    tableList
	members   []member // that tables was made of
	outlines  outlines
	nextWatch time.Time
	// firstOutlines are the oldest that this run knows.
	firstOutlines outlines
	warnedOf      missedRows // by watchHolders
}

// tableList is the publication as the watcher last saw it.
type tableList struct {
	publication publicationRecord
	// isKnown is false if the position has no tables: it is the first one, it is from an older
	// version, or there were too many.
	isKnown bool
	tables  []tableRecord
}

type publicationRecord struct{ NameHash, OID uint32 }

// tableRecord is a member, with hashes instead of its texts.
type tableRecord struct {
	NameHash                        int32
	OID                             uint32
	Path, Definition, File, Columns uint16
	IsPublished, IsNamed            bool
}

// maxStoredTables keeps a position small enough for a checkpoint record.
const maxStoredTables = 500

func hashText(text string) uint32 { return crc32.ChecksumIEEE([]byte(text)) }

func shortHash(text string) uint16 { return uint16(hashText(text)) }

var pathCommands = regexp.MustCompile(`:\d+`)

// hashPath uses only the transactions of a path. The server resets the command of a row when it replays
// its log, after a crash or on a standby, and overwrites it in a delete that is rolled back.
func hashPath(path string) uint16 { return shortHash(pathCommands.ReplaceAllString(path, "")) }

func (m *member) record() tableRecord {
	return tableRecord{
		NameHash: m.nameHash, OID: m.oid, IsPublished: m.isPublished, IsNamed: m.isNamed,
		Path: hashPath(m.paths[0]), Definition: shortHash(m.definition), File: shortHash(m.file), Columns: shortHash(m.columns),
	}
}

// encode returns the publication, a byte that says whether tables follow, and the tables.
func (l *tableList) encode() string {
	isKnown := l.isKnown && len(l.tables) <= maxStoredTables
	data, _ := binary.Append(nil, binary.BigEndian, l.publication)
	data, _ = binary.Append(data, binary.BigEndian, isKnown)
	if isKnown {
		data, _ = binary.Append(data, binary.BigEndian, l.tables)
	}

	return base64.RawStdEncoding.EncodeToString(data)
}

// decodeTableList returns the zero value for a text that encode hasn't made.
func decodeTableList(text string) (list tableList) {
	data, err := base64.RawStdEncoding.DecodeString(text)
	header, size := binary.Size(list.publication)+1, binary.Size(tableRecord{})
	if err != nil || len(data) < header || (len(data)-header)%size != 0 {
		return list
	}

	list.isKnown, list.tables = data[header-1] != 0, make([]tableRecord, (len(data)-header)/size)
	_, _ = binary.Decode(data, binary.BigEndian, &list.publication)
	_, _ = binary.Decode(data[header:], binary.BigEndian, list.tables)
	return list
}

// isOf reports whether the list was made for a publication with this name.
func (l *tableList) isOf(publication string) bool {
	return l.publication.OID != 0 && l.publication.NameHash == hashText(publication)
}

// watchIfDue compares the tables once in each status interval. With very many tables it does so less
// often, to leave most of the time to the changes.
func (w *watcher) watchIfDue(ctx context.Context) error {
	if time.Now().Before(w.nextWatch) {
		return nil
	}

	return w.watchNow(ctx)
}

func (w *watcher) watchNow(ctx context.Context) error {
	var took time.Duration
	err := w.catalog.use(ctx, func(conn *pgx.Conn) error {
		start := time.Now()
		defer func() { took = time.Since(start) }()
		return w.watchTables(ctx, conn)
	})
	if err == nil {
		w.nextWatch = time.Now().Add(max(w.source.config.StatusInterval, min(20*took, time.Minute)))
	}

	return err
}

// watchTables returns a gap if the output lacks rows or changes because of what happened to the
// tables. Otherwise it puts the present tables into the position.
func (w *watcher) watchTables(ctx context.Context, conn *pgx.Conn) error {
	if w.source.config.Consume == "snapshot" {
		return nil
	}

	oid, err := w.source.findPublication(ctx, conn)
	if err != nil {
		return err
	}

	if oid == 0 || w.tables.isOf(w.source.config.Publication) && oid != w.tables.publication.OID {
		return w.source.publicationGap()
	}

	members, err := listMembers(ctx, conn, w.source.config.Publication)
	if err != nil {
		return w.source.wrapError("read publication "+w.source.config.Publication, err)
	}

	if err := w.watchHolders(ctx, conn, members); err != nil {
		return err
	}

	outlined, err := readOutlines(ctx, conn, members)
	if err != nil {
		return w.source.wrapError("describe the tables", err)
	}

	now := tableList{publication: publicationRecord{NameHash: hashText(w.source.config.Publication), OID: oid}, isKnown: true}
	for i := range members {
		now.tables = append(now.tables, members[i].record())
	}

	if w.tables.isKnown {
		var absent []tableRecord
		err := w.source.giveWay(ctx, conn, func(ctx context.Context) (err error) {
			absent, err = w.compareTables(ctx, conn, members)
			return err
		})
		if dial.Code(err) == dial.CodeUndefinedTable {
			return w.source.describe("compare the tables", err) // dropped meanwhile, so a retry helps
		} else if err != nil {
			return w.source.wrapError("compare the tables", err)
		}

		now.tables = append(now.tables, absent...)
	}

	if w.firstOutlines == nil {
		w.firstOutlines = w.outlines
	}

	if !reflect.DeepEqual(outlined, w.outlines) {
		w.outlines, w.next.Outlines = outlined, outlined.encode()
	}

	w.warnAboutMembers(members, len(now.tables))
	w.tables, w.members, w.next.Tables = now, members, now.encode()
	return nil
}

// warnAboutMembers says once for each run what is unusual about the publication.
func (w *watcher) warnAboutMembers(members []member, records int) {
	isFirst := w.nextWatch.IsZero()
	if bare := withoutIdentity(members); bare != "" && bare != withoutIdentity(w.members) {
		w.log.Warn("the server refuses updates and deletes in tables without a replica identity (add a primary key)", "tables", bare)
	}

	if len(members) == 0 && isFirst {
		w.log.Warn(noTablesWarning, "publication", w.source.config.Publication)
	}

	if records > maxStoredTables && len(w.tables.tables) <= maxStoredTables || isFirst && w.next.Outlines == "" {
		w.log.Warn("the publication has so many tables that a gap is only noticed while the route runs (split the publication)",
			"tables", records, "limit", maxStoredTables)
	}
}

// compareTables looks at each table that has changed. It returns the records of named tables that have
// left the publication, since a table with such a name may come back.
func (w *watcher) compareTables(ctx context.Context, conn *pgx.Conn, members []member) (absent []tableRecord, err error) {
	byName, byOID := map[int32]tableRecord{}, map[uint32]tableRecord{}
	for _, known := range slices.Backward(w.tables.tables) { // published ones come first, and win
		byName[known.NameHash], byOID[known.OID] = known, known
	}

	present := map[uint32]bool{}
	for i := range members {
		m := &members[i]
		known, isKnown := byOID[m.oid]
		namesake, hasNamesake := byName[m.nameHash]
		delete(byName, m.nameHash)
		present[m.oid] = true
		switch {
		case w.isStillToCopy(m) && (!isKnown || known.NameHash == m.nameHash || w.next.backfill.Table == ""):
		case hasNamesake && namesake.OID != m.oid && (namesake.IsPublished || namesake.IsNamed):
			err = w.reportReplaced(m, namesake)
		case isKnown:
			err = w.compareTable(ctx, conn, m, known)
		case m.isPublished:
			err = w.compareNewTable(ctx, conn, m)
		}

		if err != nil {
			return nil, err
		}
	}

	var names []int32
	for _, known := range w.tables.tables {
		if _, isAbsent := byName[known.NameHash]; !isAbsent {
			continue
		}

		if known.IsPublished && !present[known.OID] {
			if err := w.reportLeaving(known.OID); err != nil {
				return nil, err
			}
		}

		if known.IsPublished = false; known.IsNamed {
			absent, names = append(absent, known), append(names, known.NameHash)
		}
	}

	if len(names) == 0 {
		return nil, nil
	}

	// A table that replaces a named one is not in the publication.
	namesakes, err := lookUpByName(ctx, conn, names)
	for i := 0; err == nil && i < len(namesakes); i++ {
		if known := byName[namesakes[i].nameHash]; known.OID != namesakes[i].oid {
			err = w.reportReplaced(&namesakes[i], known)
		}
	}

	return absent, err
}

// isStillToCopy reports whether the first copy has yet to reach a table. A partition may be copied
// under the name of its parent.
func (w *watcher) isStillToCopy(m *member) bool {
	state := w.next.backfill
	return state.IsCopying() && (state.Table == "" || !m.isPartition && min(m.name, cmp.Or(state.Names[m.oid], m.name)) > state.Table)
}

// compareTable compares a table with what it was.
func (w *watcher) compareTable(ctx context.Context, conn *pgx.Conn, m *member, known tableRecord) error {
	now := m.record()
	hasPath := !w.tables.isOf(w.source.config.Publication) || slices.ContainsFunc(m.paths, func(path string) bool { return hashPath(path) == known.Path })
	switch {
	case !m.isPublished:
		if known.IsPublished {
			return w.reportLeaving(m.oid)
		}

		return nil
	case now.NameHash != known.NameHash && w.next.backfill.IsCopying() && w.next.backfill.Names[m.oid] == "":
		return w.source.copyGap(fmt.Errorf("a table was renamed to %s while the first copy was interrupted: %w", m.name, connectors.ErrGap))
	case known.IsPublished && !hasPath && now.Definition != known.Definition:
		return w.reportJoined(ctx, conn, m, "got another filter or other columns in the publication")
	case known.IsNamed && (!known.IsPublished || !hasPath):
		return w.source.gap(fmt.Errorf("table %s was not in the publication for some time, so the server has not sent its changes: %w", m.name, connectors.ErrGap))
	case !known.IsPublished:
		if found, err := m.mayHaveRow(ctx, conn, anyRow); err != nil || !found {
			return err
		}

		return w.reportFact(cdc.Rewritten, m.name, "is no longer unlogged"+unsentRows)
	case !hasPath:
		if err := w.reportJoined(ctx, conn, m, "joined the publication again"); err != nil {
			return err
		}

		return w.reportFact(cdc.Suspected, m.name, "may have left the publication for some time, in which the server has sent no deletes")
	}

	return w.compareRows(ctx, conn, m, now.File != known.File, now.Columns != known.Columns)
}

// reportJoined reports the rows that a table had before it was published in any way.
func (w *watcher) reportJoined(ctx context.Context, conn *pgx.Conn, m *member, event string) error {
	if m.hasPartitions || slices.Contains(m.paths, "") {
		return nil // it has no rows of its own, or has been published since its creation
	}

	for _, path := range m.paths {
		if found, err := m.mayHaveRow(ctx, conn, rowBeforePath, path); err != nil || !found {
			return err
		}
	}

	return w.reportFact(cdc.Rewritten, m.name, event+unsentRows)
}

func (w *watcher) reportReplaced(m *member, known tableRecord) error {
	if !known.IsNamed {
		return w.reportFact(cdc.Rewritten, m.name, "was replaced, and the server sends no deletes for the rows of the old one")
	}

	err := fmt.Errorf("table %s was replaced, and the server sends no changes for the new one until it is in the publication: %w", m.name, connectors.ErrGap)
	if m.isPublished || w.source.config.CreatePublication && len(w.source.config.PublicationTables) > 0 {
		return w.source.gap(err)
	}

	return w.source.gapWithHint(err, fmt.Sprintf("run ALTER PUBLICATION %s ADD TABLE %s. Then, %s", dial.Quote(w.source.config.Publication), m.name, remedy.ChangesLost(w.source.spec)))
}

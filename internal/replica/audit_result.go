package replica

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
)

// auditPrefix begins the item that has the AuditResult of a table.
const auditPrefix = "audit/"

// AuditResult is what the audits of a table have found since its last copy or repair. It has no values of rows.
type AuditResult struct {
	// TriedAt is when the last audit ended, and EqualAt the last one that found all rows equal.
	TriedAt time.Time `json:"tried_at"`
	EqualAt time.Time `json:"equal_at,omitzero"`
	// Rows is the last count of the source's rows, or -1.
	Rows int64 `json:"rows"`
	// Difference says how the target differs, such as "1 different row". An audit that fails leaves it as it is.
	Difference string `json:"difference,omitempty"`
	// Fix is the remedy for the Difference.
	Fix string `json:"fix,omitempty"`
	// Problem says why the last audit proved neither equality nor a difference.
	Problem string `json:"problem,omitempty"`
	// Failures counts the audits since EqualAt.
	Failures int `json:"failures,omitempty"`
}

// loadAudits has nil for a damaged item, which the next audit replaces.
func loadAudits(items map[string][]byte) map[string]*AuditResult {
	results := map[string]*AuditResult{}
	for name, data := range items {
		if !strings.HasPrefix(name, auditPrefix) {
			continue
		}

		if results[name] = new(AuditResult); json.Unmarshal(data, results[name]) != nil {
			results[name] = nil
		}
	}

	return results
}

func (t *tableState) auditItem() string { return auditPrefix + t.hash() }

// removeAudits also finds a result that was stored just after its table was renamed.
func (s *state) removeAudits() {
	for name := range s.audits {
		s.unsaved[name] = nil
	}
}

// Store changes the result of a table. It returns nil and stores nothing if the table no longer follows the source.
func (a *Audit) Store(ctx context.Context, name db.Name, change func(*AuditResult)) (*AuditResult, error) {
	session, err := a.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer session.Close()

	table := &tableState{Name: name}
	known, err := loadState(ctx, session, tablePrefix+table.hash(), copyPrefix+table.hash(), table.auditItem())
	if err != nil || known.tables[name] == nil || !known.tables[name].isSettled() {
		return nil, err
	}

	result := known.audits[table.auditItem()]
	if result == nil {
		result = &AuditResult{Rows: -1}
	}

	change(result)
	if err := a.commitGate(); err != nil {
		return nil, err
	}

	return result, session.Commit(ctx, db.Update{Term: a.term, Items: map[string][]byte{table.auditItem(): encode(result)}})
}

// ForgetDifference removes the result of a table that was repaired, if it has a difference. An audit of it is then due.
func ForgetDifference(ctx context.Context, session db.Session, name db.Name) error {
	item := (&tableState{Name: name}).auditItem()
	known, err := loadState(ctx, session, item)
	if err != nil || known.audits[item] == nil || known.audits[item].Difference == "" {
		return err
	}

	return session.Commit(ctx, db.Update{Items: map[string][]byte{item: nil}})
}

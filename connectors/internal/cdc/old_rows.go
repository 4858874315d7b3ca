package cdc

import (
	"fmt"
	"log/slog"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/route"
)

// oldRowToken matches ${message:before} and its top-level field, unless it is escaped as $${…}. Any setting may have it.
var oldRowToken = regexp.MustCompile(`(?:^|[^$])\$\{\s*message\s*:\s*before(?:\.([^.}|\[]*[^.}|\[\s]))?`)

// OldRows warns a route that uses old rows of the tables that don't have them. Only one goroutine at a time uses it.
type OldRows struct {
	spec *route.Spec
	// fields are those that ${message:before} reads. "" is the whole row.
	fields []string
	// sender is a step that passes old rows on, or "".
	sender string
	// hasEdits means that a step may rename columns.
	hasEdits bool
	warned   map[string]bool // by table
}

// NewOldRows finds out what a route does with old rows.
func NewOldRows(spec *route.Spec) *OldRows {
	o := &OldRows{spec: spec, warned: map[string]bool{}}
	for _, match := range oldRowToken.FindAllStringSubmatch(spec.Masked(), -1) {
		o.fields = append(o.fields, match[1])
	}

	for _, step := range steppath.Middlewares(spec) {
		o.hasEdits = o.hasEdits || step.Capabilities().Edits
		if sender, ok := step.Config.(deleteguard.OldRowSender); ok && sender.SendsOldRows() {
			o.sender = step.Type
		}
	}

	return o
}

// AreUsed reports whether a table without old rows may cause a warning.
func (o *OldRows) AreUsed() bool { return o.fields != nil || o.sender != "" || o.spec.AppliesChanges() }

// TokenWarnings says whether ${message:before} lacks values of a table. Its Columns are nil if it may have any.
func (o *OldRows) TokenWarnings(table route.PartialTable) []string {
	isMissing := func(field string) bool {
		mayExist := field == "" || table.Columns == nil || o.hasEdits || slices.Contains(table.Columns, field)
		return mayExist && !slices.Contains(table.Key, field)
	}

	if isAllKey(table) || !slices.ContainsFunc(o.fields, isMissing) {
		return nil
	}

	return []string{fmt.Sprintf("${message:before} lacks the old values of %s: its changes have only the old key (%s)", table.Name, table.Fix)}
}

// Warnings says what the steps and the outputs miss in the changes of a table.
func (o *OldRows) Warnings(table route.PartialTable) []string {
	warnings := append(o.spec.PartialTableWarnings(table), o.TokenWarnings(table)...)
	if o.sender != "" && !isAllKey(table) {
		warnings = append(warnings, fmt.Sprintf("%s sends no old rows of %s: its changes have only the old key (if your consumers need them, %s)", o.sender, table.Name, table.Fix))
	}

	return warnings
}

// Warn logs the Warnings of a table once.
func (o *OldRows) Warn(log *slog.Logger, table route.PartialTable) {
	if o.warned[table.Name] {
		return
	}

	o.warned[table.Name] = true
	for _, warning := range o.Warnings(table) {
		log.Warn(warning, logging.Surprise)
	}
}

func isAllKey(table route.PartialTable) bool {
	return table.Columns != nil && len(table.Columns) == len(table.Key)
}

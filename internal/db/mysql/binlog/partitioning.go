package binlog

import "strings"

// Partitioning is what ALTER TABLE does to partitions. Their names are in lower case.
type Partitioning struct {
	// Purged lose their rows. With IsDrop, they are gone too.
	Purged []string
	IsDrop bool
	// Reorganized are replaced by Added, which may have the same names.
	Reorganized, Added []string
	// IsReplaced means that the table is divided anew, or not at all.
	IsReplaced bool
}

// parsePartitioning reads all that follows the name of the table, since these clauses have commas of their own.
func parsePartitioning(p parser) (found Partitioning) {
	for len(p.tokens) > 0 {
		switch {
		case p.accept("DROP", "PARTITION"):
			found.Purged, found.IsDrop = p.partitionNames(), true
		case p.accept("TRUNCATE", "PARTITION"):
			found.Purged = p.partitionNames()
		case p.accept("REORGANIZE", "PARTITION"):
			found.Reorganized = p.partitionNames()
		case p.accept("PARTITION", "BY"), p.accept("REMOVE", "PARTITIONING"):
			found.IsReplaced = true
		case p.accept("(", "PARTITION"), p.accept(",", "PARTITION"):
			found.Added = append(found.Added, strings.ToLower(p.next().text))
		default:
			p.next()
		}
	}

	return found
}

// partitionNames returns nil for ALL.
func (p *parser) partitionNames() (names []string) {
	p.accept("IF", "EXISTS")
	p.skipAny("NO_WRITE_TO_BINLOG", "LOCAL")
	for more := !p.accept("ALL"); more; more = p.accept(",") {
		names = append(names, strings.ToLower(p.next().text))
	}

	return names
}

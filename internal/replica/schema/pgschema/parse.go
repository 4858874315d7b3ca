package pgschema

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// probe is a statement that creates a temporary object, and a query for its definition.
type probe struct{ create, read string }

// beginProbing creates a function that runs a probe and takes it back, which also frees its locks.
const beginProbing = "BEGIN READ WRITE; " + exactNames + `; SET LOCAL check_function_bodies = off;
	CREATE FUNCTION pg_temp.__mqb_parse(statement text, query text, OUT parsed text) LANGUAGE plpgsql AS $$
	BEGIN
		EXECUTE statement;
		EXECUTE query INTO parsed;
		RAISE EXCEPTION 'take it back';
	EXCEPTION WHEN OTHERS THEN
		parsed := coalesce(parsed, '');
	END $$`

// parseDefinitions lets the target write the texts that differ in its own way. A server doesn't always write a definition
// as it has read it, even if that was its own text. Examples are nested ANDs and casts of arrays.
func (c *Comparison) parseDefinitions(ctx context.Context) error {
	type use struct {
		object   *Object
		property string
	}

	uses := map[probe][]use{}
	c.eachDoubtful(func(object *Object, property string) {
		if p := c.probeFor(object, property); p.create != "" {
			uses[p] = append(uses[p], use{object, property})
		}
	})

	var unknown []probe
	for p := range uses {
		if text, _ := c.from.Parsed.Load(p); text == nil || text == "" {
			unknown = append(unknown, p)
		}
	}

	texts, err := runProbes(ctx, c.Session.Conn(), unknown)
	if err != nil {
		return err
	}

	for i, p := range unknown {
		c.from.Parsed.Store(p, texts[i])
	}

	for p, all := range uses {
		text, _ := c.from.Parsed.Load(p)
		for _, u := range all {
			if u.object.parsed == nil {
				u.object.parsed = map[string]string{}
			}

			u.object.parsed[u.property] = text.(string)
		}
	}

	return nil
}

// eachDoubtful visits the properties that differ, and the definitions of members that may only have another name.
func (c *Comparison) eachDoubtful(visit func(object *Object, property string)) {
	missing, extra := map[Key][]*Object{}, map[Key][]*Object{}
	for _, d := range c.Differences() {
		switch object := d.Object(); {
		case d.Wanted != "" && d.Found != "":
			visit(d.Source, d.Property)
			visit(d.Target, d.Property)
		case object.Kind != KindIndex && object.Facts["type"] != "c" || object.Parent == nil:
		case d.Target == nil:
			missing[object.Parent.key] = append(missing[object.Parent.key], object)
		case d.Source == nil:
			extra[object.Parent.key] = append(extra[object.Parent.key], object)
		}
	}

	for parent := range extra {
		if len(missing[parent]) > 0 {
			for _, object := range slices.Concat(missing[parent], extra[parent]) {
				visit(object, "definition")
			}
		}
	}
}

// runProbes returns empty texts if the role may not create temporary objects, or an event trigger refuses them.
func runProbes(ctx context.Context, conn *pgx.Conn, probes []probe) (texts []string, err error) {
	if len(probes) == 0 {
		return nil, nil
	}

	var statements, queries []string
	for _, p := range probes {
		statements, queries = append(statements, p.create), append(queries, p.read)
	}

	if _, err = conn.Exec(ctx, beginProbing); err == nil {
		err = conn.QueryRow(ctx, "SELECT array_agg(pg_temp.__mqb_parse(s, q) ORDER BY n) FROM unnest($1::text[], $2::text[]) WITH ORDINALITY p(s, q, n)",
			pgx.QueryExecModeDescribeExec, statements, queries).Scan(&texts)
	} else if postgres.Code(err) != "" {
		texts, err = make([]string, len(probes)), nil
	}

	_, undone := conn.Exec(ctx, "ROLLBACK")
	return texts, errors.Join(err, undone)
}

// probeFor returns the zero value for a property without expressions.
func (c *Comparison) probeFor(object *Object, property string) probe {
	text := object.Properties[property]
	switch object.Kind + " " + property {
	case "view definition", "materialized view definition":
		return queryProbe(text)
	case "column default", "type default":
		return queryProbe("SELECT (" + text + ") AS value")
	case "column expression", "policy condition", "policy check", "publication relation condition":
		return queryProbe("SELECT (" + text + ") AS value FROM " + object.Parent.Identity)
	case "function definition", "procedure definition":
		return probe{
			strings.Replace(text, postgres.Quote(object.Schema)+".", "pg_temp.", 1),
			"SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = pg_my_temp_schema() AND proname = " + postgres.QuoteText(object.Name),
		}
	case "domain constraint definition":
		return probe{
			"CREATE DOMAIN pg_temp.__mqb_probe AS " + object.Parent.Properties["definition"] + "; ALTER DOMAIN pg_temp.__mqb_probe ADD " + text,
			"SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contypid = 'pg_temp.__mqb_probe'::regtype",
		}
	case "table partition key":
		name, create := c.standIn(object)
		return probe{create + " PARTITION BY " + text, "SELECT pg_get_partkeydef(" + postgres.QuoteText(name) + "::regclass)"}
	}

	if property != "definition" || object.Parent == nil {
		return probe{}
	}

	return c.memberProbe(object, text)
}

func queryProbe(query string) probe {
	return probe{"CREATE TEMPORARY VIEW __mqb_probe AS " + query, "SELECT pg_get_viewdef('pg_temp.__mqb_probe'::regclass)"}
}

// memberProbe creates a member on an empty stand-in for its table, so that it neither locks nor reads the real one.
func (c *Comparison) memberProbe(object *Object, text string) probe {
	name, create := c.standIn(object.Parent)
	moved := func(word string) string { return strings.Replace(text, word+object.Parent.Identity, word+name, 1) }

	var p probe
	switch {
	case object.Kind == KindIndex:
		p = probe{"CREATE INDEX __mqb_probe ON " + name + " " + text, "pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid"}
	case object.Facts["type"] == "c" || object.Facts["type"] == "x":
		p = probe{"ALTER TABLE " + name + " ADD " + text, "pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid"}
	case object.Kind == KindTrigger:
		p = probe{moved(" ON "), "pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid"}
	case object.Kind == "rule":
		p = probe{moved(" TO "), "pg_get_ruledef(oid) FROM pg_rewrite WHERE ev_class"}
	case object.Kind == "statistics object":
		p = probe{strings.Replace(moved(" FROM "), object.Identity, "pg_temp.__mqb_probe", 1), "pg_get_statisticsobjdef(oid) FROM pg_statistic_ext WHERE stxrelid"}
	default:
		return p
	}

	return probe{create + "; " + p.create, "SELECT " + p.read + " = " + postgres.QuoteText(name) + "::regclass"}
}

// standIn creates a temporary table with the columns that a table has on either side.
func (c *Comparison) standIn(table *Object) (name, create string) {
	var columns []string
	for _, side := range []*Inventory{c.Target, c.Source} {
		if found := side.Find(table.key); found != nil {
			for _, member := range found.Members {
				if member.Kind == KindColumn && (side == c.Target || c.Target.Find(member.key) == nil) {
					columns = append(columns, postgres.Quote(member.Name)+" "+TypeSQL(member))
				}
			}
		}
	}

	name = "pg_temp." + postgres.Quote(table.Name)
	return name, "CREATE TABLE " + name + " (" + strings.Join(columns, ", ") + ")"
}

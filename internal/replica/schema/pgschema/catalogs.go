package pgschema

import (
	"fmt"
	"strings"
)

// catalog says how to list one sort of objects. Its fields are SQL, in which x is a row of the table. A column that only
// some versions have is read from j, which is that row as JSON.
type catalog struct {
	table, join, where string
	// class, oid and number are the Address. The defaults come from the row. Class 0 is for what pg_depend doesn't know.
	class, oid, number string
	// kind and identity replace the results of pg_identify_object.
	kind, identity, name string
	// parent is a relation, unless parentClass is set.
	parent, parentClass string
	// aclKind is the letter for acldefault.
	owner, acl, aclKind string
	// properties and facts have names and values in turn.
	properties, facts string
	// isRare makes each plain column a property, so that only references need to be listed.
	isRare bool
}

// isOfUser holds for what was created after initdb.
const isOfUser = "x.oid >= 16384"

// indexProperties describe the index i, whose row in pg_class is c.
const indexProperties = `'clustered', i.indisclustered, 'replica identity', i.indisreplident, 'tablespace', (SELECT spcname FROM pg_tablespace WHERE oid = c.reltablespace),
	'statistics', (SELECT string_agg(attnum || ': ' || attstattarget, ', ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attstattarget >= 0)`

// indexDefinition is what follows the table in CREATE INDEX.
const indexDefinition = `(SELECT substr(d, strpos(d, t || ' USING ') + length(t) + 1) FROM pg_get_indexdef(c.oid) d, concat(i.indrelid::regclass) t)`

// relationCatalogs have the relations and their members.
var relationCatalogs = []catalog{
	{
		table: "pg_class", where: isOfUser + " AND relkind IN ('r', 'p', 'v', 'm', 'f')", name: "relname", owner: "relowner", acl: "relacl", aclKind: "r",
		properties: `'definition', CASE WHEN relkind IN ('v', 'm') AND relpersistence <> 't' THEN pg_get_viewdef(x.oid) END, 'unlogged', relpersistence = 'u' AND relkind = 'r',
			'partition key', CASE relkind WHEN 'p' THEN pg_get_partkeydef(x.oid) END, 'partition bound', pg_get_expr(relpartbound, 0),
			'parents', (SELECT string_agg(inhparent::regclass::text, ', ' ORDER BY inhseqno) FROM pg_inherits WHERE inhrelid = x.oid),
			'replica identity', CASE WHEN relkind IN ('r', 'p') THEN CASE relreplident WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING' END END,
			'row-level security', relrowsecurity, 'forced row-level security', relforcerowsecurity, 'type', nullif(reloftype, 0)::regtype, 'unpopulated', NOT relispopulated,
			'options', ` + sorted("reloptions || ARRAY(SELECT 'toast.' || unnest(t.reloptions) FROM pg_class t WHERE t.oid = x.reltoastrelid)") + `,
			'access method', (SELECT nullif(amname, 'heap') FROM pg_am WHERE oid = relam), 'tablespace', (SELECT spcname FROM pg_tablespace WHERE oid = reltablespace),
			'server', (SELECT concat_ws(' ', srvname, ` + sorted("ftoptions") + `) FROM pg_foreign_table JOIN pg_foreign_server s ON s.oid = ftserver WHERE ftrelid = x.oid)`,
		facts: `'relation', true`,
	},
	{
		table: "pg_class", join: "JOIN pg_sequence ON seqrelid = x.oid", name: "relname", owner: "relowner", acl: "relacl", aclKind: "s",
		properties: `'type', format_type(seqtypid, NULL), 'unlogged', relpersistence = 'u',
			'options', format('INCREMENT %s MINVALUE %s MAXVALUE %s START %s CACHE %s %sCYCLE', seqincrement, seqmin, seqmax, seqstart, seqcache, CASE WHEN NOT seqcycle THEN 'NO ' END),
			'column', (SELECT (pg_identify_object(refclassid, refobjid, refobjsubid)).identity FROM pg_depend WHERE classid = x.tableoid AND objid = x.oid AND refobjsubid > 0 LIMIT 1)`,
		facts: `'identity', (SELECT bool_or(deptype = 'i') FROM pg_depend WHERE classid = x.tableoid AND objid = x.oid), 'origin', x.oid::regclass, 'readable', ` + isReadable,
	},
	{
		table: "pg_attribute", class: "c.tableoid", oid: "attrelid", number: "attnum", kind: "'column'", name: "attname", parent: "attrelid",
		join: `JOIN pg_class c ON c.oid = attrelid JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
			LEFT JOIN LATERAL (SELECT * FROM pg_constraint WHERE conrelid = attrelid AND contype = 'n' AND conkey[1] = attnum AND attnotnull LIMIT 1) n ON true`,
		where: "attrelid >= 16384 AND attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't'",
		properties: `'type', format_type(atttypid, atttypmod), 'collation', nullif(attcollation, typcollation)::regcollation, 'not null', attnotnull AND n.convalidated IS NOT false,
			'not null name', CASE WHEN n.conislocal THEN n.conname END, 'not null options', concat(CASE WHEN NOT n.convalidated THEN 'NOT VALID' END, CASE WHEN n.connoinherit THEN ' NO INHERIT' END),
			'not null comment', obj_description(n.oid, 'pg_constraint'),
			CASE attgenerated WHEN '' THEN 'default' ELSE 'expression' END, pg_get_expr(adbin, adrelid), 'generated', CASE attgenerated WHEN 's' THEN 'STORED' WHEN 'v' THEN 'VIRTUAL' END,
			'identity', CASE WHEN NOT relispartition THEN CASE attidentity WHEN 'a' THEN 'ALWAYS' WHEN 'd' THEN 'BY DEFAULT' END END,
			'storage', CASE nullif(attstorage, typstorage) WHEN 'p' THEN 'PLAIN' WHEN 'e' THEN 'EXTERNAL' WHEN 'm' THEN 'MAIN' WHEN 'x' THEN 'EXTENDED' END,
			'compression', CASE ` + ifKnown("attcompression", "text") + ` WHEN 'p' THEN 'pglz' WHEN 'l' THEN 'lz4' END, 'statistics', nullif(attstattarget, -1),
			'options', ` + sorted("attoptions || attfdwoptions") + `, 'rights', ` + rights("attacl", "relowner"),
		facts: `'inherited', attinhcount > 0, 'local', attislocal`,
	},
	{
		table: "pg_index", class: "c.tableoid", oid: "c.oid", kind: "'index'", name: "c.relname", parent: "i.indrelid",
		join: "CROSS JOIN LATERAL (SELECT x.*) i JOIN pg_class c ON c.oid = i.indexrelid",
		where: `c.oid >= 16384 AND c.relnamespace <> 'pg_toast'::regnamespace AND c.relpersistence <> 't' AND (i.indisvalid OR c.relkind = 'I')
			AND (SELECT count(*) FROM pg_constraint WHERE conrelid = i.indrelid AND conindid = c.oid AND contype <> 'f') = 0`,
		properties: `'table', i.indrelid::regclass, 'unique', i.indisunique, 'invalid', NOT i.indisvalid,
			'definition', ` + indexDefinition + `, ` + indexProperties,
		facts: `'inherited', c.relispartition`,
	},
	{
		table: "pg_constraint", kind: "'constraint'", name: "conname", parent: "conrelid",
		join:  "LEFT JOIN pg_index i ON indexrelid = conindid AND contype <> 'f' LEFT JOIN pg_class c ON c.oid = indexrelid",
		where: "conrelid >= 16384 AND contype NOT IN ('n', 't') AND (contype <> 'f' OR conparentid = 0)",
		properties: `'definition', pg_get_constraintdef(x.oid), 'index comment', obj_description(c.oid, 'pg_class'),
			'options', CASE WHEN contype <> 'x' THEN ` + sorted("c.reloptions") + ` END, ` + indexProperties,
		facts: `'type', contype, 'inherited', coninhcount > 0, 'local', conislocal, 'index', ` + indexDefinition,
	},
	{
		// Before version 15, the copy of a trigger in a partition counts as internal.
		table: "pg_trigger", where: "NOT tgisinternal OR tgparentid <> 0 AND tgfoid >= 16384", name: "tgname", parent: "tgrelid",
		properties: `'definition', pg_get_triggerdef(x.oid), 'state', ` + firing("tgenabled"), facts: `'inherited', tgparentid <> 0`,
	},
	{
		table: "pg_rewrite", where: isOfUser + " AND rulename <> '_RETURN'", name: "rulename", parent: "ev_class",
		properties: `'definition', pg_get_ruledef(x.oid), 'state', ` + firing("ev_enabled"),
	},
	{
		table: "pg_policy", name: "polname", parent: "polrelid",
		properties: `'command', CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE' ELSE 'ALL' END, 'restrictive', NOT polpermissive,
			'roles', ` + sorted("array_remove(polroles, 0::oid)::regrole[]::text[]") + `, 'condition', pg_get_expr(polqual, polrelid), 'check', pg_get_expr(polwithcheck, polrelid)`,
	},
	{
		table: "pg_statistic_ext", name: "stxname", parent: "stxrelid", owner: "stxowner",
		properties: `'definition', pg_get_statisticsobjdef(x.oid), 'statistics', nullif(stxstattarget, -1)`,
	},
	{
		table: "pg_publication_rel", parent: "prrelid",
		properties: `'condition', pg_get_expr(` + ifKnown("prqual", "pg_node_tree") + `, prrelid),
			'columns', (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attname) FROM pg_attribute WHERE attrelid = prrelid AND j -> 'prattrs' @> to_jsonb(attnum))`,
	},
}

// otherCatalogs have the objects that belong to no relation.
var otherCatalogs = []catalog{
	{
		table: "pg_namespace", where: "nspname !~ '^pg_' AND nspname <> 'information_schema'", name: "nspname", owner: "nspowner", acl: "nspacl", aclKind: "n",
	},
	{table: "pg_extension", name: "extname", properties: `'schema', extnamespace::regnamespace`, facts: `'version', extversion, 'owner', pg_get_userbyid(extowner), 'alterable', pg_has_role(extowner, 'USAGE')`},
	{
		table: "pg_type", name: "typname", owner: "typowner", acl: "typacl", aclKind: "T",
		where: isOfUser + " AND (SELECT count(*) FROM pg_depend WHERE classid = x.tableoid AND objid = x.oid AND deptype = 'i') = 0",
		properties: `'not null', typnotnull, 'default', coalesce(pg_get_expr(typdefaultbin, 0), typdefault),
			'collation', nullif(nullif(typcollation, 0), (SELECT b.typcollation FROM pg_type b WHERE b.oid = x.typbasetype))::regcollation,
			'multirange', (SELECT (to_jsonb(r) ->> 'rngmultitypid')::oid::regtype FROM pg_range r WHERE rngtypid = x.oid),
			'definition', CASE typtype WHEN 'd' THEN format_type(typbasetype, typtypmod)
				WHEN 'e' THEN (SELECT format('ENUM (%s)', string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder)) FROM pg_enum WHERE enumtypid = x.oid)
				WHEN 'c' THEN (SELECT format('(%s)', string_agg(concat_ws(' ', quote_ident(attname), format_type(atttypid, atttypmod), nullif(nullif(attcollation, 0), 100)::regcollation,
					quote_literal(col_description(attrelid, attnum))), ', ' ORDER BY attnum)) FROM pg_attribute WHERE attrelid = typrelid AND NOT attisdropped)
				WHEN 'r' THEN (SELECT concat_ws(' ', 'RANGE', rngsubtype::regtype, rngcollation::regcollation, ` + named("pg_opclass", "rngsubopc") + `, rngcanonical, rngsubdiff) FROM pg_range WHERE rngtypid = x.oid)
				ELSE concat_ws(' ', typinput, typoutput, typreceive, typsend, typmodin, typmodout, typanalyze, typlen, typbyval, typalign, typstorage, typcategory, typispreferred, typdelim, typelem::regtype) END`,
		facts: `'type', typtype`,
	},
	{
		table: "pg_constraint", where: "contypid >= 16384 AND contype <> 'n'", name: "conname", parent: "contypid", parentClass: "pg_type",
		properties: `'definition', pg_get_constraintdef(x.oid)`, facts: `'type', contype`,
	},
	{
		table: "pg_proc", name: "proname", owner: "proowner", acl: "proacl", aclKind: "f", properties: `'definition', pg_get_functiondef(x.oid)`,
		where: isOfUser + " AND prokind <> 'a' AND (SELECT count(*) FROM pg_depend WHERE classid = x.tableoid AND objid = x.oid AND deptype = 'i') = 0",
	},
	{
		table: "pg_aggregate", join: "JOIN pg_proc p ON p.oid = aggfnoid", where: "p.oid >= 16384", class: "p.tableoid", oid: "p.oid", isRare: true,
		name: "proname", owner: "proowner", acl: "proacl", aclKind: "f",
		properties: `'arguments', pg_get_function_arguments(p.oid), 'parallel', proparallel, 'state', ARRAY[aggtranstype, aggmtranstype]::regtype[], 'order', aggsortop::regoperator,
			'agginitval', quote_literal(agginitval), 'aggminitval', quote_literal(aggminitval)`,
	},
	{
		table: "pg_collation", where: isOfUser + " AND collnamespace <> 'pg_catalog'::regnamespace", name: "collname", owner: "collowner",
		properties: `'provider', collprovider, 'deterministic', collisdeterministic, 'rules', j ->> 'collicurules',
			'locale', coalesce(j ->> 'colllocale', j ->> 'colliculocale', concat_ws(' ', collcollate, nullif(collctype, collcollate)))`,
	},
	{
		table: "pg_default_acl", kind: "'default privileges'", properties: `'rights', ` + rights("defaclacl", "defaclrole"), facts: `'owner', pg_get_userbyid(defaclrole)`,
	},
	{
		table: "pg_publication", name: "pubname", owner: "pubowner", isRare: true, properties: `'pubgencols', nullif(j ->> 'pubgencols', 'n')`,
	},
	{
		table: "pg_event_trigger", name: "evtname", owner: "evtowner",
		properties: `'event', evtevent, 'function', evtfoid::regproc, 'tags', ` + sorted("evttags") + `, 'state', ` + firing("evtenabled"),
	},
	{
		table: "pg_ts_config", name: "cfgname", owner: "cfgowner",
		properties: `'parser', ` + named("pg_ts_parser", "cfgparser") + `,
			'mapping', (SELECT string_agg(maptokentype || ' ' || mapdict::regdictionary, ', ' ORDER BY maptokentype, mapseqno) FROM pg_ts_config_map WHERE mapcfg = x.oid)`,
	},
	{table: "pg_ts_dict", name: "dictname", owner: "dictowner", isRare: true, properties: `'template', ` + named("pg_ts_template", "dicttemplate")},
	{table: "pg_ts_parser", isRare: true},
	{table: "pg_ts_template", isRare: true},
	{table: "pg_am", isRare: true},
	{table: "pg_transform", isRare: true},
	{table: "pg_conversion", owner: "conowner", isRare: true},
	{
		table: "pg_cast", isRare: true, properties: `'function', castfunc::regprocedure`,
		where: isOfUser + " AND (SELECT count(*) FROM pg_depend WHERE classid = x.tableoid AND objid = x.oid AND deptype = 'i') = 0",
	},
	{table: "pg_operator", owner: "oprowner", isRare: true, properties: `'commutator', oprcom::regoperator, 'negator', oprnegate::regoperator`},
	{table: "pg_opfamily", name: "opfname", owner: "opfowner"},
	{table: "pg_opclass", name: "opcname", owner: "opcowner", isRare: true, properties: `'family', ` + named("pg_opfamily", "opcfamily") + `, 'types', ARRAY[opcintype, opckeytype]::regtype[]`},
	{table: "pg_amop", parent: "amopfamily", parentClass: "pg_opfamily", properties: `'operator', amopopr::regoperator, 'order', ` + named("pg_opfamily", "amopsortfamily")},
	{table: "pg_amproc", parent: "amprocfamily", parentClass: "pg_opfamily", properties: `'function', amproc::regprocedure`},
	{table: "pg_language", owner: "lanowner", acl: "lanacl", aclKind: "l", isRare: true, properties: `'functions', ARRAY[lanplcallfoid, laninline, lanvalidator]::regproc[]`},
	{
		table: "pg_foreign_data_wrapper", name: "fdwname", owner: "fdwowner", acl: "fdwacl", aclKind: "F",
		properties: `'functions', ARRAY[fdwhandler, fdwvalidator]::regproc[], 'options', ` + sorted("fdwoptions"), facts: `'secret', true`,
	},
	{
		table: "pg_foreign_server", name: "srvname", owner: "srvowner", acl: "srvacl", aclKind: "S", facts: `'secret', true`,
		properties: `'wrapper', ` + named("pg_foreign_data_wrapper", "srvfdw") + `, 'type', srvtype, 'version', srvversion, 'options', ` + sorted("srvoptions"),
	},
	{table: "pg_user_mappings", where: "true", class: "'pg_user_mapping'::regclass", oid: "umid", properties: `'options', ` + sorted("umoptions"), facts: `'secret', true`},
	{
		// In version 13, only a superuser may read the column oid. The view has it, but also lists namesakes of other databases.
		table: `(SELECT (SELECT subid FROM pg_stat_subscription v WHERE v.subname = s.subname ORDER BY obj_description(subid, 'pg_subscription'), subid LIMIT 1) AS oid,
			subdbid, subname, subowner, subpublications FROM pg_subscription s)`,
		where: "subdbid = " + thisDatabase, class: "'pg_subscription'::regclass",
		name: "subname", owner: "subowner", properties: `'publications', ` + sorted("subpublications"),
	},
}

const thisDatabase = "(SELECT oid FROM pg_database WHERE datname = current_database())"

// databaseCatalogs have what is not an object for the server.
var databaseCatalogs = []catalog{
	{
		table: "pg_database", where: "datname = current_database()", class: "0", kind: "'the'", identity: "'database'",
		properties: `'encoding', pg_encoding_to_char(encoding), 'rules', j ->> 'daticurules', 'character classes', ` + locale("datctype") + `,
			'collation', coalesce(j ->> 'datlocale', j ->> 'daticulocale', ` + locale("datcollate") + `)`,
	},
	{
		// Users stop their writers with default_transaction_read_only. Applications keep keys in settings of their own.
		table: "pg_db_role_setting", join: "CROSS JOIN unnest(setconfig) setting CROSS JOIN split_part(setting, '=', 1) name",
		where: "setdatabase = " + thisDatabase + " AND name <> 'default_transaction_read_only' AND name !~ '^mqb[._]'",
		class: "0", oid: "0", kind: "'setting'", name: "name", identity: "concat(name, ' of role ' || nullif(setrole, 0)::regrole)",
		properties: `'value', substr(setting, length(name) + 2)`, facts: `'role', nullif(setrole, 0)::regrole, 'owner', pg_get_userbyid(nullif(setrole, 0)), 'secret', name LIKE '%.%'`,
	},
	{
		table: "(SELECT count(*), sum(hashoid(oid)) FROM pg_largeobject_metadata)", where: "count > 0", class: "0", oid: "0", kind: "'the set of'", identity: "'large objects'",
		properties: `'number', count, 'checksum of the OIDs', sum`,
	},
	{
		table: "pg_class", where: "relkind = 'r' AND relpersistence = 'u'", class: "0", kind: "'content of table'", identity: "x.oid::regclass", name: "relname", parent: "x.oid",
		facts: `'origin', x.oid::regclass, 'readable', ` + isReadable,
	},
	{
		table: "pg_class", join: "JOIN (SELECT extname, unnest(extconfig) AS oid, unnest(extcondition) AS condition FROM pg_extension) e ON e.oid = x.oid", where: "relkind = 'r'",
		class: "0", kind: "'content of table'", identity: "x.oid::regclass", name: "relname",
		facts: `'origin', x.oid::regclass, 'schema', (parse_ident(relnamespace::regnamespace::text))[1], 'extension', extname, 'condition', condition, 'readable', ` + isReadable,
	},
	changedRights("pg_class", "relacl", "relowner", "relnamespace", `CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char"`),
	changedRights("pg_proc", "proacl", "proowner", "pronamespace", "'f'"),
}

const isReadable = "has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(x.oid, 'SELECT') AND NOT row_security_active(x.oid)"

// changedRights lists the objects of the server and of extensions whose rights are not those that they came with.
func changedRights(table, acl, owner, schema, aclKind string) catalog {
	initial := "coalesce((SELECT initprivs FROM pg_init_privs WHERE objoid = x.oid AND classoid = x.tableoid AND objsubid = 0), acldefault(" + aclKind + ", " + owner + "))"
	return catalog{
		table: table, class: "0", kind: "'change of the rights on'", identity: named(table, "x.oid"), properties: "'rights', " + rights(acl, owner),
		facts: "'class', x.tableoid, 'owner', pg_get_userbyid(" + owner + ")",
		where: fmt.Sprintf("CASE WHEN %[1]s IS NOT NULL AND (%[2]s = 'pg_catalog'::regnamespace OR %[3]s) THEN NOT (%[1]s @> %[4]s AND %[1]s <@ %[4]s) END",
			acl, schema, isOfExtension("x.tableoid", "x.oid"), initial),
	}
}

// unknownCatalog lists by name what no other catalog has, such as the objects of a later version.
func unknownCatalog(known []catalog) catalog {
	tables := []string{"pg_attrdef", "pg_user_mapping", "pg_subscription"}
	for _, other := range known {
		if strings.HasPrefix(other.table, "pg_") {
			tables = append(tables, other.table)
		}
	}

	return catalog{class: "classid", table: "(SELECT DISTINCT classid, objid AS oid FROM pg_depend WHERE classid <> ALL ('{" + strings.Join(tables, ",") + "}'::regclass[]))"}
}

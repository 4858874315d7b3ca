package route

import (
	"regexp"

	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/message"
)

// IDKey is the metadata key of a message's business id.
const IDKey = expr.IDKey

// MessageIDKey is the metadata key of the id of a message, which brokers and other bridges
// pass on. It stays the same when the message is delivered again.
const MessageIDKey = expr.MessageIDKey

// SourcePrefix begins the metadata keys that describe the last hop only. They are never
// passed on to another system.
const SourcePrefix = expr.SourcePrefix

// PartKey is the metadata key of the number of a message among those that came in one record. They
// have the same ordinal.
const PartKey = expr.PartKey

// InboxKey is the metadata with the key of deduplication, if the output stores it.
const InboxKey = expr.InboxKey

// MessageID returns an id for message i of b. It stays the same when the record is read again.
func MessageID(b *message.Batch, i int, identity message.Identity) [16]byte {
	return expr.MessageID(b, i, identity)
}

// StableID is MessageID, unless the message came with an id: a queue delivers it again with another
// number. An id that doesn't have 128 bits, as bytes, hex or a UUID, is hashed.
func StableID(b *message.Batch, i int, identity message.Identity) [16]byte {
	return expr.StableID(b, i, identity)
}

// IDText returns a value of MessageIDKey for a system whose ids are text. Kafka and packed messages
// have 16 random bytes, which it writes to buffer in hex.
func IDText(buffer *[32]byte, id []byte) []byte {
	return expr.IDText(buffer, id)
}

// Filter is a compiled yes-or-no expression over one message:
//
//	country == "DE" && amount > 100 and meta.kind not in ["test", "probe"]
//
// Names are fields of the JSON payload. meta.x is metadata, which is always a string.
// ${message:key} is a string too, and ${message:time} a number.
// If a field is compared with a number literal, strings such as "150" count as numbers.
// If the expression fails, the message does not match if one of its fields is missing,
// null, a list or an object. Otherwise Match returns the error. The result must be true or
// false, so a field alone (ok) needs a value in each message.
//
// Simple comparisons and arithmetic run as Go functions, which allocate nothing. All
// other expressions are programs. Immutable and safe for concurrent use.
//
// For its methods, see [expr.Filter].
type Filter = expr.Filter

// CompileFilter compiles an expression.
func CompileFilter(expression string) (*Filter, error) {
	return expr.CompileFilter(expression)
}

// Expression is a compiled expression that returns JSON for a message:
//
//	{id: number(id), name: upper(first_name), tier: attributes.tier ?? "none", tags: [country, meta.kind]}
//
// Copied fields keep their text, so numbers keep all their digits. Functions and
// operators return an error for values of the wrong type.
// Immutable and safe for concurrent use.
//
// For its methods, see [expr.Expression].
type Expression = expr.Expression

// CompileExpression compiles an expression.
func CompileExpression(expression string) (*Expression, error) {
	return expr.CompileExpression(expression)
}

// CompileRowExpression compiles an expression whose fields become columns. They are in the order of
// mq-bridge, which builds an object from its last field to its first.
func CompileRowExpression(expression string) (*Expression, error) {
	return expr.CompileRowExpression(expression)
}

// ExpressionMayVary reports whether an expression may use random numbers or the clock. If in doubt, it returns true.
// For a compiled expression, use its method Varies.
func ExpressionMayVary(text string) bool {
	return expr.ExpressionMayVary(text)
}

// Lineage says where the top-level fields of a new payload come from.
//
// For its fields, see [expr.Lineage].
type Lineage = expr.Lineage

// FieldCopy is a field Name with the value of the field From.
//
// For its fields, see [expr.FieldCopy].
type FieldCopy = expr.FieldCopy

// Origin says what a value of an expression is made of.
//
// For its fields, see [expr.Origin].
type Origin = expr.Origin

// CompilePattern is regexp.Compile for untrusted patterns. It refuses patterns that
// need much memory.
func CompilePattern(pattern string) (*regexp.Regexp, error) {
	return expr.CompilePattern(pattern)
}

// LookupEnv finds a variable, like os.LookupEnv.
type LookupEnv = expr.LookupEnv

// Template is a text with ${namespace:selector} tokens, compiled once:
//
//	${payload:a.b.0}    a field of a JSON payload; a number indexes an array
//	${metadata:key}     a metadata value
//	${message:id}       the business id (metadata mqb.id), else the one that mqb makes
//	${message:key}      the key, which may have any bytes
//	${message:time}     the time that the input knows, in milliseconds since 1970
//	${message:before}   the known values of a change's old row; ${message:before.a} is one of them
//	${message:after}    the new row of a change
//	${message:payload}  the whole payload, which needn't be JSON
//	${env:NAME}         a variable of this process, read when the template is compiled
//	${gen:uuid}         a generated value, only with CompileBody
//
// "| raw" before the brace puts a value into a JSON body without escapes, and "| base64" encodes
// it. $${ is the text ${. An unknown namespace stays as it is written.
// A Template is immutable and safe for concurrent use.
//
// For its methods, see [expr.Template].
type Template = expr.Template

// RenderOptions say how a template is rendered.
//
// For its fields, see [expr.RenderOptions].
type RenderOptions = expr.RenderOptions

// Token is one compiled ${namespace:selector}.
//
// For its fields and methods, see [expr.Token].
type Token = expr.Token

// CompileTemplate compiles a template whose result depends only on the message.
func CompileTemplate(s string) (*Template, error) {
	return expr.CompileTemplate(s)
}

// CompileTemplateEnv is CompileTemplate with the environment of ${env:NAME}.
func CompileTemplateEnv(s string, env LookupEnv) (*Template, error) {
	return expr.CompileTemplateEnv(s, env)
}

// CompileBody compiles the template of a request or a reply. It may have generated values. As in
// mq-bridge, a token that is never closed is text, and one without a name is empty.
func CompileBody(s string) (*Template, error) {
	return expr.CompileBody(s)
}

// CompilePath compiles a path in the payload, such as $.items[0].qty or customer.name.
// $ is the whole payload.
func CompilePath(path string) (*Template, error) {
	return expr.CompilePath(path)
}

// SQL is a query with ${…} tokens. The text around the tokens does not change.
//
// For its fields and methods, see [expr.SQL].
type SQL = expr.SQL

// ParseSQL parses a query. As in PostgreSQL, it ignores tokens in string literals,
// quoted names, comments and dollar quotes. It refuses parameters such as $1, because
// tokens use these names. It also refuses "| raw", which would allow SQL injection.
func ParseSQL(query string) (*SQL, error) {
	return expr.ParseSQL(query)
}

// ParseSQLEnv is ParseSQL with the environment of ${env:NAME}.
func ParseSQLEnv(query string, env LookupEnv) (*SQL, error) {
	return expr.ParseSQLEnv(query, env)
}

// ParseSQLOf is ParseSQL with the comments, quotes and escapes of a database, such as MySQL's # and \'.
func ParseSQLOf(system message.System, query string) (*SQL, error) {
	return expr.ParseSQLOf(system, query)
}

// SkipQuoted returns the end of the literal, quoted name, comment or dollar
// quote that begins at i, or i if none does.
func SkipQuoted(s string, i int) (int, error) {
	return expr.SkipQuoted(s, i)
}

package words

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// causeWords has the sentences for a kind of cause. fillWords has their placeholders, and ROUTE is the name of the route.
type causeWords struct {
	// cause is for a cause without an Object, and withObject for one that has it. withObject may be "".
	cause, withObject string
	// next is the advice unless the connector has a hint. ownNext is used even then.
	next, ownNext string
	// then follows the advice.
	then string
}

const (
	continues = "The route then continues by itself."
	retries   = "The route tries again at least once a minute, and `mqbctl resume ROUTE` makes it try now."
	reapply   = "and run `mqbctl apply FILE`"
)

// InvalidRoute is the sentence for a route that a node can't decode.
const InvalidRoute = "A node can't read the configuration of the route."

var wordsByKind = map[cause.Kind]causeWords{
	cause.Password: {
		cause: "{who} refuses the password.", withObject: "{who} refuses the password of {object}.",
		ownNext: "Put the current password into the route file " + reapply + ", or update the secret that the route names.", then: retries,
	},
	cause.Login: {
		cause: "{who} refuses the login.", withObject: "{who} refuses the login of {object}.",
		next: "Check the user and the password in the route, and that the server lets this user connect.", then: retries,
	},
	cause.Permission: {
		cause: "{who} denies a permission that the route needs.", withObject: "{who} denies access to {the object}.",
		next: "Give the route's user the permission that the error names.", then: retries,
	},
	cause.Certificate: {
		cause: "{who} shows a certificate that the node doesn't trust.",
		next:  "Renew the server's certificate, or set tls.ca_file to its authority " + reapply + ".", then: retries,
	},
	cause.Missing: {
		cause: "{who} lacks something that the route names.", withObject: "{the object} of {who} does not exist.",
		next: "Create it, or correct its name in the route " + reapply + ".", then: continues,
	},
	cause.Locked: {
		cause: "{who} waits for a lock that {holder} holds.", withObject: "{the object} of {who} is locked by {holder}.",
		next: "Find the session that holds the lock, and let it finish or end it.", then: continues,
	},
	cause.Waiting: {
		cause: "{who} has stopped answering.",
		next:  "Check that its server runs, and that nothing locks or fills it.", then: continues,
	},
	cause.Unreachable: {
		cause:   "{who} can't be reached.",
		ownNext: "Check that its server runs, and the address and the network.", then: continues,
	},
	cause.Full:       {cause: "{who} is full.", next: "Free some space, or raise its limits.", then: continues},
	cause.ReadOnly:   {cause: "{who} is read-only.", next: "Make it writable, or point the route at the primary " + reapply + ".", then: retries},
	cause.Overloaded: {cause: "{who} is overloaded.", next: "Lower the load on it, or raise its limits.", then: continues},
	cause.Throttled:  {cause: "{who} throttles the route, which has reached a quota.", next: "The route continues more slowly. To go faster, raise the quota."},
	cause.NoMemory: {
		cause: "The route waits for memory, and {holder} holds most of it.",
		next:  "If that route is stuck, fix it or pause it. Otherwise raise --memory on the node.",
	},
	cause.NoConnection: {
		withObject: "The route waits for a connection to {the object}, and {holder} has most of them.",
		cause:      "The route waits for a connection to its database.",
		next:       "If that route is stuck, fix it or pause it. Otherwise raise max_connections, and run `mqbctl apply FILE --position keep`.",
	},
	cause.Unacknowledged: {
		cause: "{who} doesn't take the acknowledgements of written records.",
		next:  "Fix what the error names, or the input keeps these records and may deliver them again.",
	},
	cause.Unread: {cause: "{who} has data that waits.", withObject: "Data waits in the partition {object}.", next: "Run `mqbctl doctor`."},
	cause.SharedFile: {
		cause:   "{who} is one file, to which only one partition can append, and the input has several.",
		ownNext: "Put ${partition} into its path for a file per partition, or set name_by: source_position for parts, " + reapply + ".",
	},
	cause.BadRecord: {
		ownNext: "Fix the record or what refuses it, and run `mqbctl resume ROUTE`.",
	},
	cause.Gap: {
		cause: "{who} has lost or replaced records that the route had not read.",
		next:  "Restore the input if you can. `mqbctl checkpoint show ROUTE` shows how far the route has read.",
	},
	cause.Regressed: {
		cause: "The stored position or the output is older than it was, as after a restore.",
		next:  "Restore the newer state, and compare it with `mqbctl checkpoint show ROUTE`.", then: retries,
	},
	cause.Foreign: {
		cause: "The stored position belongs to another input, cluster or release.",
		next:  "Look at it with `mqbctl checkpoint show ROUTE`. Correct the route, or start the nodes with the release that wrote it.",
	},
	cause.Bug: {
		cause:   "The route has crashed in mqb or in a handler.",
		ownNext: "Find the stack trace in the log of the node. Fix the handler, or report the bug.",
	},
	cause.Invalid: {
		cause:   InvalidRoute,
		ownNext: "Correct the route " + reapply + ". If it needs a newer release or a plugin, start the nodes with that program.",
	},
	cause.Refused: {
		cause: "{who} has an error that a retry doesn't fix.",
		next:  "Fix what the error names, on the server or in the route.", then: retries,
	},
	cause.Failing: {
		cause: "{who} keeps failing.",
		next:  "If this lasts, check the server that the error names, and run `mqbctl doctor`.", then: "The route keeps trying.",
	},
}

var nameBySide = map[cause.Side]string{
	cause.Input: "the input", cause.Step: "a step", cause.Output: "the output", cause.DeadLetters: "the dlq",
	cause.Store: "the checkpoint store", cause.Coordinator: "the coordinator",
}

// DescribeCause returns the sentences of a Trouble.
func DescribeCause(route string, why cause.Cause) (sentence, next string) {
	words, isKnown := wordsByKind[why.Kind]
	if !isKnown {
		words = wordsByKind[cause.Failing]
	}

	who := cmp.Or(nameBySide[why.Side], "a server of the route")
	switch {
	case why.Side == cause.Output && why.Leg != "":
		who += " " + why.Leg
	case why.Side == "" && (why.Kind.IsVague() || !isKnown) && why.Kind != cause.Waiting:
		who = "the route"
	case why.Side == "" && why.Kind == cause.Gap:
		who = nameBySide[cause.Input]
	}

	switch {
	case why.Kind == cause.BadRecord:
		sentence = describeBadRecord(who, why)
	case why.Object != "" && words.withObject != "":
		sentence = fillWords(words.withObject, who, why)
	default:
		sentence = fillWords(words.cause, who, why)
	}

	if !why.Until.IsZero() {
		sentence += " The route waits until " + cause.FormatUntil(why.Until) + "."
	}

	next = cmp.Or(words.ownNext, words.next)
	if words.ownNext == "" && why.Hint != "" {
		next = Capitalize(quoteCommands(why.Hint, route)) + "."
		if strings.Contains(why.Hint, "mqbctl") {
			words.then = "" // the command is what makes the route continue
		}
	}

	return Capitalize(sentence), strings.ReplaceAll(strings.TrimSpace(next+" "+words.then), " ROUTE", " "+route)
}

// fillWords replaces the placeholders of a sentence. It doesn't look into the names that it inserts.
func fillWords(template, who string, why cause.Cause) string {
	var out strings.Builder
	for {
		before, rest, hasMore := strings.Cut(template, "{")
		out.WriteString(before)
		if !hasMore {
			return out.String()
		}

		var placeholder string
		switch placeholder, template, _ = strings.Cut(rest, "}"); placeholder {
		case "who":
			out.WriteString(who)
		case "object":
			out.WriteString(why.Object)
		case "the object":
			out.WriteString("the " + why.Object)
		case "holder":
			out.WriteString(cmp.Or(why.Holder, "another session"))
		}
	}
}

func describeBadRecord(who string, why cause.Cause) string {
	verb, what := "refuses", "a bad record"
	if why.Side == cause.Input {
		verb = "can't read"
	}

	if why.Field != "" {
		what = fmt.Sprintf("the field %q of a record", why.Field)
	}

	if why.Place != "" {
		what += ": " + why.Place
	}

	return who + " " + verb + " " + what + "."
}

// hintCommand matches a command in a hint, with its placeholders and flags, and the word after it.
//
//advice:none it is a pattern
var hintCommand = regexp.MustCompile(`(mqbctl (?:(?:checkpoint|dlq|once) [a-z]+|sync(?: (?:recopy|drop|finish|status))?|[a-z]+))( [\w.-]+)?((?: (?:[A-Z]+\b|--[a-z-]+))*)`)

// quoteCommands puts the commands of a hint in backticks, unless the hint has done that.
func quoteCommands(hint, route string) string {
	if !strings.Contains(hint, "mqbctl") || strings.Contains(hint, "`mqbctl") {
		return hint
	}

	return hintCommand.ReplaceAllStringFunc(hint, func(match string) string {
		groups := hintCommand.FindStringSubmatch(match)
		if word := strings.TrimSpace(groups[2]); word == route || word == strings.ToUpper(word) || strings.HasPrefix(word, "--") {
			return "`" + match + "`"
		}

		return "`" + groups[1] + "`" + groups[2] + groups[3]
	})
}

// Capitalize leaves a first word alone that is the name of a setting or a program.
func Capitalize(text string) string {
	first, _, _ := strings.Cut(text, " ")
	if first == "" || first == "mqb" || strings.Trim(first, "abcdefghijklmnopqrstuvwxyz,:") != "" {
		return text
	}

	return strings.ToUpper(text[:1]) + text[1:]
}

// LimiterNote is the note of a route that its limiter slows down.
const LimiterNote = "Its limiter holds the route back. To go faster, raise messages_per_second."

// Kinds of Trouble that the cluster has, and not a part of the route.
const (
	KindStale      cause.Kind = "stale"
	KindWedged     cause.Kind = "wedged"
	KindSuspended  cause.Kind = "suspended"
	KindUnassigned cause.Kind = "unassigned"
)

// DescribeTrouble is DescribeCause that also knows the troubles of the cluster and of syncs. node reports the trouble,
// and reason says why no node runs a partition.
func DescribeTrouble(route string, why cause.Cause, node, reason string) (sentence, next string) {
	switch why.Kind {
	case KindStale:
		return "Node " + node + " has stopped reporting.",
			"Check whether it is frozen or cut off, with `mqbctl nodes`. Its partitions move to other nodes when its lease ends."
	case KindWedged:
		return "A run on node " + node + " doesn't stop.", "Restart mqbd on " + node + ". If the route has a handler, check that it returns when its context ends."
	case KindSuspended:
		return "Node " + node + " can't prove its lease, so it doesn't write.",
			"Check its connection to the coordinator with `mqbctl doctor`. The route continues when the lease is renewed."
	case actors.CausePartial:
		return "The sync can't follow all changes of some tables.", "Run `mqbctl doctor`, which names each table and the statement that fixes it."
	case actors.CauseDiffers:
		return "The audit has found that the target differs from the source.", "Run `mqbctl doctor`, which names each table and the command that repairs it."
	case KindUnassigned:
		return "No node can run a partition: " + reason + ".", "Look at `mqbctl nodes`. Start a node that can run the route, or take one back with `mqbctl undrain NODE`."
	}

	return DescribeCause(route, why)
}

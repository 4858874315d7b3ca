package mysqlsource

import (
	"encoding/base64"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

var (
	plainNumber = regexp.MustCompile(`^-?\d+(\.\d+)?$`)
	plainDate   = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
	plainTime   = regexp.MustCompile(`^\d\d:\d\d:\d\d$`)
)

// fillOf returns the value that the existing rows have in a new column, as a Row spells it. It has no answer if the
// server may have rounded or converted the default, since a new copy is better than a wrong value.
func fillOf(column *db.Column, given binlog.Default) (fill []byte, ok bool) {
	if given.Kind == binlog.DefaultNull || given.Kind == binlog.DefaultMissing && column.Nullable {
		return nil, column.Nullable
	}

	if given.Kind == binlog.DefaultMissing {
		given = zeroOf(column)
	}

	switch column.Type {
	case message.TypeInt, message.TypeDecimal, message.TypeFloat, message.TypeBits:
		return fillNumber(column, given)
	}

	if given.Kind != binlog.DefaultText {
		return nil, false
	}

	text, ok := fillText(column, given.Text)
	return jsontext.AppendString(nil, []byte(text)), ok
}

// zeroOf returns the value of a column without a default that can't be NULL.
func zeroOf(column *db.Column) binlog.Default {
	switch column.Type {
	case message.TypeInt, message.TypeDecimal, message.TypeFloat, message.TypeBits:
		return binlog.Default{Kind: binlog.DefaultNumber, Text: "0"}
	case message.TypeText, message.TypeBytes:
		return binlog.Default{Kind: binlog.DefaultText}
	case message.TypeEnum:
		if len(column.Labels) > 0 && !strings.Contains(column.Labels[0], "?") { // which may stand for an emoji
			return binlog.Default{Kind: binlog.DefaultText, Text: column.Labels[0]}
		}
	}

	return binlog.Default{}
}

func fillNumber(column *db.Column, given binlog.Default) (fill []byte, ok bool) {
	// For a BIT, a text stands for its bytes.
	if !plainNumber.MatchString(given.Text) || column.Type == message.TypeBits && given.Kind != binlog.DefaultNumber {
		return nil, false
	}

	number, _ := new(big.Rat).SetString(given.Text)
	if given.Text[0] == '-' && (column.Unsigned || number.Sign() == 0 || column.Type == message.TypeBits) {
		return nil, false
	}

	if column.Type == message.TypeFloat {
		double, _ := number.Float64()
		if column.Size == 32 {
			double = float64(float32(double))
		}

		return strconv.AppendFloat(nil, double, 'g', -1, column.Size), !strings.Contains(column.Native, "(") || double == 0
	}

	digits, _ := number.FloatPrec()
	text := number.FloatString(column.Scale)
	switch {
	case digits > column.Scale:
		return nil, false
	case column.Type == message.TypeDecimal:
		return []byte(`"` + text + `"`), true
	case dial.BaseType(column.Native) == "year": // 24 and '0' mean 2024 and 2000
		return []byte(text), len(text) == 4 || given == binlog.Default{Kind: binlog.DefaultNumber, Text: "0"}
	}

	return []byte(text), true
}

func fillText(column *db.Column, text string) (spelled string, ok bool) {
	if !isASCII(text) && !strings.HasPrefix(column.Details, "CHARACTER SET utf8mb4 ") || strings.HasPrefix(column.Details, "CHARACTER SET binary ") {
		return "", false
	}

	fraction := ""
	if column.Scale > 0 {
		fraction = "." + strings.Repeat("0", column.Scale)
	}

	switch base := dial.BaseType(column.Native); {
	case base == "enum", base == "set":
		return text, slices.Contains(dial.Labels(column.Native), text) || base == "set" && text == ""
	case base == "char":
		return strings.TrimRight(text, " "), true
	case column.Type == message.TypeText: // the server cuts spaces that don't fit
		return text, utf8.RuneCountInString(text) <= column.Size || !strings.HasSuffix(text, " ")
	case base == "varbinary", capture.BlobBytes[base] > 0:
		return base64.StdEncoding.EncodeToString([]byte(text)), true
	case base == "date":
		return text, plainDate.MatchString(text)
	case base == "time":
		return text + fraction, plainTime.MatchString(text)
	case base == "datetime": // a TIMESTAMP depends on the session's time zone
		date, clock, hasClock := strings.Cut(text, " ")
		if !hasClock {
			clock = "00:00:00"
		}

		return date + " " + clock + fraction, plainDate.MatchString(date) && plainTime.MatchString(clock)
	}

	return "", false
}

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(char rune) bool { return char >= utf8.RuneSelf })
}

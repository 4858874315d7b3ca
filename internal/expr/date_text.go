package expr

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ncruces/go-strftime"

	"github.com/mqbridge/mqb/internal/text/timetext"
)

var errNoDate = errors.New("needs a date such as 2024-02-29 or 2024-02-29T10:00:00Z")

// parseDate also reads a day of eight digits, a month and a year. zone applies if the text has no offset.
func parseDate(text string, zone *time.Location) (time.Time, error) {
	if t, ok := timetext.Parse(text, zone); ok {
		return t, nil
	}

	for _, layout := range []string{"20060102", "2006-01", "2006"} {
		if day, err := time.Parse(layout, text); err == nil {
			t, _, _ := timetext.Resolve(day, zone)
			return t, nil
		}
	}

	return time.Time{}, errNoDate
}

// loadedZones saves reading a file for each message.
var loadedZones sync.Map

var errNoZone = errors.New("needs a time zone such as Europe/Berlin")

// zoneArgument refuses Local, because a route must give the same results on each node.
func zoneArgument(v any) (*time.Location, error) {
	name, _ := v.(string)
	if zone, ok := loadedZones.Load(name); ok {
		return zone.(*time.Location), nil
	}

	if name == "Local" || name == "localtime" || name != path.Clean(name) {
		return nil, errNoZone
	}

	name = strings.Clone(name) // it may be a view of a batch
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, errNoZone
	}

	if zone == time.UTC {
		zone = time.FixedZone(name, 0) // see zoneName
	}

	loadedZones.Store(name, zone)
	return zone, nil
}

// formatDirective matches %Y, %-d, %:z, %.3f and the like.
var formatDirective = regexp.MustCompile(`%[-_0]?(\.?[369]?f|:*z|.?)`)

func formatMoment(m moment, a []any) (_ any, err error) {
	format, ok := firstArgument(a).(string)
	switch {
	case len(a) == 0:
		format = "%F %T%.f %Z"
	case !ok:
		return nil, wrongArgument("a text", a[0])
	}

	if m.isAbsent {
		return nil, nil
	}

	text := formatDirective.ReplaceAllStringFunc(format, func(directive string) string {
		part := formatPart(m.Time, directive[1:])
		if strings.Contains(part, "%") && directive != "%%" {
			err = fmt.Errorf("needs a format with letters such as %%Y: %s is unknown", directive)
		}

		return part
	})

	return text, err
}

// formatPart adds the directives of mq-bridge to those of strftime. Unknown ones keep their %.
func formatPart(t time.Time, directive string) string {
	switch directive {
	case "f":
		return formatPart(t, "9f")
	case "3f", "6f", "9f":
		return fmt.Sprintf("%09d", t.Nanosecond())[:directive[0]-'0']
	case ".3f", ".6f", ".9f":
		return "." + formatPart(t, directive[1:])
	case ".f":
		fraction := formatPart(t, ".9f")
		for strings.HasSuffix(fraction, "000") {
			fraction = fraction[:len(fraction)-3]
		}

		return strings.TrimSuffix(fraction, ".")
	case "+":
		return t.Format("2006-01-02T15:04:05") + formatPart(t, ".f") + t.Format("-07:00")
	case "::z":
		return t.Format("-07:00:00")
	case ":::z":
		return t.Format("-07")
	case "q":
		return strconv.Itoa(quarterOf(t))
	}

	if len(directive) != 2 || !strings.Contains("-_0", directive[:1]) {
		return strftime.Format("%"+directive, t)
	}

	// The first character chooses the padding of a number.
	padded := formatPart(t, directive[1:])
	width := len(padded) - len(strings.TrimLeft(padded[:len(padded)-1], "0 ")) - 1
	return strings.Repeat(map[byte]string{'_': " ", '0': "0"}[directive[0]], width) + padded[width:]
}

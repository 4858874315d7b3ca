package console

import (
	"bytes"
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/internal/security/auth"
)

const (
	lettersPerPage = 25
	// maxEditedBytes keeps an edit within the limit of the API, even if JSON escapes every byte.
	maxEditedBytes = 256 << 10
	// excerptBytes is how much of a payload the list of letters shows.
	excerptBytes = 160
)

// letterQuery selects letters of a route. It is kept in the address.
type letterQuery struct {
	Route, Reason, Filter string
}

func (v *visit) letterQuery() letterQuery {
	return letterQuery{v.routeName(), v.query("reason"), v.query("filter")}
}

// dlq returns the letters of the query's route, and gives the request as much time as the API does.
func (v *visit) dlq() client.DLQ {
	deadlines, end := http.NewResponseController(v.w), time.Now().Add(api.DLQTimeout)
	_, _ = deadlines.SetReadDeadline(end), deadlines.SetWriteDeadline(end)

	return v.api.DLQ(v.routeName())
}

func (q letterQuery) selection() dlq.Selection {
	return dlq.Selection{Reason: q.Reason, Filter: q.Filter}
}

// URL returns the address of a page with this query, and further names and values.
func (q letterQuery) URL(path string, pairs ...string) string {
	return link(path, append([]string{"route", q.Route, "reason", q.Reason, "filter", q.Filter}, pairs...)...)
}

type letterIndexPage struct {
	Rows    []routeRow
	Pager   pager
	Letters int64
	// IsPartial is true if a route has letters, but no count.
	IsPartial bool
}

type lettersPage struct {
	Query   letterQuery
	Listing dlq.Listing
	Rows    []letterRow
	More    bool
	// Elsewhere has the dlqs on the disks of other nodes.
	Elsewhere []dlq.Count
	Panel     *letterPanel
	// UnsavedDraft is the text of the editor, if its letter can't be read any more.
	UnsavedDraft string
	Error        *api.Error
}

type letterRow struct {
	dlq.Letter
	Excerpt string
	IsOpen  bool
}

type letterPanel struct {
	dlq.Letter
	View payloadView
	// Draft is the text of the editor.
	Draft      string
	IsEditable bool
}

func showLetters(v *visit) error {
	if v.letterQuery().Route == "" {
		return showLetterIndex(v)
	}

	return v.renderLetters(nil)
}

func showLetterIndex(v *visit) error {
	rows, err := v.listRoutes()
	if err != nil {
		return err
	}

	rows = slices.DeleteFunc(rows, func(row routeRow) bool { return !row.HasDLQ })
	slices.SortStableFunc(rows, func(a, b routeRow) int { return cmp.Compare(b.Letters.Count, a.Letters.Count) })

	var content letterIndexPage
	for _, row := range rows {
		content.Letters += max(row.Letters.Count, 0)
		content.IsPartial = content.IsPartial || row.Letters.Count < 0
	}

	content.Rows, content.Pager = paginate(v.r.URL, rows, routesPerPage)
	v.render(page{Template: "letter_index", Title: "Dead letters", Section: "letters", Refresh: live, Content: content})
	return nil
}

// renderLetters shows the letters of a query. After a failure of the editor, it keeps the text that was sent.
func (v *visit) renderLetters(failure error) error {
	content := lettersPage{Query: v.letterQuery()}
	err := v.readLetters(&content)
	if err != nil && api.AsError(err).Code != api.CodeUsage && failure == nil {
		return err
	}

	status := 0
	if content.Error = api.AsError(cmp.Or(failure, err)); content.Error != nil {
		status = content.Error.HTTPStatus()
	}

	if draft, isSent := v.r.PostForm["payload"]; isSent && content.Panel != nil {
		content.Panel.Draft = draft[0]
	} else if isSent {
		content.UnsavedDraft = draft[0]
	}

	v.render(page{Template: "letters", Title: "Dead letters of " + content.Query.Route, Section: "letters", Status: status, Content: content})
	return nil
}

func (v *visit) readLetters(content *lettersPage) (err error) {
	queue, selection := v.dlq(), content.Query.selection()
	if content.Listing, err = queue.List(v.ctx, dlq.ListRequest{Selection: selection}); err != nil {
		return err
	}

	shown, err := queue.Show(v.ctx, dlq.ShowRequest{Selection: selection, Limit: lettersPerPage})
	if err != nil {
		return err
	}

	content.More = shown.More
	for _, letter := range shown.Letters {
		content.Rows = append(content.Rows, letterRow{letter, excerpt(bytesOf(letter.Payload)), letter.ID.String() == v.query("letter")})
	}

	if id := v.query("letter"); id != "" {
		if content.Panel, err = v.openLetter(id); err != nil {
			return err
		}
	}

	waiting, err := v.api.WaitingLetters(v.ctx)
	content.Elsewhere = slices.DeleteFunc(waiting.Routes[content.Query.Route].DLQs, func(count dlq.Count) bool { return count.Node == "" || count.Node == v.Node })
	return err
}

// openLetter returns nil if the dlq has no such letter.
func (v *visit) openLetter(id string) (*letterPanel, error) {
	shown, err := v.dlq().Show(v.ctx, dlq.ShowRequest{Selection: dlq.Selection{IDs: []string{id}}, Limit: 1})
	if err != nil || len(shown.Letters) == 0 {
		return nil, err
	}

	payload := bytesOf(shown.Letters[0].Payload)
	panel := &letterPanel{Letter: shown.Letters[0], View: viewPayload(payload, len(payload))}

	// A browser changes all line breaks of a text field to one kind, so a carriage return wouldn't survive.
	if v.who.Role >= auth.Admin && len(payload) <= maxEditedBytes && isText(payload) && !bytes.ContainsRune(payload, '\r') {
		panel.Draft, panel.IsEditable = string(payload), true
	}

	return panel, nil
}

func bytesOf(value dlq.Value) []byte {
	if value.Text != nil {
		return []byte(*value.Text)
	}

	return value.Base64
}

func excerpt(payload []byte) string {
	switch {
	case len(payload) == 0:
		return "(empty)"
	case !isText(payload):
		return "(" + formatCount(len(payload), "byte") + ")"
	case len(payload) > excerptBytes:
		return strings.ToValidUTF8(string(payload[:excerptBytes]), "") + "…"
	}

	return string(payload)
}

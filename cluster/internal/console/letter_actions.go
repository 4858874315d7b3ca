package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// maxSelected is how many letters one action takes. The form has their ids, so that an action leaves
// alone the letters that arrive after the person has seen the count.
const maxSelected = 100_000

type confirmPage struct {
	Query   letterQuery
	IsPurge bool
	Listing dlq.Listing
	Count   int
	// IDs are separated by spaces.
	IDs string
}

// confirmLetters shows the query and the count of an action.
func confirmLetters(v *visit) error {
	content := confirmPage{Query: v.letterQuery(), IsPurge: v.query("action") == "purge"}
	request := dlq.ListRequest{Selection: content.Query.selection(), WithIDs: true}
	request.IDs = strings.Fields(v.query("letter"))

	var err error
	if content.Listing, err = v.dlq().List(v.ctx, request); err != nil {
		return err
	}

	content.Count = min(len(content.Listing.IDs), maxSelected)
	content.IDs = strings.Join(lists.Map(content.Listing.IDs[:content.Count], letter.Key.String), " ")

	v.render(page{Template: "confirm", Title: "Confirm", Section: "letters", Content: content})
	return nil
}

// selectedLetters returns the ids of a form.
func (v *visit) selectedLetters() ([]letter.Key, error) {
	fields := strings.Fields(v.r.PostForm.Get("ids"))
	if len(fields) == 0 {
		return nil, &api.Error{Message: "no dead letter is selected", Code: api.CodeUsage}
	}

	ids := make([]letter.Key, len(fields))
	for i, field := range fields {
		if err := ids[i].UnmarshalText([]byte(field)); err != nil {
			return nil, &api.Error{Message: err.Error(), Code: api.CodeUsage}
		}
	}

	return ids, nil
}

func replayLetters(v *visit) error {
	ids, err := v.selectedLetters()
	if err != nil {
		return err
	}

	total, err := v.replay(ids)
	if err != nil {
		failure := *api.AsError(err)
		if total.Replayed > 0 {
			failure.Message = fmt.Sprintf("after %s: %s", formatCount(total.Replayed, "dead letter"), failure.Message)
		}

		return v.renderLetters(&failure)
	}

	v.redirect(v.letterQuery().URL("/dead-letters"), describeReplay(total))
	return nil
}

func (v *visit) replay(ids []letter.Key) (total actors.ReplayResult, err error) {
	queue := v.dlq()

	// An interrupted replay comes first. Some of its letters are written already, so an edit would be lost.
	if total, err = queue.Replay(v.ctx, dlq.ReplayRequest{}); err != nil {
		return total, err
	}

	if err := v.storeEdit(ids[0]); err != nil {
		return total, err
	}

	for round := range slices.Chunk(ids, dlq.MaxChanged) {
		result, err := queue.Replay(v.ctx, dlq.ReplayRequest{IDs: round})
		if total.Add(result); err != nil {
			return total, err
		}
	}

	return total, nil
}

// storeEdit stores the payload of the editor, if the form has one.
func (v *visit) storeEdit(id letter.Key) error {
	draft, isSent := v.r.PostForm["payload"]
	if !isSent {
		return nil
	}

	payload := strings.ReplaceAll(draft[0], "\r\n", "\n")
	if len(payload) > maxEditedBytes {
		return &api.Error{Message: fmt.Sprintf("the payload is larger than %d KiB", maxEditedBytes>>10), Code: api.CodeUsage}
	}

	changed, err := v.dlq().Edit(v.ctx, dlq.EditRequest{Payloads: map[letter.Key]string{id: payload}})
	if err == nil && changed.Letters == 0 {
		return &api.Error{Message: "the edit was not stored: the letter has been replayed or deleted meanwhile", Code: api.CodeRefused}
	}

	return err
}

func describeReplay(total actors.ReplayResult) notice {
	result := notice{toneOK, "Sent " + formatCount(total.Replayed, "dead letter") + " again."}
	if total.Filtered > 0 {
		result.Text += fmt.Sprintf(" The route has filtered out %s.", formatNumber(total.Filtered))
	}

	if total.Failed > 0 {
		result.Tone = toneWarning
		result.Text += fmt.Sprintf(" %s failed again; see the reason below.", formatNumber(total.Failed))
	}

	for _, reason := range slices.Sorted(maps.Keys(total.Held)) {
		result.Tone = toneWarning
		result.Text += fmt.Sprintf(" %s not sent: %s.", formatNumber(total.Held[reason]), reason)
	}

	for _, target := range total.Targets {
		result.Text += fmt.Sprintf(" The records are in %s, since only the route itself can append to its file.", target)
	}

	return result
}

func purgeLetters(v *visit) error {
	ids, err := v.selectedLetters()
	if err != nil {
		return err
	}

	purged := 0
	for round := range slices.Chunk(ids, dlq.MaxChanged) {
		changed, err := v.dlq().Purge(v.ctx, dlq.PurgeRequest{IDs: round})
		if err != nil {
			return err
		}

		purged += changed.Letters
	}

	v.redirect(v.letterQuery().URL("/dead-letters"), notice{toneOK, "Deleted " + formatCount(purged, "dead letter") + "."})
	return nil
}

package console

import (
	"encoding/base64"
	"slices"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

type tryPage struct {
	OutputTitle  string
	Routes       []string
	Route, Since string
	// Preview is nil until the records have been read.
	Preview *api.Preview
	Records []triedRecord
	Error   *api.Error
}

type triedRecord struct {
	api.PreviewRecord
	Payload payloadView
	Trail   []triedStep
	// Results has what each output gets, or the step at which the record ends.
	Results []triedStep
}

type triedStep struct {
	api.PreviewStep
	Label, Tone string
	Payload     payloadView
}

var outcomes = map[string][2]string{
	"passed":      {"passes", toneOK},
	"filtered":    {"filters it out", toneIdle},
	"merged":      {"merges it", toneIdle},
	"not_run":     {"is not run here", toneIdle},
	"dead_letter": {"makes it a dead letter", toneWarning},
	"dropped":     {"drops it", toneWarning},
	"stops_route": {"stops the route", toneFailed},
}

func showTry(v *visit) error { return v.renderTry(false) }

func tryRoute(v *visit) error { return v.renderTry(true) }

func (v *visit) renderTry(readsRecords bool) error {
	routes, err := v.api.Routes(v.ctx)
	if err != nil {
		return err
	}

	content := tryPage{Route: v.routeName(), Since: v.query("since")}
	for _, route := range routes.Routes {
		if route.Name == content.Route {
			content.OutputTitle = route.OutputTitle
		}

		if !route.IsSync {
			content.Routes = append(content.Routes, route.Name)
		}
	}

	status := 0
	if readsRecords {
		preview, err := v.api.Preview(v.ctx, content.Route, api.PreviewRequest{Since: content.Since})
		if content.Error = api.AsError(err); err != nil {
			status = content.Error.HTTPStatus()
		} else {
			content.Preview, content.Records = &preview, lists.Map(preview.Records, newTriedRecord)
		}
	}

	v.render(page{Template: "try", Title: "Try it", Section: "try", Status: status, Content: content})
	return nil
}

func newTriedRecord(record api.PreviewRecord) triedRecord {
	tried := triedRecord{PreviewRecord: record, Payload: viewMessage(record.Before)}
	for _, step := range record.Steps {
		shown := triedStep{PreviewStep: step, Label: outcomes[step.Outcome][0], Tone: outcomes[step.Outcome][1]}
		if step.After != nil {
			shown.Payload = viewMessage(*step.After)
			shown.Payload.markChanges(tried.Payload)
		}

		if step.Changed {
			shown.Label = "changes it"
		}

		if step.After == nil || step.Kind == api.StepOutput {
			tried.Results = append(tried.Results, shown)
		}

		if step.Kind != api.StepOutput && !slices.ContainsFunc(tried.Trail, shown.repeats) {
			tried.Trail = append(tried.Trail, shown)
		}
	}

	return tried
}

// repeats reports whether a step says the same as another, as it does for each part of a split record.
func (s triedStep) repeats(other triedStep) bool {
	return s.Type == other.Type && s.Output == other.Output && s.Label == other.Label
}

func viewMessage(message api.PreviewMessage) payloadView {
	payload := []byte(message.Payload)
	if message.Base64 {
		payload, _ = base64.StdEncoding.DecodeString(message.Payload)
	}

	return viewPayload(payload, message.Size)
}

package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/preview"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Limits of previews on a node (invariant 8).
const (
	defaultPreviewRecords, maxPreviewRecords = 10, 100
	maxPreviews                              = 2
	previewBudget                            = 32 << 20
	// previewWait is how long a preview waits for records, and previewTimeout limits all of it.
	previewWait, previewTimeout = 5 * time.Second, 12 * time.Second
)

// previewer answers the calls for previews, and limits how many run on this node.
type previewer struct {
	catalog *catalog.Catalog
	peers   *peerClient
	slots   chan struct{}
}

// previewRoute runs a preview on a node that has the input.
func (p *previewer) previewRoute(r *http.Request, req PreviewRequest) (any, error) {
	ctx, name := r.Context(), r.PathValue("route")
	options, err := previewOptions(req)
	if err != nil {
		return nil, err
	}

	path := routePath(name) + "/preview/local?" + url.Values{"limit": {strconv.Itoa(options.Limit)}, "since": {req.Since}}.Encode()
	answer, err := callAtRoute(ctx, p.peers, name, path, previewTimeout+wire.PeerTimeout, func() (Preview, error) { return p.runPreview(ctx, name, options) })
	addAuditAttrs(r, "records", len(answer.Records))

	return answer, err
}

// previewForPeer runs a preview for another node. Like all that only nodes do, it is a GET and needs Admin.
func (p *previewer) previewForPeer(r *http.Request) (any, error) {
	q := r.URL.Query()
	limit, err := strconv.Atoi(q.Get("limit"))
	if err != nil {
		return nil, &Error{Message: "limit must be a number", Code: CodeUsage}
	}

	options, err := previewOptions(PreviewRequest{Limit: limit, Since: q.Get("since")})
	if err != nil {
		return nil, err
	}

	return p.runPreview(r.Context(), r.PathValue("route"), options)
}

func previewOptions(req PreviewRequest) (options preview.Options, err error) {
	options = preview.Options{Limit: cmp.Or(req.Limit, defaultPreviewRecords), Timeout: previewWait, Trace: true}
	if options.Limit < 1 || options.Limit > maxPreviewRecords {
		return options, &Error{Message: fmt.Sprintf("limit must be from 1 to %d", maxPreviewRecords), Code: CodeUsage}
	}

	if req.Since == "" {
		return options, nil
	}

	now := time.Now()
	if options.Since, err = catalog.ParseTime(req.Since, now); err == nil {
		err = catalog.CheckSince(options.Since, now)
	}

	if err != nil {
		return options, &Error{Message: "since: " + err.Error(), Code: CodeUsage, Hint: "use " + catalog.TimeForms}
	}

	return options, nil
}

func (p *previewer) runPreview(ctx context.Context, name string, options preview.Options) (Preview, error) {
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	default:
		return Preview{}, &Error{Message: fmt.Sprintf("node %s already runs %d previews", p.peers.node, maxPreviews), Code: CodeUnreachable, Hint: "try again"}
	}

	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()

	_, spec, err := p.catalog.Spec(ctx, name)
	if err == nil {
		spec, err = connectors.WithSecrets(spec)
	}

	if err != nil {
		return Preview{}, err
	}

	// A route with a slow output may hold the whole budget of the node.
	options.Registry, options.Env = p.catalog.Connectors()
	options.Env.Budget = message.NewBudget(previewBudget)
	report, err := previewWithWarnings(ctx, spec, options)

	out := Preview{Route: name, Node: p.peers.node, Records: make([]PreviewRecord, 0, len(report.Records)), Notes: report.Notes}
	for _, record := range report.Records {
		out.Records = append(out.Records, previewRecord(record))
	}

	if err == nil {
		return out, nil
	}

	failure := *AsError(err)
	failure.Message = spec.MaskText(failure.Message)
	if len(out.Records) == 0 {
		return Preview{}, &failure
	}

	out.Error = failure.Message
	return out, nil
}

// previewWithWarnings adds to the notes what mqbctl preview prints as warnings, such as a misspelled field.
func previewWithWarnings(ctx context.Context, spec *route.Spec, options preview.Options) (preview.Report, error) {
	const maxWarnings = 32
	warnings := make(chan string, maxWarnings)
	options.Log = slog.New(logging.Observe(slog.DiscardHandler, logging.Surprise, func(message string) {
		select {
		case warnings <- message:
		default:
		}
	}))

	report, err := preview.Run(ctx, spec, options)
	for range len(warnings) {
		if note := spec.MaskText(<-warnings); !slices.Contains(report.Notes, note) {
			report.Notes = append(report.Notes, note)
		}
	}

	return report, err
}

func previewRecord(record *preview.Record) PreviewRecord {
	out := PreviewRecord{Partition: record.Partition, Ordinal: record.Ordinal, Before: *previewMessage(&record.Before), Steps: []PreviewStep{}}
	for _, step := range record.Steps {
		out.Steps = append(out.Steps, PreviewStep{
			Kind: string(step.Kind), Type: step.By, Output: step.Output, Outcome: string(step.Outcome), Reason: step.Reason,
			After: previewMessage(step.After), Changed: step.Changed,
		})
	}

	return out
}

// previewMessage returns nil for nil.
func previewMessage(m *preview.Message) *PreviewMessage {
	if m == nil {
		return nil
	}

	out := &PreviewMessage{Payload: string(m.Payload), Size: m.Size, Truncated: len(m.Payload) < m.Size, Key: quoteBinary(m.Key), Metadata: map[string]string{}}
	if !utf8.ValidString(out.Payload) {
		out.Payload, out.Base64 = base64.StdEncoding.EncodeToString([]byte(m.Payload)), true
	}

	for name, value := range m.Metadata {
		out.Metadata[name] = quoteBinary(value)
	}

	return out
}

func quoteBinary(value preview.Bytes) string {
	if utf8.ValidString(string(value)) {
		return string(value)
	}

	return strconv.Quote(string(value))
}

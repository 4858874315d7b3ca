package console

import (
	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

type blockingPage struct {
	dlq.Blocking
	Route string
	View  payloadView
}

// IsBlocked reports whether the route has stopped at a record that an operator may set aside.
func (r routeRow) IsBlocked() bool {
	return r.Trouble != nil && r.Trouble.Kind == string(cause.BadRecord) && !r.IsSync
}

// showBlocking answers a POST, since it makes the route try again.
func showBlocking(v *visit) error {
	name := v.r.PathValue("route")
	found, err := v.api.DLQ(name).Blocking(v.ctx, dlq.BlockingRequest{Partition: v.r.Form.Get("partition")})
	if err != nil {
		return err
	}

	payload := bytesOf(found.Record.Payload)
	v.render(page{Template: "blocking", Title: "The record that blocks " + name, Section: "overview", Content: blockingPage{found, name, viewPayload(payload, len(payload))}})
	return nil
}

func setAside(v *visit) error {
	name := v.r.PathValue("route")
	if _, err := v.api.DLQ(name).SetAside(v.ctx, dlq.SetAsideRequest{ID: v.query("id")}); err != nil {
		return err
	}

	v.redirect(routeURL(name), notice{toneOK, "The record is set aside. You can send it again from the dead letters of this route."})
	return nil
}

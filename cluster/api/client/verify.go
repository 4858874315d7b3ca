package client

import (
	"context"
	"net/http"

	"github.com/mqbridge/mqb/cluster/api"
)

// Verify compares a Kafka mirror, backup or restore with its source. Only ctx limits its time.
func (c *Client) Verify(ctx context.Context, route string, req api.VerifyRequest) (api.CopyReport, error) {
	patient, connection := *c, *c.http
	patient.http, connection.Timeout = &connection, 0

	var answer api.VerifyAnswer
	switch err := patient.call(ctx, http.MethodGet, routePath(route, "/verify?"+req.Query()), nil, &answer); {
	case err != nil:
		return api.CopyReport{}, err
	case answer.Error != nil:
		return api.CopyReport{}, answer.Error
	case answer.Report == nil:
		return api.CopyReport{}, &api.Error{Message: "the answer of " + c.base + " has no report", Code: api.CodeFailed}
	}

	return *answer.Report, nil
}

package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/mqbridge/mqb/lease"
)

// contactPath is where a node tells the others whether it reaches the coordinator. Older releases don't know it.
const contactPath = "/v1/contact"

type contact struct {
	Cluster          string `json:"cluster"`
	Node             string `json:"node"`
	LacksCoordinator bool   `json:"lacks_coordinator"`
}

func (s *Server) getContact(*http.Request) (any, error) {
	return contact{Cluster: s.cfg.Cluster, Node: s.cfg.Node, LacksCoordinator: s.cfg.LacksCoordinator != nil && s.cfg.LacksCoordinator()}, nil
}

// AskContact implements cluster.Config.AskPeer. A process that has replaced the node since may answer for it.
func (s *Server) AskContact(ctx context.Context, node lease.Node) (lacksCoordinator bool, err error) {
	var answer contact
	resp, err := s.cfg.Contact(ctx, node.Address, contactPath)
	if err == nil {
		err = readAnswer(resp, &answer)
	}

	if refusal, ok := errors.AsType[*Error](err); ok && refusal.Code == CodeNotFound {
		return false, errors.New("it runs an earlier release")
	} else if err != nil {
		return false, withoutURL(err)
	}

	if answer.Node != node.Name || answer.Cluster != s.cfg.Cluster {
		return false, &wrongPeerError{asked: node, answered: answer.Node}
	}

	return answer.LacksCoordinator, nil
}

package raft

import (
	"fmt"

	hraft "github.com/hashicorp/raft"
)

// bootstrap creates a group with this member as its only voter, if all nodes of Options.Join answer
// that they have no data.
//
// A node that doesn't answer may belong to a group. This member would then be one that lost its
// disk, and a second group would run every route a second time.
func (e *Engine) bootstrap() error {
	for _, address := range e.options.Join {
		status, err := e.fetchStatus(e.ctx, address)
		if err != nil {
			return fmt.Errorf("%s does not answer: %w", address, err)
		}

		if status.LastIndex > 0 {
			return fmt.Errorf("node %s is in a cluster already", status.Node)
		}
	}

	self := hraft.Server{Suffrage: hraft.Voter, ID: hraft.ServerID(e.options.Node), Address: hraft.ServerAddress(e.options.Advertise)}
	create := func() hraft.Future {
		return e.raft.Load().BootstrapCluster(hraft.Configuration{Servers: []hraft.Server{self}})
	}
	if _, err := awaitFuture(e.ctx, e, create); err != nil {
		return err
	}

	e.admitted.Store(true)
	e.electSelf()

	return nil
}

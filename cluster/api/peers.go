package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/lifeline"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/lease"
)

// maxPeerBytes limits the answer of another node (invariant 8).
const maxPeerBytes = 8 << 20

// Headers that name the process that has answered. An address doesn't: in containers, every node may
// advertise 127.0.0.1:7070, and a node that asks its peers then asks itself.
const (
	nodeHeader     = "Mqb-Node"
	instanceHeader = lifeline.InstanceHeader
)

func (s *Server) signAnswer(w http.ResponseWriter) {
	w.Header().Set(nodeHeader, url.PathEscape(s.cfg.Node))
	w.Header().Set(instanceHeader, s.cfg.Instance)
}

// peerClient finds and calls the other nodes of a cluster.
type peerClient struct {
	// node is the name of this node.
	node, cluster string
	coordinator   lease.Coordinator
	keys          lease.Keys
	get           func(ctx context.Context, address, path string) (*http.Response, error)
}

func (p *peerClient) listLiveNodes(ctx context.Context) (map[string]lease.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, wire.PeerTimeout)
	defer cancel()
	return view.ListByName[lease.Node](ctx, p.coordinator, p.keys, p.keys.Nodes())
}

// askPeers sends the same request to every other live node, in parallel. If the coordinator
// cannot list the nodes, it is reported as unreachable.
func askPeers[T any](ctx context.Context, p *peerClient, timeout time.Duration, path string) (answers map[string]T, unreachable []Unreachable) {
	nodes, err := p.listLiveNodes(ctx)
	if err != nil {
		return nil, []Unreachable{{Node: "coordinator", Error: err.Error()}}
	}

	answers, failures := askNodes[T](ctx, p, nodes, timeout, path)
	for _, name := range slices.Sorted(maps.Keys(failures)) {
		unreachable = append(unreachable, Unreachable{Node: name, Error: failures[name].Error()})
	}

	return answers, unreachable
}

// askNodes is askPeers for the given nodes, except this one.
func askNodes[T any](ctx context.Context, p *peerClient, nodes map[string]lease.Node, timeout time.Duration, path string) (answers map[string]T, failures map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	answers, failures = map[string]T{}, map[string]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for name, node := range nodes {
		if name == p.node {
			continue
		}

		wg.Go(func() {
			var answer T
			err := p.askPeer(ctx, node, path, &answer)

			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures[name] = err
			} else {
				answers[name] = answer
			}
		})
	}

	wg.Wait()
	return answers, failures
}

// anyInstance is the Instance of a node for which each process with its name may answer.
const anyInstance = "*"

// askPeer reads a path of a node's API into v. It returns a *wire.WrongPeerError if another process has answered.
func (p *peerClient) askPeer(ctx context.Context, node lease.Node, path string, v any) error {
	header, err := p.getJSON(ctx, node.Address, path, v)
	if err != nil {
		return err
	}

	if instance := header.Get(instanceHeader); instance != "" {
		name, _ := url.PathUnescape(header.Get(nodeHeader))
		if instance == node.Instance || node.Instance == anyInstance && name == node.Name {
			return nil
		}

		return &wire.WrongPeerError{Asked: node, Answered: cmp.Or(name, "?")}
	}

	// Earlier releases tell only their name.
	var version Version
	if _, err := p.getJSON(ctx, node.Address, "/v1/version", &version); err != nil {
		return err
	}

	if version.Node != node.Name || version.Cluster != p.cluster {
		return &wire.WrongPeerError{Asked: node, Answered: version.Node}
	}

	return nil
}

func (p *peerClient) getJSON(ctx context.Context, address, path string, v any) (http.Header, error) {
	resp, err := p.get(ctx, address, path)
	if err != nil {
		return nil, err
	}

	return resp.Header, readAnswer(resp, v)
}

// readAnswer decodes and closes the answer of another node.
func readAnswer(resp *http.Response, v any) error {
	defer resp.Body.Close()

	body, err := limit.ReadAll(resp.Body, maxPeerBytes)
	if err != nil {
		return fmt.Errorf("read the answer: %w", err)
	}

	if resp.StatusCode != http.StatusOK {
		var e Error
		if json.Unmarshal(body, &e) != nil || e.Message == "" {
			return fmt.Errorf("answered %s", resp.Status)
		}

		return &e
	}

	return json.Unmarshal(body, v)
}

// requestPeer sends a request without TLS. It keeps no connections, since calls are rare.
func requestPeer(ctx context.Context, address, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil) // #nosec G704 -- the address belongs to a member, and callers escape the path
	if err != nil {
		return nil, err
	}

	req.Close = true
	return httpclient.NewClient(httpclient.NewTransport(httpclient.Node, access.Dialer{})).Do(req) // #nosec G704 -- as above
}

// withoutURL returns the cause of a failed request, for a text that already names the node.
func withoutURL(err error) error {
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return failure.Err
	}

	return err
}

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
		return false, &wire.WrongPeerError{Asked: node, Answered: answer.Node}
	}

	return answer.LacksCoordinator, nil
}

// listOwners returns the names of the nodes that own partitions of a route.
func (p *peerClient) listOwners(ctx context.Context, route string) (map[string]bool, error) {
	owners, err := view.ListByPartition[lease.Owner](ctx, p.coordinator, p.keys, p.keys.Owners(route))
	if err != nil {
		return nil, fmt.Errorf("read owners: %w", err)
	}

	names := map[string]bool{}
	for _, owner := range owners {
		names[owner.Node] = true
	}

	return names, nil
}

// listHosts returns the names of the nodes that have data of a route on their disks.
func (p *peerClient) listHosts(ctx context.Context, route string) (map[string]bool, error) {
	partitions, err := view.ListByPartition[lease.Partition](ctx, p.coordinator, p.keys, p.keys.Partitions(route))
	if err != nil {
		return nil, fmt.Errorf("read partitions: %w", err)
	}

	names := map[string]bool{}
	for _, partition := range partitions {
		if partition.Node != "" {
			names[partition.Node] = true
		}
	}

	return names, nil
}

// callAtRoute answers a call that opens endpoints of a route. It prefers a node that runs the route, since
// others may lack its files, its secrets or its network. It calls local if that is this node, and otherwise
// asks for path.
func callAtRoute[T any](ctx context.Context, p *peerClient, route, path string, timeout time.Duration, local func() (T, error)) (answer T, err error) {
	names, err := p.listHosts(ctx, route)
	isPinned := len(names) > 0
	if err == nil && !isPinned {
		names, err = p.listOwners(ctx, route)
	}

	if err != nil {
		return answer, err
	}

	if len(names) == 0 || names[p.node] {
		return local()
	}

	live, err := p.listLiveNodes(ctx)
	if err != nil {
		return answer, fmt.Errorf("read nodes: %w", err)
	}

	sorted := slices.Sorted(maps.Keys(names))
	name, problem := sorted[0], "is down"
	if at := slices.IndexFunc(sorted, func(name string) bool { return live[name].Name != "" }); at >= 0 {
		asking, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		name = sorted[at]
		err = p.askPeer(asking, live[name], path, &answer)
		// A node of an older release doesn't know the call.
		if refused, ok := errors.AsType[*Error](err); err == nil || ok && refused.Code != CodeNotFound {
			return answer, err
		}

		problem = "does not answer: " + AsError(err).Message
	}

	if !isPinned {
		return local()
	}

	return answer, &Error{
		Message: fmt.Sprintf("route %s: its data is on node %s, which %s", route, name, problem), Code: CodeUnreachable,
		Hint: "start node " + name + ", or send the request to that node",
	}
}

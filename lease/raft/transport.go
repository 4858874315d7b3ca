package raft

import hraft "github.com/hashicorp/raft"

// transport carries the library's requests, and corrects the commit index in them.
type transport struct{ *hraft.NetworkTransport }

// AppendEntries commits no further than the entries that this request compares or sends.
//
// A follower of the library commits up to the end of its own log, which may have entries of a deposed
// leader. And a new leader can commit its first entry while it prepares a request without that entry.
// The follower would then apply a write that no other member has.
func (t *transport) AppendEntries(id hraft.ServerID, target hraft.ServerAddress, request *hraft.AppendEntriesRequest, answer *hraft.AppendEntriesResponse) error {
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+uint64(len(request.Entries)))
	return t.NetworkTransport.AppendEntries(id, target, request, answer)
}

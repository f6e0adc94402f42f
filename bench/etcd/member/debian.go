//go:build !released

// All that depends on the version of the library, for Debian's 3.4.
package main

import (
	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

type (
	rawNode       = raft.RawNode
	memoryStorage = raft.MemoryStorage
	readyWork     = raft.Ready
)

const (
	stateLeader = raft.StateLeader
	appendType  = uint64(pb.MsgApp)
)

// newNode starts from a state at index 1 that names the voters.
func newNode(id uint64, voters []uint64) (*rawNode, *memoryStorage) {
	storage := raft.NewMemoryStorage()
	first := pb.SnapshotMetadata{Index: 1, Term: 1, ConfState: pb.ConfState{Voters: voters}}
	check(storage.ApplySnapshot(pb.Snapshot{Metadata: first}))
	node, err := raft.NewRawNode(&raft.Config{
		ID: id, Storage: storage, Applied: 1, ElectionTick: 10, HeartbeatTick: 1, PreVote: true, CheckQuorum: true,
		MaxSizePerMsg: maxEntryBytes, MaxInflightMsgs: maxInflight, DisableProposalForwarding: true,
	})
	check(err)
	return node, storage
}

func termAndVote(ready *readyWork) (term, vote uint64, hasState bool) {
	return ready.HardState.Term, ready.HardState.Vote, ready.HardState.Term > 0
}

func entryOf(e pb.Entry) entry { return entry{e.Term, e.Index, e.Data} }

func entriesOf(all []pb.Entry) []entry {
	entries := make([]entry, len(all))
	for n, e := range all {
		entries[n] = entryOf(e)
	}
	return entries
}

func messageOf(m pb.Message) message {
	return message{
		Type: uint64(m.Type), To: m.To, From: m.From, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index,
		Commit: m.Commit, Reject: m.Reject, RejectHint: m.RejectHint, Context: m.Context, Entries: entriesOf(m.Entries),
	}
}

func step(node *rawNode, m *message) {
	entries := make([]pb.Entry, len(m.Entries))
	for n := range entries {
		e := &m.Entries[n]
		entries[n] = pb.Entry{Term: e.Term, Index: e.Index, Data: e.Data}
	}
	kind := pb.MessageType(m.Type)
	check(node.Step(pb.Message{
		Type: kind, To: m.To, From: m.From, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index, Commit: m.Commit,
		Reject: m.Reject, RejectHint: m.RejectHint, Context: m.Context, Entries: entries,
	}))
}

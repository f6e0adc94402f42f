// A member of etcd's Raft library. The library has no I/O, so this is a driver for it, which is written for speed:
//
//   - All commands that wait become one entry, as in quorate.
//   - One goroutine steps the node, sends and writes, so no message waits for another goroutine.
//   - The leader sends entries before it writes them (thesis, section 10.2.1), and without waiting for earlier answers.
//   - Followers learn of a commit from the next entry or heartbeat.
//
// A caller is answered when a majority has synced its command, and the leader has applied it. There are no sessions and no snapshots,
// and a member cannot restart. The benchmark builds this folder together with callers.go of bench/hashicorp/member.
package main

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"time"
)

const (
	tickInterval  = 100 * time.Millisecond
	maxEntryBytes = 1 << 20
	// Maximum number of unanswered appends per follower.
	maxInflight = 256
	// An entry begins with an index that all members have stored. Each command follows its length.
	storedBytes, lengthBytes = 8, 4
)

var errNotLeader = errors.New("this member does not lead")

type call struct {
	command []byte
	done    chan error
}

type member struct {
	node    *rawNode
	storage *memoryStorage
	log     *diskLog
	network *network
	state   *state
	calls   chan *call
	leads   bool
	// The calls of each entry that this leader has proposed and not yet applied, in the order of the log.
	proposed [][]*call
	// The last term and vote on the disk.
	term, vote uint64
	// The highest index that all members have stored, as far as this leader knows, and the index up to which the memory was freed.
	storedByAll, compacted uint64
}

func start(options memberOptions) func() proposer {
	// The live heap is small, so large entries would start a collection every few milliseconds.
	debug.SetGCPercent(400)
	var self uint64
	var voters []uint64
	addresses := map[uint64]string{}
	for n, each := range options.Members {
		id := uint64(n + 1)
		voters, addresses[id] = append(voters, id), each.Address
		if each.ID == options.ID {
			self = id
		}
	}
	m := &member{state: newState(), calls: make(chan *call, 4096), compacted: 1}
	m.log = createLog(filepath.Join(options.Folder, "log"))
	m.network = connect(self, addresses)
	m.node, m.storage = newNode(self, voters)
	go m.run()
	return func() proposer {
		c := &call{done: make(chan error, 1)}
		return func(command []byte) error {
			c.command = command
			m.calls <- c
			return <-c.done
		}
	}
}

func (m *member) run() {
	ticks := time.Tick(tickInterval)
	for {
		select {
		case <-ticks:
			m.tick()
		case received := <-m.network.inbox:
			step(m.node, received)
		case first := <-m.calls:
			// Callers that were answered together can then join the same entry.
			runtime.Gosched()
			m.propose(first)
		}
		for len(m.network.inbox) > 0 {
			step(m.node, <-m.network.inbox)
		}
		for m.node.HasReady() {
			m.handleReady()
		}
	}
}

func (m *member) tick() {
	m.node.Tick()
	if !m.leads {
		return
	}
	status := m.node.Status()
	m.storedByAll = status.Applied
	for _, progress := range status.Progress {
		if progress.Match < m.storedByAll {
			m.storedByAll = progress.Match
		}
	}
}

// propose makes one entry of a call and of those that wait behind it.
func (m *member) propose(first *call) {
	calls := append(make([]*call, 0, 1+len(m.calls)), first)
	size := storedBytes + lengthBytes + len(first.command)
	for len(m.calls) > 0 && size < maxEntryBytes {
		next := <-m.calls
		calls, size = append(calls, next), size+lengthBytes+len(next.command)
	}
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, size), m.storedByAll)
	for _, c := range calls {
		data = append(binary.LittleEndian.AppendUint32(data, uint32(len(c.command))), c.command...)
	}
	if !m.leads || m.node.Propose(data) != nil {
		answer(calls, errNotLeader)
		return
	}
	m.proposed = append(m.proposed, calls)
}

// handleReady steps no message between the sending of entries and their write. So no commit counts the leader's copy before it is synced.
func (m *member) handleReady() {
	ready := m.node.Ready()
	term, vote, hasState := termAndVote(&ready)
	hasVoted := hasState && (term != m.term || vote != m.vote)
	if hasVoted {
		m.term, m.vote = term, vote
	}
	if ready.SoftState != nil || hasVoted {
		m.changeRole(m.node.BasicStatus().RaftState == stateLeader)
	}
	sendsFirst := m.leads && !hasVoted
	if sendsFirst {
		m.send(&ready)
	}
	for n := range ready.CommittedEntries {
		m.apply(entryOf(ready.CommittedEntries[n]))
	}
	if hasVoted || len(ready.Entries) > 0 {
		m.log.write(m.term, m.vote, entriesOf(ready.Entries))
		check(m.storage.Append(ready.Entries))
	}
	if !sendsFirst {
		m.send(&ready)
	}
	m.node.Advance(ready)
}

// changeRole fails the calls of a leadership that has ended. Their commands can still be applied.
func (m *member) changeRole(leads bool) {
	for _, calls := range m.proposed {
		answer(calls, errNotLeader)
	}
	m.proposed, m.leads = nil, leads
	tellRole(leads)
}

func (m *member) send(ready *readyWork) {
	for n := range ready.Messages {
		next := messageOf(ready.Messages[n])
		isCommitNotice := next.Type == appendType && len(next.Entries) == 0 && len(ready.CommittedEntries) > 0
		if !isCommitNotice {
			m.network.send(&next)
		}
	}
}

func (m *member) apply(e entry) {
	// The no-op entry of a new leader.
	if len(e.Data) == 0 {
		return
	}
	for rest := e.Data[storedBytes:]; len(rest) > 0; {
		end := lengthBytes + binary.LittleEndian.Uint32(rest)
		m.state.apply(rest[lengthBytes:end])
		rest = rest[end:]
	}
	if m.leads && e.Term == m.term {
		answer(m.proposed[0], nil)
		m.proposed = m.proposed[1:]
	}
	if index := binary.LittleEndian.Uint64(e.Data); index > m.compacted {
		check(m.storage.Compact(index))
		m.compacted = index
	}
}

func answer(calls []*call, err error) {
	for _, c := range calls {
		c.done <- err
	}
}

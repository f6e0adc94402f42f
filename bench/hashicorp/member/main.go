// A member of hashicorp/raft with its BoltDB store and TCP. The settings are the defaults, except for larger batches and a log cache
// that holds them.
package main

import (
	"bytes"
	"encoding/gob"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"
)

type snapshot struct{ bytes.Buffer }

func (s *state) Apply(entry *raft.Log) interface{} { return s.apply(entry.Data) }
func (s *state) Restore(from io.ReadCloser) error  { return gob.NewDecoder(from).Decode(s) }

func (s *state) Snapshot() (raft.FSMSnapshot, error) {
	saved := &snapshot{}
	return saved, gob.NewEncoder(saved).Encode(s)
}

func (s *snapshot) Release() {}

func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	_, err := s.WriteTo(sink)
	check(err)
	return sink.Close()
}

func start(options memberOptions) func() proposer {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(options.ID)
	// The maximum. With the default of 64, a thousand callers would need 16 times as many syncs.
	config.MaxAppendEntries = 1024
	roles := make(chan bool, 16)
	config.NotifyCh = roles
	go func() {
		for leads := range roles {
			tellRole(leads)
		}
	}()
	var address string
	var servers []raft.Server
	for _, member := range options.Members {
		servers = append(servers, raft.Server{ID: raft.ServerID(member.ID), Address: raft.ServerAddress(member.Address)})
		if member.ID == options.ID {
			address = member.Address
		}
	}
	store, err := raftboltdb.NewBoltStore(filepath.Join(options.Folder, "raft.db"))
	check(err)
	log, err := raft.NewLogCache(4096, store)
	check(err)
	snapshots, err := raft.NewFileSnapshotStore(options.Folder, 1, os.Stderr)
	check(err)
	transport, err := raft.NewTCPTransport(address, nil, 3, 10*time.Second, os.Stderr)
	check(err)
	check(raft.BootstrapCluster(config, log, store, snapshots, transport, raft.Configuration{Servers: servers}))
	node, err := raft.NewRaft(config, newState(), log, store, snapshots, transport)
	check(err)
	// The log cache keeps the bytes of a command.
	propose := func(command []byte) error { return node.Apply(append([]byte(nil), command...), 0).Error() }
	return func() proposer { return propose }
}

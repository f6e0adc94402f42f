// A member of hashicorp/raft with its BoltDB store, TCP and a counter. Its callers run in the same process.
//
// It takes jobs as lines of JSON on standard input, like the other processes of the benchmark, and ends with that input.
// Its argument is a MemberOptions as JSON. The settings are the defaults, except for larger batches and a log cache that holds them.
package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"
)

type message map[string]interface{}

type job struct {
	Concurrency         int
	WarmUpMs, MeasureMs float64
	Operations          int64
}

type counter struct{ total int64 }

func (c *counter) Apply(entry *raft.Log) interface{} {
	c.total += int64(entry.Data[0])
	return c.total
}

func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return &counter{c.total}, nil }
func (c *counter) Restore(from io.ReadCloser) error    { return json.NewDecoder(from).Decode(&c.total) }
func (c *counter) Release()                            {}

func (c *counter) Persist(sink raft.SnapshotSink) error {
	check(json.NewEncoder(sink).Encode(c.total))
	return sink.Close()
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func tell(m message) { check(json.NewEncoder(os.Stdout).Encode(m)) }

func start() *raft.Raft {
	var options struct {
		ID, Folder string
		Members    []raft.Server
	}
	check(json.Unmarshal([]byte(os.Args[1]), &options))
	check(os.MkdirAll(options.Folder, 0700))
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(options.ID)
	// The maximum. With the default of 64, a thousand callers would need 16 times as many syncs.
	config.MaxAppendEntries = 1024
	roles := make(chan bool, 16)
	config.NotifyCh = roles
	go func() {
		for leads := range roles {
			tell(message{"type": "role", "role": map[bool]string{true: "leader", false: "follower"}[leads]})
		}
	}()
	var address string
	for _, member := range options.Members {
		if member.ID == config.LocalID {
			address = string(member.Address)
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
	check(raft.BootstrapCluster(config, log, store, snapshots, transport, raft.Configuration{Servers: options.Members}))
	node, err := raft.NewRaft(config, &counter{}, log, store, snapshots, transport)
	check(err)
	return node
}

// run lets each caller send its next command when the last one is answered. Only answers in the measured time count.
func run(node *raft.Raft, j job) message {
	var begun, answered, failed, isOver int64
	var failure string
	var callers sync.WaitGroup
	for n := 0; n < j.Concurrency; n++ {
		callers.Add(1)
		go func() {
			defer callers.Done()
			for atomic.LoadInt64(&isOver) == 0 && (j.Operations == 0 || atomic.AddInt64(&begun, 1) <= j.Operations) {
				if err := node.Apply([]byte{1}, 0).Error(); err == nil {
					atomic.AddInt64(&answered, 1)
				} else if atomic.AddInt64(&failed, 1) == 1 {
					failure = err.Error()
				}
			}
		}()
	}
	ended := make(chan struct{})
	go func() { callers.Wait(); close(ended) }()
	time.Sleep(time.Duration(j.WarmUpMs) * time.Millisecond)
	tell(message{"type": "begin"})
	began, before := time.Now(), atomic.LoadInt64(&answered)
	select {
	case <-ended:
	case <-time.After(time.Duration(j.MeasureMs) * time.Millisecond):
	}
	elapsed, count := time.Since(began), atomic.LoadInt64(&answered)-before
	tell(message{"type": "end"})
	atomic.StoreInt64(&isOver, 1)
	<-ended
	return message{"count": count, "elapsedMs": float64(elapsed) / 1e6, "failed": failed, "failure": failure, "latency": []int{}}
}

func main() {
	node := start()
	tell(message{"type": "ready"})
	for jobs := json.NewDecoder(os.Stdin); ; {
		var j job
		if jobs.Decode(&j) != nil {
			return
		}
		tell(message{"type": "result", "result": run(node, j)})
	}
}

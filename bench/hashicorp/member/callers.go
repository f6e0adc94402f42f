// The state and the callers of a member, which are the same for all Raft libraries in Go.
//
// A member takes jobs as lines of JSON on standard input, like the other processes of the benchmark, and ends with that input.
// Its arguments are a subject, "counter" or "texts", and a MemberOptions as JSON.
package main

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

type report map[string]interface{}

type memberOptions struct {
	ID, Folder string
	Members    []struct{ ID, Address string }
}

type job struct {
	Concurrency, ValueBytes, Keys int
	WarmUpMs, MeasureMs           float64
	Operations                    int64
}

// A proposer belongs to one caller. It returns when the command has been applied, and does not keep its bytes.
type proposer func(command []byte) error

const keyBytes = 4

type state struct {
	Total int64
	Texts map[uint32][]byte
}

func newState() *state { return &state{Texts: map[uint32][]byte{}} }

// apply adds a command of one byte to the total. A longer command is a key and a text, which it stores.
func (s *state) apply(command []byte) int64 {
	if len(command) == 1 {
		s.Total += int64(command[0])
	} else {
		key := binary.LittleEndian.Uint32(command)
		s.Texts[key] = append(s.Texts[key][:0], command[keyBytes:]...)
	}
	return s.Total
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func tell(r report) { check(json.NewEncoder(os.Stdout).Encode(r)) }

func tellRole(leads bool) {
	tell(report{"type": "role", "role": map[bool]string{true: "leader", false: "follower"}[leads]})
}

// commands returns a function that creates the next command of one caller.
func commands(j job, caller int) func() []byte {
	if os.Args[1] == "counter" {
		one := []byte{1}
		return func() []byte { return one }
	}
	command := make([]byte, keyBytes+j.ValueBytes)
	_, err := rand.Read(command)
	check(err)
	key := caller
	return func() []byte {
		key = (key + j.Concurrency) % j.Keys
		binary.LittleEndian.PutUint32(command, uint32(key))
		return command
	}
}

// run lets each caller send its next command when the last one is answered. Only answers in the measured time count.
func run(newProposer func() proposer, j job) report {
	var begun, answered, failed, isOver int64
	var failure string
	var callers sync.WaitGroup
	for n := 0; n < j.Concurrency; n++ {
		callers.Add(1)
		propose, next := newProposer(), commands(j, n)
		go func() {
			defer callers.Done()
			for atomic.LoadInt64(&isOver) == 0 && (j.Operations == 0 || atomic.AddInt64(&begun, 1) <= j.Operations) {
				if err := propose(next()); err == nil {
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
	tell(report{"type": "begin"})
	began, before := time.Now(), atomic.LoadInt64(&answered)
	select {
	case <-ended:
	case <-time.After(time.Duration(j.MeasureMs) * time.Millisecond):
	}
	elapsed, count := time.Since(began), atomic.LoadInt64(&answered)-before
	tell(report{"type": "end"})
	atomic.StoreInt64(&isOver, 1)
	<-ended
	return report{"count": count, "elapsedMs": float64(elapsed) / 1e6, "failed": failed, "failure": failure, "latency": []int{}}
}

func main() {
	var options memberOptions
	check(json.Unmarshal([]byte(os.Args[2]), &options))
	check(os.MkdirAll(options.Folder, 0700))
	newProposer := start(options)
	tell(report{"type": "ready"})
	for jobs := json.NewDecoder(os.Stdin); ; {
		var j job
		if jobs.Decode(&j) != nil {
			return
		}
		tell(report{"type": "result", "result": run(newProposer, j)})
	}
}

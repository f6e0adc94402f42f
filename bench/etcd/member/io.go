// The encoding of messages, the connections between the members, and the log on disk.
package main

import (
	"bufio"
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

type entry struct {
	Term, Index uint64
	Data        []byte
}

// A message has the fields that this driver needs. Unlike with protobuf, decoding it copies no data.
type message struct {
	Type, To, From, Term, LogTerm, Index, Commit, RejectHint uint64
	Reject                                                   bool
	Context                                                  []byte
	Entries                                                  []entry
}

func (m *message) numbers() [8]*uint64 {
	return [...]*uint64{&m.Type, &m.To, &m.From, &m.Term, &m.LogTerm, &m.Index, &m.Commit, &m.RejectHint}
}

// encode overwrites a buffer with the length of the message and its fields.
func (m *message) encode(buffer []byte) []byte {
	buffer = append(buffer[:0], 0, 0, 0, 0, 0)
	if m.Reject {
		buffer[lengthBytes] = 1
	}
	for _, number := range m.numbers() {
		buffer = binary.AppendUvarint(buffer, *number)
	}
	buffer = append(binary.AppendUvarint(buffer, uint64(len(m.Context))), m.Context...)
	for _, e := range m.Entries {
		buffer = binary.AppendUvarint(binary.AppendUvarint(buffer, e.Term), e.Index)
		buffer = append(binary.AppendUvarint(buffer, uint64(len(e.Data))), e.Data...)
	}
	binary.LittleEndian.PutUint32(buffer, uint32(len(buffer)-lengthBytes))
	return buffer
}

// decode takes the bytes after the length.
func decode(frame []byte) *message {
	m, rest := &message{Reject: frame[0] == 1}, frame[1:]
	number := func() uint64 {
		value, size := binary.Uvarint(rest)
		rest = rest[size:]
		return value
	}
	bytes := func() (taken []byte) {
		if size := number(); size > 0 {
			taken, rest = rest[:size], rest[size:]
		}
		return taken
	}
	for _, field := range m.numbers() {
		*field = number()
	}
	m.Context = bytes()
	for len(rest) > 0 {
		m.Entries = append(m.Entries, entry{number(), number(), bytes()})
	}
	return m
}

type network struct {
	// It has room for all messages in flight, so two members never block each other's writes.
	inbox  chan *message
	peers  map[uint64]net.Conn
	buffer []byte
}

// connect returns when all other members listen.
func connect(self uint64, addresses map[uint64]string) *network {
	n := &network{inbox: make(chan *message, 16*maxInflight), peers: map[uint64]net.Conn{}}
	listener, err := net.Listen("tcp", addresses[self])
	check(err)
	go func() {
		for {
			connection, err := listener.Accept()
			check(err)
			go n.receive(connection)
		}
	}()
	deadline := time.Now().Add(time.Minute)
	for id, address := range addresses {
		for id != self && n.peers[id] == nil {
			if n.peers[id], err = net.Dial("tcp", address); err != nil && time.Now().Before(deadline) {
				time.Sleep(10 * time.Millisecond)
			} else {
				check(err)
			}
		}
	}
	return n
}

func (n *network) receive(connection net.Conn) {
	reader := bufio.NewReaderSize(connection, 16<<10)
	for length := make([]byte, lengthBytes); ; {
		if _, err := io.ReadFull(reader, length); err != nil {
			return
		}
		frame := make([]byte, binary.LittleEndian.Uint32(length))
		if _, err := io.ReadFull(reader, frame); err != nil {
			return
		}
		n.inbox <- decode(frame)
	}
}

// send drops the message if the peer has ended. The benchmark notices that by itself.
func (n *network) send(m *message) {
	n.buffer = m.encode(n.buffer)
	_, _ = n.peers[m.To].Write(n.buffer)
}

const logBytes = 64 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A diskLog is a file that was filled with zeros, so a write changes no metadata. At its end, it starts again at the beginning. A real
// service would need a snapshot before that.
type diskLog struct {
	file   *os.File
	offset int64
	buffer []byte
}

func createLog(path string) *diskLog {
	zeroed, err := os.Create(path)
	check(err)
	// Larger writes would give the page cache larger pages, which make each small write dearer.
	for page, written := make([]byte, 4096), 0; written < logBytes; written += len(page) {
		_, err = zeroed.Write(page)
		check(err)
	}
	check(zeroed.Sync())
	check(zeroed.Close())
	file, err := os.OpenFile(path, os.O_WRONLY|syscall.O_DSYNC, 0)
	check(err)
	return &diskLog{file: file}
}

// write returns when the term, the vote and the entries are on the disk, with a checksum.
func (l *diskLog) write(term, vote uint64, entries []entry) {
	l.buffer = (&message{Term: term, To: vote, Entries: entries}).encode(l.buffer)
	l.buffer = binary.LittleEndian.AppendUint32(l.buffer, crc32.Checksum(l.buffer, castagnoli))
	if l.offset+int64(len(l.buffer)) > logBytes {
		l.offset = 0
	}
	_, err := l.file.WriteAt(l.buffer, l.offset)
	check(err)
	l.offset += int64(len(l.buffer))
}

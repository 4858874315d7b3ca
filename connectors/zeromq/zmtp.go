package zeromq

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

// This file is ZMTP 3.0 (https://rfc.zeromq.org/spec/23) without its security mechanisms.

// The socket types.
const (
	kindPull = "PULL"
	kindPush = "PUSH"
	kindSub  = "SUB"
	kindPub  = "PUB"
	kindRep  = "REP"
	kindReq  = "REQ"
)

// partners has the socket types that can be connected.
var partners = map[string][]string{
	kindPull: {kindPush}, kindPush: {kindPull},
	kindSub: {kindPub, "XPUB"}, kindPub: {kindSub, "XSUB"},
	kindRep: {kindReq, "DEALER"}, kindReq: {kindRep, "ROUTER"},
}

const (
	flagMore    = 1
	flagLong    = 2
	flagCommand = 4

	greetingSize = 64
	// maxHandshake bounds the metadata of a peer.
	maxHandshake = 64 << 10
	// maxFrames bounds the frames of a message, which may be empty.
	maxFrames = 1024
	// readAhead is the buffer of a connection.
	readAhead = 32 << 10
)

var errTooLarge = errors.New("the peer sends a message that is too large")

// handshake greets the peer and checks that the socket types are compatible.
func handshake(conn net.Conn, reader *bufio.Reader, kind string) error {
	_ = conn.SetDeadline(time.Now().Add(answerTimeout))
	var greeting [greetingSize]byte
	greeting[0], greeting[9], greeting[10] = 0xff, 0x7f, 3
	copy(greeting[12:], "NULL")

	ready := append([]byte("\x05READY\x0bSocket-Type"), 0, 0, 0, byte(len(kind)))
	ready = append(ready, kind...)
	if _, err := conn.Write(appendFrame(greeting[:], flagCommand, ready)); err != nil {
		return err
	}

	if _, err := io.ReadFull(reader, greeting[:]); err != nil {
		return fmt.Errorf("no greeting: %w", err)
	}

	mechanism := string(bytes.TrimRight(greeting[12:32], "\x00"))
	switch {
	case greeting[0] != 0xff || greeting[9]&1 == 0:
		return errors.New("the peer does not speak ZeroMQ")
	case greeting[10] < 3:
		return errors.New("the peer is older than ZeroMQ 4")
	case mechanism != "NULL":
		return fmt.Errorf("the peer wants %s security, which is not supported", mechanism)
	}

	flags, command, err := readFrame(reader, maxHandshake)
	if err != nil {
		return fmt.Errorf("no handshake: %w", err)
	}

	name, body := splitCommand(command)
	if flags&flagCommand == 0 || name != "READY" {
		return fmt.Errorf("the peer refuses the connection: %s %q", name, body)
	}

	peer := socketType(body)
	if !slices.Contains(partners[kind], peer) {
		return fmt.Errorf("the peer is a %s socket, which can't talk to %s", peer, kind)
	}

	return conn.SetDeadline(time.Time{})
}

// splitCommand returns the name of a command and what follows it.
func splitCommand(command []byte) (name string, body []byte) {
	if len(command) == 0 || len(command) <= int(command[0]) {
		return "", nil
	}

	end := 1 + int(command[0])
	return string(command[1:end]), command[end:]
}

// socketType returns this property of a peer, or "".
func socketType(properties []byte) string {
	for len(properties) > 0 {
		name, rest := splitCommand(properties)
		if len(rest) < 4 {
			return ""
		}

		size := binary.BigEndian.Uint32(rest)
		rest = rest[4:]
		if uint64(size) > uint64(len(rest)) {
			return ""
		}

		if strings.EqualFold(name, "Socket-Type") {
			return string(rest[:size])
		}

		properties = rest[size:]
	}

	return ""
}

// appendFrame appends a frame as it is sent.
func appendFrame(dst []byte, flags byte, body []byte) []byte {
	if len(body) > 0xff {
		dst = binary.BigEndian.AppendUint64(append(dst, flags|flagLong), uint64(len(body)))
	} else {
		dst = append(dst, flags, byte(len(body)))
	}

	return append(dst, body...)
}

// frameBody returns the body of the first frame.
func frameBody(frames []byte) []byte {
	if frames[0]&flagLong != 0 {
		return frames[9:][:binary.BigEndian.Uint64(frames[1:])]
	}

	return frames[2:][:frames[1]]
}

// readFrame reads a frame of at most limit bytes. It takes memory only for what has arrived.
func readFrame(reader *bufio.Reader, limit int64) (flags byte, body []byte, err error) {
	if flags, err = reader.ReadByte(); err != nil {
		return 0, nil, err
	}

	var size [8]byte
	digits := size[7:]
	if flags&flagLong != 0 {
		digits = size[:]
	}

	if _, err := io.ReadFull(reader, digits); err != nil {
		return 0, nil, err
	}

	length := binary.BigEndian.Uint64(size[:])
	if length > uint64(limit) {
		return 0, nil, fmt.Errorf("%w: a frame has %d bytes, and the limit is %d", errTooLarge, length, limit)
	}

	if length <= readAhead {
		body = make([]byte, length)
		_, err = io.ReadFull(reader, body)
		return flags, body, err
	}

	var buffer bytes.Buffer
	_, err = io.CopyN(&buffer, reader, int64(length))
	return flags, buffer.Bytes(), err
}

// readMessage reads the frames of a message. Commands, such as heartbeats, may come before and between
// them.
func readMessage(reader *bufio.Reader, limit int64, handleCommand func(command []byte) error) (frames [][]byte, err error) {
	for len(frames) < maxFrames {
		flags, body, err := readFrame(reader, limit)
		if err != nil {
			return nil, err
		}

		if flags&flagCommand != 0 {
			if err := handleCommand(body); err != nil {
				return nil, err
			}

			continue
		}

		frames = append(frames, body)
		limit -= int64(len(body))
		if flags&flagMore == 0 {
			return frames, nil
		}
	}

	return nil, fmt.Errorf("a message has more than %d frames", maxFrames)
}

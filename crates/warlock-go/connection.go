package warlock

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// inlineBytesMax is how many unanswered bytes fit into the buffers of any socket. Up to this
	// limit a write cannot block, so the caller makes it.
	inlineBytesMax = 8 << 10
	chunkBytes     = 64 << 10
)

var errHungUp = errors.New("the node has closed the connection")

// A connection pipelines the requests of many goroutines. Requests that arrive during a write share
// the next one. A caller that is alone reads its own reply, and so wakes no thread. At other times
// one goroutine reads, and wakes each caller when its replies are complete.
type connection struct {
	endpoint endpoint
	login    login
	protocol protocol
	socket   net.Conn
	stream   io.ReadWriter // The socket, or TLS over it.
	closed   chan struct{}
	callers  atomic.Int32
	greeted  atomic.Int64 // The instant of the last HELLO.
	// silence counts ticks and not time, so a pause of this process does not blame the node.
	silence atomic.Int64

	// The input buffers, which only the reader uses. The preview decodes what has arrived, and so
	// cannot block.
	input, preview *bufio.Reader
	arrived        bytes.Reader

	mutex                     sync.Mutex
	pending                   []*request
	output, spare             []byte
	queued, written, answered int64 // Offsets in the stream of requests.
	isWriting, isTimed        bool
	isDraining                bool
	reader                    reader
	err                       error
}

// reader tells who reads from a connection. While a request is pending, somebody does.
type reader int

const (
	goroutineReads reader = iota
	nobodyReads
	callerReads
	callerIsInterrupted
)

// A request is a batch of commands that waits for its replies.
type request struct {
	replies    []any // The capacity is the number of commands.
	end        int64
	silenceMax time.Duration
	done       chan struct{}
	err        error
}

// start begins to read, once the stream is ready.
func (c *connection) start() {
	c.input, c.preview = bufio.NewReaderSize(c, lineBytesMax), bufio.NewReader(&c.arrived)
	go c.receive()
}

// roundTrip sends commands in one piece, and returns their replies. The connection fails if they
// are its oldest request and the node is silent for silenceMax.
func (c *connection) roundTrip(
	ctx context.Context, silenceMax time.Duration, commands ...command,
) (replies []any, wasSent bool, err error) {
	isShared := c.callers.Add(1) > 1
	defer c.callers.Add(-1)
	r := &request{
		replies: make([]any, 0, len(commands)), silenceMax: silenceMax, done: make(chan struct{}),
	}
	mustWrite, mustRead, err := c.enqueue(r, commands)
	if err != nil {
		return nil, false, err
	}
	if mustWrite {
		if isShared {
			runtime.Gosched() // Goroutines that are ready add their requests to this write.
		}
		c.flush(true)
	}
	if mustRead {
		c.receiveAsCaller(ctx)
	}
	select {
	case <-r.done:
		return r.replies, true, r.err
	case <-ctx.Done():
		return nil, true, ctx.Err()
	}
}

func (c *connection) enqueue(r *request, commands []command) (mustWrite, mustRead bool, err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.err != nil {
		return false, false, c.err
	}
	before := len(c.output)
	for _, command := range commands {
		c.output = command.appendTo(c.output)
	}
	c.queued += int64(len(c.output) - before)
	if r.end, c.pending = c.queued, append(c.pending, r); len(c.pending) == 1 {
		c.silence.Store(0)
	}
	if !c.isTimed {
		c.isTimed = true
		time.AfterFunc(tick, c.onTick)
	}
	if mustRead = c.reader == nobodyReads; mustRead {
		c.reader = callerReads
	}
	mustWrite, c.isWriting = !c.isWriting, true
	return mustWrite, mustRead, nil
}

// flush writes until the output is empty. A caller makes one write that cannot block, and leaves
// any other to a goroutine.
func (c *connection) flush(isCaller bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for isFirst := true; len(c.output) > 0 && c.err == nil; isFirst = false {
		if isCaller && (!isFirst || c.queued-c.answered > inlineBytesMax) {
			go c.flush(false)
			return
		}
		batch := c.output
		c.output, c.spare = c.spare, nil
		for rest := batch; len(rest) > 0 && c.err == nil; {
			rest = rest[c.writeChunkLocked(rest):]
		}
		if cap(batch) <= chunkBytes {
			c.spare = batch[:0]
		}
	}
	c.isWriting = false
}

func (c *connection) writeChunkLocked(data []byte) int {
	if len(data) > chunkBytes {
		data = data[:chunkBytes]
	}
	c.mutex.Unlock()
	count, err := c.stream.Write(data)
	c.mutex.Lock()
	if err != nil {
		c.closeLocked(err)
	} else if len(c.pending) > 0 && c.pending[0].end > c.written {
		c.silence.Store(0) // The node cannot answer a request that it is still receiving.
	}
	c.written += int64(count)
	return count
}

// onTick checks for silence, and leaves a longer wait to a goroutine. A caller can then follow its
// context, and the end of an idle connection is noticed before a command is in doubt.
func (c *connection) onTick() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.reader == nobodyReads {
		c.reader = goroutineReads
		go c.receive()
	} else if c.reader == callerReads {
		c.reader = callerIsInterrupted
		_ = c.socket.SetReadDeadline(time.Unix(1, 0)) // Only a closed socket refuses that.
	}
	if len(c.pending) == 0 {
		c.isTimed = false
	} else if limit := c.pending[0].silenceMax; c.silence.Add(int64(tick)) > int64(limit) {
		limit = limit.Round(time.Millisecond)
		c.closeLocked(fmt.Errorf("no answer within %v: %w", limit, os.ErrDeadlineExceeded))
	} else {
		time.AfterFunc(tick, c.onTick)
	}
}

// Read counts all received bytes as a sign of life, also in the middle of a long reply.
func (c *connection) Read(buffer []byte) (int, error) {
	count, err := c.stream.Read(buffer)
	if count > 0 {
		c.silence.Store(0)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errHungUp
	}
	return count, err
}

// receiveAsCaller waits for bytes until the next tick, and delivers the replies that are complete.
// A goroutine reads any others.
func (c *connection) receiveAsCaller(ctx context.Context) {
	if end, ok := ctx.Deadline(); !ok || time.Until(end) > tick {
		if err := c.deliverArrived(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			c.close(err)
		}
	}
	if !c.stopReading() {
		go c.receive()
	}
}

func (c *connection) deliverArrived() error {
	if _, err := c.input.Peek(1); err != nil {
		return err
	}
	arrived, _ := c.input.Peek(c.input.Buffered())
	c.arrived.Reset(arrived)
	for c.preview.Reset(&c.arrived); c.input.Buffered() > 0; {
		reply, err := readReply(c.preview, 0)
		if err != nil {
			return nil // The goroutine waits for the rest, or finds the error again.
		}
		_, _ = c.input.Discard(c.input.Buffered() - c.arrived.Len() - c.preview.Buffered())
		if err := c.deliver(reply); err != nil {
			return err
		}
	}
	return nil
}

// receive delivers replies and pushes until the connection closes, or no more are expected.
func (c *connection) receive() {
	for {
		reply, err := readReply(c.input, 0)
		if err == nil {
			err = c.deliver(reply)
		}
		if err != nil {
			c.close(err)
			return
		} else if c.input.Buffered() == 0 && c.stopReading() {
			return
		}
	}
}

// stopReading returns false if a goroutine must go on reading. Without a tick to come, nobody would
// notice the end of the connection.
func (c *connection) stopReading() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.reader == callerIsInterrupted {
		_ = c.socket.SetReadDeadline(time.Time{})
	}
	c.reader = goroutineReads
	if len(c.pending) == 0 && c.input.Buffered() == 0 && c.protocol.onPush == nil && c.isTimed {
		c.reader = nobodyReads
	}
	return c.reader == nobodyReads
}

func (c *connection) deliver(reply any) error {
	if message, isPush := reply.(push); isPush && c.protocol.onPush != nil {
		c.protocol.onPush(message)
		return nil
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if len(c.pending) == 0 {
		// A node that refuses a connection says why before any request.
		if err := errorOf(reply); err != nil {
			return err
		}
		return errProtocol
	}
	r := c.pending[0]
	if r.replies = append(r.replies, reply); len(r.replies) == cap(r.replies) {
		c.pending[0], c.pending, c.answered = nil, c.pending[1:], r.end
		close(r.done)
	}
	if c.isDraining && len(c.pending) == 0 {
		return net.ErrClosed
	}
	return nil
}

// drain closes the connection once all requests have their replies.
func (c *connection) drain() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.isDraining = true; len(c.pending) == 0 {
		c.closeLocked(net.ErrClosed)
	}
}

// close fails all requests with the error.
func (c *connection) close(err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.closeLocked(err)
}

func (c *connection) closeLocked(err error) {
	if c.err != nil {
		return
	}
	for _, r := range c.pending {
		r.err = err
		close(r.done)
	}
	c.err, c.pending, c.output = err, nil, nil
	close(c.closed)
	c.socket.Close()
}

// failure returns why the connection has closed, or nil while it is open.
func (c *connection) failure() error {
	select {
	case <-c.closed:
		return c.err
	default:
		return nil
	}
}

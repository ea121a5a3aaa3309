package warlock

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// pipe returns a connection and its other end. A write lasts until the other end has read it.
func pipe(t *testing.T) (*connection, net.Conn) {
	near, far := net.Pipe()
	c := &connection{socket: near, stream: near, closed: make(chan struct{})}
	t.Cleanup(func() { c.close(net.ErrClosed) })
	c.start()
	return c, far
}

func TestRequestsDuringAWriteShareTheNextOne(t *testing.T) {
	c, far := pipe(t)
	matches := make(chan bool)
	send := func(value string, count int) {
		go func() {
			replies, _, err := c.roundTrip(background, testTimeout, command{value})
			matches <- err == nil && replies[0] == value
		}()
		eventually(t, func() bool {
			c.mutex.Lock()
			defer c.mutex.Unlock()
			return len(c.pending) == count && (count > 1 || len(c.output) == 0)
		})
	}
	for count := 1; count <= 10; count++ {
		send(decimal(int64(count)), count)
	}
	input, replies := bufio.NewReader(far), ""
	for count := 1; count <= 10; count++ {
		replies += "+" + text(element(must(readReply(input, 0)), 0)) + "\r\n"
		equal(t, input.Buffered() == 0, count == 1 || count == 10)
	}
	must(far.Write([]byte(replies)))
	for count := 1; count <= 10; count++ {
		equal(t, <-matches, true)
	}
}

// callAlone sends a command, and returns once its caller reads the connection itself.
func callAlone(t *testing.T, ctx context.Context, c *connection, far net.Conn) <-chan any {
	input := bufio.NewReader(far)
	for began := time.Now(); time.Since(began) < testTimeout; {
		result := make(chan any, 1)
		go func() {
			if replies, _, err := c.roundTrip(ctx, testTimeout, command{"PING"}); err != nil {
				result <- err
			} else {
				result <- replies[0]
			}
		}()
		must(readReply(input, 0))
		if readerOf(c) == callerReads {
			return result
		}
		must(far.Write([]byte("+PONG\r\n")))
		equal(t, <-result, "PONG")
	}
	t.Fatal("no caller has read its own reply")
	return nil
}

func readerOf(c *connection) reader {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.reader
}

func TestACallerThatReadsTakesAReplyInPieces(t *testing.T) {
	c, far := pipe(t)
	const reply = "*2\r\n$4\r\na\r\nb\r\n:7\r\n"
	for cut := 1; cut < len(reply); cut++ {
		result := callAlone(t, background, c, far)
		must(far.Write([]byte(reply[:cut])))
		must(far.Write([]byte(reply[cut:])))
		equal(t, fmt.Sprint(<-result), "[a\r\nb 7]")
	}
}

func TestACallerThatReadsFollowsItsContext(t *testing.T) {
	c, far := pipe(t)
	const reply = "$2\r\nab\r\n"
	for _, cut := range []int{0, 5} {
		ctx, cancel := context.WithCancel(background)
		result := callAlone(t, ctx, c, far)
		if cut > 0 {
			must(far.Write([]byte(reply[:cut])))
		}
		cancel()
		equal(t, <-result, context.Canceled)
		must(far.Write([]byte(reply[cut:])))
	}
	result := callAlone(t, background, c, far)
	must(far.Write([]byte("+mine\r\n")))
	equal(t, <-result, "mine")

	// No caller is left to find the end of the connection.
	far.Close()
	eventually(t, func() bool { return c.failure() == errHungUp })
}

// serve returns the address of a server that gives one reply to every command.
func serve(t *testing.T, reply string) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
			for input := bufio.NewReader(socket); second(readReply(input, 0)) == nil; {
				socket.Write([]byte(reply))
			}
			socket.Close()
		}
	}()
	return listener.Addr().String()
}

func TestAServerThatCannotBeUsedIsNamed(t *testing.T) {
	for reply, advice := range map[string]string{
		"*2\r\n+cluster_id\r\n+a\r\n":                           "needs Warlock 0.7.0",
		"*4\r\n+cluster_id\r\n+a\r\n+feature_version\r\n:6\r\n": "needs Warlock 0.7.0",
		"-ERR Syntax error\r\n":                                 "is not a node of Warlock",
		"HTTP/1.1 400 Bad Request\r\n":                          "use the client port",
	} {
		_, err := Connect(background, []string{serve(t, reply)}, WithTimeout(testTimeout))
		expect(t, err, ErrRejected)
		equal(t, strings.Contains(err.Error(), advice), true)
	}
}

func TestAWriteThatBlocksHoldsUpNoCancelledCaller(t *testing.T) {
	c, _ := pipe(t)
	ctx, cancel := context.WithCancel(background)
	cancel()
	_, wasSent, err := c.roundTrip(ctx, tick, command{strings.Repeat("a", inlineBytesMax)})
	equal(t, wasSent && err == context.Canceled, true)
	<-c.closed
	equal(t, isTimeout(c.failure()), true)
	_, wasSent, _ = c.roundTrip(background, tick, command{"PING"})
	equal(t, wasSent, false)
}

package warlock

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

const (
	lookEvery    = 100 * time.Millisecond
	lineBytesMax = 64 << 10
)

// A socket waits in short steps, so that a context can end a call without a goroutine. It counts
// the steps and not the time, so a pause of this process does not look like a silent node.
type socket struct {
	net.Conn
	patience  time.Duration // The silence that is a failure.
	interrupt func() error  // Asked after each step.
	hasFailed bool
}

func (s *socket) Read(buffer []byte) (int, error) { return s.transfer(s.Conn.Read, buffer) }

func (s *socket) Write(buffer []byte) (done int, err error) {
	for count := 0; done < len(buffer) && err == nil; done += count {
		count, err = s.transfer(s.Conn.Write, buffer[done:])
	}
	return done, err
}

func (s *socket) transfer(move func([]byte) (int, error), buffer []byte) (count int, err error) {
	defer func() { s.hasFailed = s.hasFailed || err != nil }()
	for silence := time.Duration(0); silence < s.patience; silence += lookEvery {
		if err := s.SetDeadline(time.Now().Add(lookEvery)); err != nil {
			return 0, err
		}
		if count, err := move(buffer); !errors.Is(err, os.ErrDeadlineExceeded) {
			return count, err
		} else if count > 0 {
			return count, nil
		}
		if err := s.interrupt(); err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("no answer within %v: %w", s.patience, os.ErrDeadlineExceeded)
}

// A connection speaks RESP2, and is used by one goroutine at a time.
type connection struct {
	*socket
	node, target   string // The node as it was named, and the address that this name led to.
	login          login
	began, greeted time.Time
	output         io.Writer
	input          *bufio.Reader
}

func newConnection(node, target string, socket *socket, login login) *connection {
	var stream io.ReadWriter = socket
	if login.tls != nil {
		config := login.tls.Clone()
		if config.ServerName == "" {
			config.ServerName = hostOf(node)
		}
		stream = tls.Client(socket, config)
	}
	now, input := time.Now(), bufio.NewReaderSize(stream, lineBytesMax)
	return &connection{socket, node, target, login, now, now, stream, input}
}

// exchange sends the commands in one piece. It returns the first error among the replies, which in
// a transaction is the cause of the others, or else the last reply.
func (c *connection) exchange(commands ...command) (result any, err error) {
	output := make([]byte, 0, 512)
	for _, command := range commands {
		output = command.appendTo(output)
	}
	if _, err := c.output.Write(output); err != nil {
		return nil, err
	}
	for range commands {
		reply, err := readReply(c.input, 0)
		if errors.Is(err, io.EOF) {
			return nil, errors.New("it closed the connection")
		} else if err != nil {
			return nil, err
		}
		if errorOf(result) == nil {
			result = reply
		}
	}
	return result, nil
}

func hello() command { return command{"HELLO", "2", "IDENTIFY", "warlock-go"} }

// logIn returns the reply to HELLO.
func (c *connection) logIn(name string) (any, error) {
	login, greeting := c.login, append(hello(), "SETNAME", name)
	if login.password != "" && login.user == "" {
		login.user = "default"
	}
	if login.password != "" || login.user != "" && !login.hasCertificate() {
		greeting = append(greeting, "AUTH", login.user, login.password)
	}
	reply, err := c.exchange(greeting)
	switch {
	case err != nil && c.hasFailed:
		return nil, err
	case err != nil && strings.HasSuffix(err.Error(), "tls: access denied"):
		// A node that has just started gets its certificate in a moment.
		return nil, fmt.Errorf("it has no certificate yet; check that the cluster has TLS: %w", err)
	case err != nil && login.tls != nil:
		advice := "check that the cluster has TLS, the CA, and the client certificate"
		return nil, fail(ErrRejected, err, "TLS with %s fails; %s: %v", c.node, advice, err)
	case err != nil:
		return nil, fail(ErrRejected, err, "%s: %v", c.node, err)
	case isError(reply, "NOAUTH"):
		return nil, fail(ErrRejected, errorOf(reply), "%s needs a login: give credentials", c.node)
	case isDenial(reply):
		return nil, fail(ErrRejected, errorOf(reply), "%s: %s", c.node, string(reply.(ServerError)))
	case isError(reply, "ERR Syntax", "ERR unknown"):
		return nil, fail(ErrRejected, nil, "%s is not a node of Warlock", c.node)
	case errorOf(reply) == nil && login.user != "" && text(field(reply, "user")) != login.user:
		advice := "check that the user is on, and that tls-auth-clients-user is CN"
		return nil, fail(ErrRejected, ErrDenied, "the certificate does not log in: %s", advice)
	}
	return reply, errorOf(reply)
}

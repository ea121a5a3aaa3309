package warlock

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

const (
	featureVersion = 7
	// helloInterval is how often a connection in use requests the list of members again.
	helloInterval = 30 * time.Second
)

// A protocol is RESP2 for commands, whose replies keep that form, or RESP3 for a stream.
type protocol struct {
	version string
	onPush  func(push)
}

var resp2 = protocol{version: "2"}

func (p protocol) hello() command { return command{"HELLO", p.version, "IDENTIFY", "warlock-go"} }

// open returns a connection that has logged in at a node of the cluster.
func (d *dialer) open(
	ctx context.Context, to endpoint, protocol protocol, timeout time.Duration,
) (*connection, error) {
	login := d.credentials.current(ctx)
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	socket, err := new(net.Dialer).DialContext(dialing, "tcp", to.address)
	if err != nil {
		return nil, err
	}
	c := &connection{
		endpoint: to, login: login, protocol: protocol, socket: socket, stream: socket,
		closed: make(chan struct{}),
	}
	if login.tls != nil {
		config := login.tls.Clone()
		if config.ServerName == "" {
			config.ServerName = hostOf(to.node)
		}
		secured := tls.Client(socket, config)
		c.stream, err = secured, secured.HandshakeContext(dialing)
	}
	var hello any
	if err == nil {
		c.start()
		hello, err = c.logIn(ctx, d.clientName, timeout)
	}
	if err != nil {
		err = c.explain(err)
	} else {
		err = d.admit(c, hello)
	}
	if err != nil {
		c.close(err)
		return nil, err
	}
	return c, nil
}

// logIn returns the reply to HELLO.
func (c *connection) logIn(ctx context.Context, name string, timeout time.Duration) (any, error) {
	login, hello := c.login, append(c.protocol.hello(), "SETNAME", name)
	if login.password != "" && login.user == "" {
		login.user = "default"
	}
	if login.password != "" || login.user != "" && !login.hasCertificate() {
		hello = append(hello, "AUTH", login.user, login.password)
	}
	c.greeted.Store(int64(now()))
	replies, _, err := c.roundTrip(ctx, timeout, hello)
	if err != nil {
		return nil, err
	}
	reply := replies[0]
	if hasCode(reply, "ERR", "NOPROTO") {
		// A node with too many clients hangs up. Another server stays, and does not know IDENTIFY.
		if _, _, err := c.roundTrip(ctx, timeout, command{"PING"}); err == nil {
			return nil, rejected(nil, "%s is not a node of Warlock: %s", c.endpoint.node, reply)
		}
	}
	if errorOf(reply) == nil && login.user != "" && text(field(reply, "user")) != login.user {
		advice := "check that the user is on, and that tls-auth-clients-user is CN"
		return nil, rejected(ErrDenied, "the certificate does not log in: %s", advice)
	}
	return reply, errorOf(reply)
}

// explain turns a failure of the handshake into ErrRejected if another attempt would not help.
func (c *connection) explain(err error) error {
	node := c.endpoint.node
	var operation *net.OpError
	switch {
	case hasCode(err, "NOAUTH"):
		return rejected(err, "%s needs a login: give credentials", node)
	case isDenial(err):
		return rejected(err, "%s refuses the login: %s", node, detail(err))
	case isRejection(err), errors.As(err, new(ServerError)), isTransportFailure(err):
		return err
	case errors.As(err, &operation) && operation.Err.Error() == "tls: access denied":
		// crypto/tls exports no alerts. A node sends this one until it has its certificate.
		return fmt.Errorf("no certificate yet; check that the cluster has TLS: %w", err)
	case c.login.tls != nil:
		advice := "check that the cluster has TLS, the CA, and the client certificate"
		return rejected(err, "TLS with %s fails; %s: %v", node, advice, err)
	}
	return rejected(err, "%s: %v", node, err)
}

// admit checks a reply to HELLO, and looks up the nodes that it names before they are needed.
func (d *dialer) admit(c *connection, hello any) error {
	if err := d.members.admit(c.endpoint.node, hello, c.login); err != nil {
		return err
	}
	d.names.endpoints(d.members.nodes())
	return nil
}

// roundTrip sends commands on a connection, after a HELLO if the members may have changed.
func (d *dialer) roundTrip(
	ctx context.Context, c *connection, silenceMax time.Duration, commands ...command,
) (replies []any, wasSent bool, err error) {
	last, moment := c.greeted.Load(), now()
	if moment-instant(last) < helloInterval || !c.greeted.CompareAndSwap(last, int64(moment)) {
		return c.roundTrip(ctx, silenceMax, commands...)
	}
	commands = append([]command{c.protocol.hello()}, commands...)
	if replies, wasSent, err = c.roundTrip(ctx, silenceMax, commands...); err != nil {
		return nil, wasSent, err
	}
	_ = d.admit(c, replies[0]) // A node that cannot serve fails the commands too.
	return replies[1:], true, nil
}

func isTransportFailure(err error) bool {
	var operation *net.OpError
	if errors.As(err, &operation) && (operation.Op == "read" || operation.Op == "write") {
		return true
	}
	return isTimeout(err) || errors.Is(err, errHungUp) || errors.Is(err, context.Canceled) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// Package warlock takes fair, fenced locks on a Warlock cluster. It renews them, keeps them through
// failovers, and reports their loss.
//
// Create one Client for a program. All methods are safe for concurrent use, and goroutines exclude
// each other like processes. A lock is reentrant only on request.
package warlock

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// Client is the access to one cluster.
type Client struct {
	ttl, idleMax time.Duration
	// answerTimeout is the least time that a lock request has for an answer, also to its cancellation.
	answerTimeout time.Duration
	ownWaitMax    time.Duration // A longer wait for a lock of this same client is logged.
	reporter      reporter
	cluster       *cluster
	sessions      sync.WaitGroup // The goroutines of all sessions.
	closing       chan struct{}
	closeOnce     sync.Once

	// opening holds one value. The goroutine that has taken it may open a session.
	opening      chan struct{}
	readCommands map[string]bool // Set once, before the first session starts.

	mutex   sync.Mutex
	current *Session
}

type settings struct {
	ttl, timeout time.Duration
	name         string
	credentials  *string
	login        login
	discovers    bool
	hook         func(Event)
}

// Option is a setting of Connect.
type Option func(*settings)

// WithTTL sets how long others wait for the locks of a process that has died. The default is 10 s.
func WithTTL(ttl time.Duration) Option { return func(s *settings) { s.ttl = ttl } }

// WithTimeout sets how long a command is repeated while no node serves. The default is 10 s.
func WithTimeout(timeout time.Duration) Option { return func(s *settings) { s.timeout = timeout } }

// WithName sets what operators see of this client. The default is host:pid.
func WithName(name string) Option { return func(s *settings) { s.name = name } }

// WithCredentials takes the login and TLS from a file of warlock-admin. The file is read again for
// each connection. An empty path is an error.
func WithCredentials(path string) Option { return func(s *settings) { s.credentials = &path } }

// WithLogin sets the user and the password, in place of those in a credentials file.
func WithLogin(user, password string) Option {
	return func(s *settings) { s.login.user, s.login.password = user, password }
}

// WithTLS turns TLS on, in place of the settings in a credentials file. Nil stands for the CAs of
// the system.
func WithTLS(config *tls.Config) Option {
	if config == nil {
		config = &tls.Config{}
	}
	return func(s *settings) { s.login.tls = config }
}

// WithDiscovery sets whether the client learns the other nodes from the given ones, as it does by
// default. Turn that off behind a proxy.
func WithDiscovery(discovers bool) Option { return func(s *settings) { s.discovers = discovers } }

// Connect returns once a node has accepted the login. Each address is host:port. The context limits
// only this call.
func Connect(ctx context.Context, addresses []string, options ...Option) (*Client, error) {
	s := settings{ttl: 10 * time.Second, timeout: 10 * time.Second, discovers: true}
	host, _ := os.Hostname() // Without it, the session's id still keeps owners apart.
	s.name = fmt.Sprintf("%.64s:%d", strings.Map(keepPrintable, host), os.Getpid())
	for _, option := range options {
		option(&s)
	}
	for _, span := range []time.Duration{s.ttl, s.timeout} {
		if span < 100*time.Millisecond || span > 24*time.Hour {
			return nil, invalid("the TTL and the timeout must be from 100ms to 24h, not %v", span)
		}
	}
	if err := checkLabel("the name of a client", s.name); err != nil {
		return nil, err
	}
	cluster, err := newCluster(addresses, s)
	if err != nil {
		return nil, err
	}
	c := &Client{
		ttl: s.ttl, idleMax: time.Minute, answerTimeout: time.Second, cluster: cluster,
		closing: make(chan struct{}), opening: make(chan struct{}, 1),
		ownWaitMax: 5 * time.Second, reporter: reporter{hook: s.hook},
	}
	notify(c.opening)
	cluster.onSilence = func() {
		if session := c.currentSession(); session != nil {
			session.requestRenewal()
		}
	}
	if _, err := cluster.connection(ctx, now()+s.timeout); err != nil {
		cluster.close()
		return nil, err
	}
	return c, nil
}

// Close ends all locks, waits and session keys, and then the client's goroutines. If no node
// answers, it returns nil all the same, and the locks end with the TTL. A hook gets a second for
// its remaining events.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		c.mutex.Lock()
		close(c.closing)
		if c.current != nil {
			c.current.end(shutdown, loss{reason: "the client was closed"})
		}
		c.mutex.Unlock()
		// The limit is long enough to leave a node that hangs, and short enough to exit in an outage.
		limit := time.AfterFunc(longer(2*c.cluster.silence, c.cluster.timeout/4), c.cluster.close)
		c.sessions.Wait()
		limit.Stop()
		c.cluster.close()
		c.reporter.flush(c.answerTimeout)
	})
	return nil
}

// Do executes a data command or a script without a lock. A read is repeated until a node answers,
// and a write is executed exactly once. An argument is a string, a []byte or a number.
//
// A blocking command, such as BLPOP, does not wait: it returns as if its timeout had passed.
func (c *Client) Do(ctx context.Context, name string, arguments ...any) (Reply, error) {
	command, err := commandOf(name, arguments)
	if err != nil {
		return Reply{}, err
	}
	reply, err := c.do(ctx, command)
	if errors.Is(err, ErrLost) {
		reply, err = c.do(ctx, command) // The session had ended, and the command was not executed.
	}
	if err == nil {
		err = errorOf(reply)
	}
	if err != nil {
		return Reply{}, err
	}
	return Reply{reply}, nil
}

func (c *Client) do(ctx context.Context, command command) (any, error) {
	s, err := c.session(ctx, false)
	if err != nil {
		return nil, err
	} else if !c.isRead(command) || command.isBlockingRead() {
		return s.execute(ctx, command) // No command waits inside a call.
	} else if err := s.settle(ctx); err != nil {
		return nil, err
	}
	return c.cluster.query(ctx, command...)
}

// Session returns the session that carries the client's locks, and keeps it open until the client
// is closed. After its loss, the next call opens another.
func (c *Client) Session(ctx context.Context) (*Session, error) { return c.session(ctx, true) }

func (c *Client) session(ctx context.Context, keep bool) (*Session, error) {
	for deadline := now() + c.cluster.timeout; !c.isClosed(); {
		previous := c.currentSession()
		if previous != nil && previous.use(keep) {
			return previous, nil
		}
		if now() >= deadline || !pause(ctx, deadline-now(), c.opening) {
			return nil, c.cluster.interruption(ctx)
		}
		var err error
		if c.currentSession() == previous {
			err = c.openSession(ctx, previous)
		}
		if notify(c.opening); err != nil {
			return nil, err
		}
	}
	return nil, ErrClosed
}

func (c *Client) currentSession() *Session {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.current
}

// openSession may repeat its command: a session whose reply was lost holds nothing, and expires.
func (c *Client) openSession(ctx context.Context, previous *Session) error {
	commands := []command{{"SESSION.OPEN", milliseconds(c.ttl), "NAME", c.cluster.dialer.clientName}}
	if c.readCommands == nil {
		commands = append(commands, command{"LOCK.READCOMMANDS"})
	}
	response, err := c.cluster.send(ctx, commands...)
	if err == nil {
		err = firstError(response.replies)
	}
	if err != nil {
		return err
	}
	if c.readCommands == nil {
		c.readCommands = map[string]bool{}
		for _, name := range list(response.reply()) {
			c.readCommands[strings.ToUpper(text(name))] = true
		}
	}
	session := newSession(c, integer(response.replies[0]), response.sent, previous)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !c.isClosed() {
		c.current = session
		c.sessions.Add(2)
		go session.follow()
		go session.supervise()
	}
	return nil
}

// isRead tells whether the cluster says that a command changes nothing.
func (c *Client) isRead(command command) bool { return c.readCommands[strings.ToUpper(command[0])] }

func (c *Client) isClosed() bool {
	select {
	case <-c.closing:
		return true
	default:
		return false
	}
}

// keepPrintable makes strings.Map drop spaces and all but printable ASCII.
func keepPrintable(character rune) rune {
	if character < '!' || character > '~' {
		return -1
	}
	return character
}

// checkLabel checks a part of the owner of a lock.
func checkLabel(what, label string) error {
	if label == "" || len(label) > 200 || strings.Map(keepPrintable, label) != label {
		return invalid("%s must be 1 to 200 printable ASCII characters without spaces", what)
	}
	return nil
}

// Package warlock takes fair, fenced locks on a Warlock cluster. It renews them, keeps them through
// failovers, and reports their loss.
//
// Create one Client for a program. All methods are safe for concurrent use, and goroutines exclude
// each other like processes. Locks are not reentrant.
package warlock

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"regexp"
	"sync"
	"time"
)

// Client is the access to one cluster.
type Client struct {
	ttl, idleMax time.Duration
	cluster      *cluster
	lanes        *lanes
	opening      turns
	goroutines   sync.WaitGroup
	closing      chan struct{}
	closeOnce    sync.Once

	mutex   sync.Mutex
	current *Session
}

type settings struct {
	ttl, timeout      time.Duration
	name, credentials string
	login             login
	discovers         bool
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
// each connection.
func WithCredentials(path string) Option { return func(s *settings) { s.credentials = path } }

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
	s.name = fmt.Sprintf("%.64s:%d", unprintable.ReplaceAllString(host, ""), os.Getpid())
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
	if _, err := cluster.query(ctx, hello()...); err != nil {
		cluster.close()
		return nil, err
	}
	return &Client{
		ttl: s.ttl, idleMax: time.Minute, cluster: cluster, lanes: newLanes(cluster),
		opening: make(turns, 1), closing: make(chan struct{}),
	}, nil
}

// Close ends all locks, waits and session keys, and then the client's goroutines. If no node
// answers, it returns nil all the same, and the locks end with the TTL.
func (c *Client) Close() error {
	c.closeOnce.Do(func() {
		c.mutex.Lock()
		close(c.closing)
		if c.current != nil {
			c.current.end("the client was closed")
		}
		c.mutex.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), c.cluster.farewell())
		defer cancel()
		c.lanes.close(ctx)
		c.goroutines.Wait()
		c.cluster.close()
	})
	return nil
}

// Session returns the session that carries the client's locks, and keeps it open until the client
// is closed. After its loss, the next call opens another.
func (c *Client) Session(ctx context.Context) (*Session, error) { return c.session(ctx, true) }

func (c *Client) session(ctx context.Context, keep bool) (*Session, error) {
	began := time.Now()
	if err := c.opening.take(ctx); err != nil {
		return nil, err
	}
	defer c.opening.give()
	for !c.isClosed() {
		// Only the goroutine with the turn changes this field.
		if c.current != nil && c.current.use(keep) {
			return c.current, nil
		}
		if time.Since(began) > c.cluster.timeout {
			return nil, fail(ErrUnavailable, nil, "no session was opened in time")
		}
		// A session whose reply was lost holds nothing, and ends by itself.
		id, sent, err := c.cluster.openSession(ctx, c.ttl, c.cluster.name)
		if err != nil {
			return nil, err
		}
		session, err := newSession(c, id, sent)
		if err != nil {
			return nil, err
		}
		c.start(session)
	}
	return nil, ErrClosed
}

func (c *Client) start(session *Session) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.isClosed() {
		return
	}
	c.current = session
	for _, job := range []func(){session.keep, session.watch, session.listen, session.audit} {
		c.goroutines.Add(1)
		go func(job func()) {
			defer c.goroutines.Done()
			job()
		}(job)
	}
}

func (c *Client) isClosed() bool {
	select {
	case <-c.closing:
		return true
	default:
		return false
	}
}

var unprintable = regexp.MustCompile(`[^!-~]`)

// checkLabel checks a part of the owner of a lock.
func checkLabel(what, label string) error {
	if label == "" || len(label) > 200 || unprintable.MatchString(label) {
		return invalid("%s must be 1 to 200 printable ASCII characters without spaces", what)
	}
	return nil
}

package warlock

import (
	"context"
	"math/rand"
	"net"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The cluster recognizes a late duplicate of a lock request only after the lesser time.
	patienceMin, patienceMax = 500 * time.Millisecond, 2 * time.Second
	backoffMin, backoffMax   = 20 * time.Millisecond, 250 * time.Millisecond
	greetEvery               = 2 * time.Second
	callsMax                 = 32
	finalUnknown             = "UNKNOWN repeating cannot tell"
)

// cluster sends commands that do no harm twice to one node after the other, until one answers.
type cluster struct {
	name              string
	timeout, patience time.Duration
	logins            *logins
	members           *members
	turns             turns
	isClosed          atomic.Bool

	mutex sync.Mutex
	idle  []*connection
}

type answer struct {
	reply      any
	sent       time.Time // A moment before the attempt that has this reply.
	wasUnknown bool      // Whether an attempt without a reply may have been executed.
}

func newCluster(addresses []string, s settings) (c *cluster, err error) {
	c = &cluster{name: s.name, timeout: s.timeout, turns: make(turns, callsMax)}
	// A renewal has time to try several nodes.
	c.patience = longer(patienceMin, shorter(patienceMax, shorter(s.ttl/8, s.timeout/4)))
	if c.members, err = newMembers(addresses, s.discovers); err != nil {
		return nil, err
	}
	c.logins, err = newLogins(s.credentials, s.login)
	return c, err
}

// farewell is long enough to leave a node that hangs, and short enough to exit during an outage.
func (c *cluster) farewell() time.Duration { return longer(2*c.patience, c.timeout/4) }

// query returns the reply to one command, or its error reply as an error.
func (c *cluster) query(ctx context.Context, words ...string) (any, error) {
	answer, err := c.call(ctx, words)
	if err != nil {
		return nil, err
	}
	return answer.reply, errorOf(answer.reply)
}

func (c *cluster) openSession(
	ctx context.Context, ttl time.Duration, name string,
) (id string, sent time.Time, err error) {
	milliseconds := (ttl + time.Millisecond - 1).Milliseconds()
	answer, err := c.call(ctx, command{"SESSION.OPEN", decimal(milliseconds), "NAME", name})
	if err == nil {
		err = errorOf(answer.reply)
	}
	return decimal(integer(answer.reply)), answer.sent, err
}

// call repeats one command or transaction until it has a reply, which may be an error.
func (c *cluster) call(ctx context.Context, commands ...command) (answer, error) {
	deadline := time.Now().Add(c.timeout)
	if err := c.turns.take(ctx); err != nil {
		return answer{}, err
	}
	defer c.turns.give()
	return c.repeat(ctx, deadline, commands...)
}

// repeat is call without the wait for a turn. The answer has wasUnknown also with an error.
func (c *cluster) repeat(ctx context.Context, end time.Time, commands ...command) (answer, error) {
	var result answer
	var failed failures
	latest, patience := end, c.patience
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(end) {
		latest = deadline
	}
	for backoff := backoffMin; ; backoff = shorter(2*backoff, backoffMax) {
		nodes := c.members.nodes()
		for index, node := range nodes {
			if err := c.interruption(ctx); err != nil {
				return result, failed.error(err)
			}
			// A node that hangs must leave time for the next one.
			allowed := longer(patienceMin, shorter(patience, time.Until(latest)/2))
			err := c.attempt(ctx, node, allowed, commands, &result)
			if err == nil {
				return result, nil
			}
			if err := c.interruption(ctx); err != nil {
				return result, failed.error(err)
			}
			failed.note(node, err)
			c.members.prefer(nodes[(index+1)%len(nodes)])
			if time.Now().After(end) {
				return result, failed.error(nil)
			}
		}
		if failed.areAll(isRejection) {
			return result, failed.error(nil)
		}
		if failed.areAll(func(err error) bool { return isTimeout(err) || isRejection(err) }) {
			// The nodes may be far away, or delay logins after wrong ones.
			patience = shorter(4*patience, c.timeout)
		}
		pause(ctx, backoff/2+time.Duration(rand.Int63n(int64(backoff/2))), nil)
	}
}

func (c *cluster) interruption(ctx context.Context) error {
	if c.isClosed.Load() {
		return ErrClosed
	}
	return ctx.Err()
}

func (c *cluster) attempt(
	ctx context.Context, node string, patience time.Duration, commands []command, result *answer,
) error {
	link, err := c.borrow(ctx, node, patience)
	if err != nil {
		return err
	}
	result.sent = time.Now()
	reply, err := link.exchange(commands...)
	if err == nil && !isError(reply, finalUnknown) &&
		isError(reply, "UNKNOWN ", "TRYAGAIN ", "CLUSTERDOWN ", "LOADING ") {
		err = errorOf(reply)
	}
	if err != nil {
		result.wasUnknown = result.wasUnknown || !isError(reply, "CLUSTERDOWN ", "LOADING ")
		c.discard(ctx, link)
		return err
	}
	result.reply = reply
	c.members.prefer(node)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	mayBeInTransaction := len(commands) > 1 && errorOf(reply) != nil
	if mayBeInTransaction || c.isClosed.Load() {
		link.Close()
	} else {
		link.interrupt = nil // It would keep the caller's context alive.
		c.idle = append(c.idle, link)
	}
	return nil
}

func (c *cluster) borrow(
	ctx context.Context, node string, patience time.Duration,
) (*connection, error) {
	for link := c.takeIdle(); link != nil; link = c.takeIdle() {
		if !c.members.leadsTo(link, node) {
			link.Close()
			continue
		}
		link.patience, link.interrupt = patience, func() error { return c.interruption(ctx) }
		if time.Since(link.greeted) < greetEvery {
			return link, nil
		}
		// This finds new members, and a connection that has ended before a command is in doubt.
		link.greeted = time.Now()
		reply, err := link.exchange(hello())
		if err == nil && c.members.admit(node, reply, link.login) == nil {
			return link, nil
		}
		if isTimeout(err) {
			c.discard(ctx, link)
			return nil, err
		}
		link.Close()
	}
	return c.connect(ctx, node, patience)
}

// connect returns a new connection that has logged in, at any address of the node's name.
func (c *cluster) connect(
	ctx context.Context, node string, patience time.Duration,
) (*connection, error) {
	host, port, _ := net.SplitHostPort(node)
	lookup, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	targets, err := net.DefaultResolver.LookupHost(lookup, host)
	for index, address := range targets {
		targets[index] = net.JoinHostPort(address, port)
	}
	sort.SliceStable(targets, func(a, b int) bool {
		return c.members.failedAt(targets[a]).Before(c.members.failedAt(targets[b]))
	})
	for _, target := range targets {
		link, failure := c.open(ctx, node, target, patience)
		if failure == nil || ctx.Err() != nil {
			return link, failure
		}
		c.members.suspect(target)
		// A node that may still answer counts most, and an address without a node least.
		if err == nil || isDown(err) || isRejection(err) && !isDown(failure) {
			err = failure
		}
	}
	return nil, err
}

func (c *cluster) open(
	ctx context.Context, node, target string, patience time.Duration,
) (*connection, error) {
	raw, err := (&net.Dialer{Timeout: patience}).DialContext(ctx, "tcp", target)
	if err != nil {
		return nil, err
	}
	interrupt := func() error { return c.interruption(ctx) }
	socket := &socket{Conn: raw, patience: patience, interrupt: interrupt}
	link := newConnection(node, target, socket, c.logins.current())
	reply, err := link.logIn(c.name)
	if err == nil {
		err = c.members.admit(node, reply, link.login)
	}
	if err != nil {
		link.Close()
		return nil, err
	}
	return link, nil
}

// discard closes a connection that has failed, and blames its address unless the caller gave up.
func (c *cluster) discard(ctx context.Context, link *connection) {
	link.Close()
	if ctx.Err() == nil {
		c.members.suspect(link.target)
	}
}

func (c *cluster) takeIdle() (link *connection) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if last := len(c.idle) - 1; last >= 0 {
		link, c.idle = c.idle[last], c.idle[:last]
	}
	return link
}

// close closes the idle connections, and makes the calls on the others fail.
func (c *cluster) close() {
	c.isClosed.Store(true)
	for link := c.takeIdle(); link != nil; link = c.takeIdle() {
		link.Close()
	}
}

package warlock

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// The cluster recognizes a late duplicate of a lock request only after the lesser time.
	silenceMin, silenceMax = 500 * time.Millisecond, 2 * time.Second
	backoffMin, backoffMax = 20 * time.Millisecond, 250 * time.Millisecond
	// timePerByte is what a slow network and slow disks may take. The buffers of the sockets hide
	// that progress, and each repeat of a large request would begin anew.
	timePerByte = 4 * time.Microsecond
)

// A cluster repeats commands that do no harm twice until a node answers. All goroutines share one
// connection.
type cluster struct {
	dialer  *dialer
	timeout time.Duration
	silence time.Duration // How long a node may be silent before another one is tried.
	// onSilence is told of a node that hangs, because the stream may be at the same node.
	onSilence func()
	ctx       context.Context // Ends when the cluster is closed.
	cancel    context.CancelFunc

	mutex      sync.Mutex
	current    *connection
	draining   []*connection
	connecting *connecting
}

// connecting is a search for a node. The search belongs to no caller, so it outlasts short ones.
type connecting struct {
	done chan struct{}
	err  error
}

type response struct {
	replies    []any
	sent       instant // A moment before the attempt that has these replies.
	wasUnknown bool    // Whether another attempt may have been executed. Also set with an error.
}

// reply returns the reply to the last command, or nil.
func (r response) reply() any {
	if len(r.replies) == 0 {
		return nil
	}
	return r.replies[len(r.replies)-1]
}

func newCluster(addresses []string, s settings) (*cluster, error) {
	members, err := newMembers(addresses, s.discovers)
	if err != nil {
		return nil, err
	}
	credentials, err := newCredentials(s.credentials, s.login)
	if err != nil {
		return nil, err
	}
	// A renewal has time to try several nodes.
	silence := longer(silenceMin, shorter(silenceMax, shorter(s.ttl/8, s.timeout/4)))
	c := &cluster{timeout: s.timeout, silence: silence}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.dialer = &dialer{
		clientName: s.name, timeout: silence, members: members, names: &names{ctx: c.ctx},
		credentials: credentials,
	}
	return c, nil
}

// query returns the reply to one command, or its error reply as an error.
func (c *cluster) query(ctx context.Context, arguments ...string) (any, error) {
	response, err := c.send(ctx, arguments)
	if err != nil {
		return nil, err
	}
	return response.reply(), errorOf(response.reply())
}

// send repeats commands until they have final replies, which may be errors.
func (c *cluster) send(ctx context.Context, commands ...command) (response, error) {
	return c.repeat(ctx, nil, func() []command { return commands })
}

// repeat is send for commands that are built anew for each attempt. The first attempt uses the
// session's stream, if that is given and open.
func (c *cluster) repeat(
	ctx context.Context, stream *connection, build func() []command,
) (result response, err error) {
	deadline := now() + c.timeout
	// A node that hangs must leave time for the next one.
	patience := c.timeout / 2
	if end, ok := ctx.Deadline(); ok {
		patience = shorter(patience, time.Until(end)/2)
	}
	silence := shorter(c.silence, patience)
	for backoff := time.Duration(0); ; stream = nil {
		connection := stream
		if stream == nil || stream.failure() != nil || ctx.Err() != nil {
			if connection, err = c.connection(ctx, deadline); err != nil {
				return result, err
			}
		}
		commands := build()
		result.sent = now()
		silence = longer(silence, shorter(time.Duration(bytesOf(commands))*timePerByte, patience))
		silence = longer(silenceMin, shorter(silence, deadline-result.sent))
		replies, wasSent, err := c.dialer.roundTrip(ctx, connection, silence, commands...)
		if err != nil {
			result.wasUnknown = result.wasUnknown || wasSent
		} else if err = temporaryError(replies); err == nil {
			result.replies = replies
			return result, nil
		}
		result.wasUnknown = result.wasUnknown || hasCode(err, "UNKNOWN")
		if ctx.Err() == nil && !hasCode(err, "TRYAGAIN", "SERIAL") {
			c.leave(connection, err)
			if isTimeout(err) {
				silence *= 2 // The command may be slow.
			}
		}
		pause(ctx, jitter(backoff), c.ctx.Done())
		if ctx.Err() != nil || now() >= deadline {
			if hasCode(err, "TRYAGAIN", "SERIAL") {
				c.dialer.noteFailure(connection.endpoint, err)
			}
			return result, c.interruption(ctx)
		}
		backoff = longer(backoffMin, shorter(2*backoff, backoffMax))
	}
}

// temporaryError returns the first reply that calls for another attempt.
func temporaryError(replies []any) error {
	for _, reply := range replies {
		if hasCode(reply, "CLUSTERDOWN", "LOADING", "TRYAGAIN", "UNKNOWN", "SERIAL") {
			return errorOf(reply)
		}
	}
	return nil
}

// interruption returns the error of a call that its context, its timeout or Close has ended.
func (c *cluster) interruption(ctx context.Context) error {
	if c.ctx.Err() != nil {
		return ErrClosed
	} else if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	return fail(ErrUnavailable, ctx.Err(), "%s", c.dialer.describe())
}

// connection returns the shared connection, and waits for a new one if necessary.
func (c *cluster) connection(ctx context.Context, deadline instant) (*connection, error) {
	for ctx.Err() == nil && c.ctx.Err() == nil {
		c.mutex.Lock()
		if current := c.current; current != nil && current.failure() == nil {
			c.mutex.Unlock()
			return current, nil
		}
		if c.connecting == nil {
			c.connecting = &connecting{done: make(chan struct{})}
			go c.connect(c.connecting)
		}
		search := c.connecting
		c.mutex.Unlock()
		if !pause(ctx, deadline-now(), search.done) {
			break
		} else if isRejection(search.err) {
			return nil, search.err
		}
	}
	return nil, c.interruption(ctx)
}

func (c *cluster) connect(search *connecting) {
	ctx, cancel := context.WithTimeout(c.ctx, longer(c.timeout, silenceMax))
	defer cancel()
	connection, err := c.dialer.connect(ctx, resp2)
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.current, c.connecting, search.err = connection, nil, err; err == nil && c.ctx.Err() != nil {
		connection.close(ErrClosed)
	}
	close(search.done)
}

// leave sends later commands to another node. Commands that are under way still get their replies.
func (c *cluster) leave(failed *connection, err error) {
	c.mutex.Lock()
	isStream := failed.protocol.onPush != nil
	if isStream && isTimeout(err) && c.current != nil && c.current.endpoint == failed.endpoint {
		failed = c.current
	}
	isCurrent := c.current == failed
	if isCurrent {
		c.dialer.noteFailure(failed.endpoint, err)
		open := []*connection{failed}
		for _, older := range c.draining {
			if older.failure() == nil {
				open = append(open, older)
			}
		}
		c.current, c.draining = nil, open
		failed.drain()
	}
	c.mutex.Unlock()
	if isCurrent && isTimeout(err) {
		c.onSilence()
	}
}

// close fails all commands with ErrClosed.
func (c *cluster) close() {
	c.cancel()
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, connection := range append(c.draining, c.current) {
		if connection != nil {
			connection.close(ErrClosed)
		}
	}
}

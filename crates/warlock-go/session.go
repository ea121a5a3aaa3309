package warlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A loss tells why a lock or a session has ended. The zero value stands for no loss.
type loss struct {
	reason string
	cause  error // A refused login or a missing right, if that is the reason.
}

// The reason of SESSION.CLOSE begins with one of these, which the history of its locks shows.
const (
	outage, shutdown, denied = "outage: ", "shutdown: ", "denied: "
	reasonBytesMax           = 1024
)

var sessionOver = loss{reason: "the session has expired or was closed"}

// Session keeps all locks and session keys of a client alive with one renewal.
type Session struct {
	client   *Client
	cluster  *cluster
	id       string
	ctx      context.Context
	cancel   func(cause error)
	renew    chan struct{} // Wakes the goroutine of the stream.
	closed   chan struct{} // Closes when the cluster has ended the session, or cannot be told to.
	serials  serials
	turns    chan struct{} // Holds a value for each further call that may be under way.
	answered atomic.Int64  // The instant of the last reply to a call.
	// predecessor closes when no call of an earlier session can take effect. Nil if none can.
	predecessor <-chan struct{}

	// The mutex also guards the state of the session's locks. Methods whose names end in Locked
	// need it.
	mutex         sync.Mutex
	renewed       instant // When the last confirmed renewal was sent.
	logTime       int64   // The log time of that renewal, or 0 before the first one.
	renewalWanted instant // A renewal must be sent after this instant.
	renewals      broadcast
	refusal       error // Why the last renewal was refused, if it was.
	used, checked instant
	loss          loss
	closeReason   string
	owners        int64
	requests      map[string]*hold  // Holders and waiters, by owner.
	contenders    map[string]int    // The number of these, by the first name of their lock.
	stream        *connection       // The stream's connection, unless its renewals need extra time.
	doubtful      map[string]string // The names of requests that may arrive late, by owner.
	doubtfulOrder []string
	timer         *time.Timer // Wakes the goroutine that reads the clock.
	isResting     bool        // Whether the timer is set for longer than a tick.
	isKept        bool
	hasOrphan     bool // Whether the session has a lock that its user may not release.
	hadHolders    bool // Whether a lock was held when the session ended.
}

func newSession(client *Client, id int64, sent instant, previous *Session) *Session {
	s := &Session{
		client: client, cluster: client.cluster, id: decimal(id), renew: make(chan struct{}, 1),
		closed: make(chan struct{}), renewed: sent, used: now(), checked: now(),
		requests: map[string]*hold{}, doubtful: map[string]string{}, contenders: map[string]int{},
		timer:   time.NewTimer(forever),
		serials: serials{next: 1, lowest: 1, confirmed: 1, finished: map[int64]bool{}},
	}
	s.ctx, s.cancel = withCancelCause(context.Background())
	for s.turns = make(chan struct{}, callsMax); len(s.turns) < callsMax; {
		notify(s.turns)
	}
	if previous != nil {
		if s.predecessor = previous.predecessor; !previous.serials.areSettled() {
			s.predecessor = previous.closed
		}
	}
	return s
}

// Set writes a key that is deleted when the session ends.
func (s *Session) Set(ctx context.Context, key, value string) error {
	if err := s.Err(); err != nil {
		return err
	}
	reply, err := s.execute(ctx, command{"SET", key, value, "SESSION", s.id})
	if s.isEndedBy(reply) {
		return s.Err()
	} else if err != nil {
		return err
	}
	return errorOf(reply)
}

// Context ends when the session is lost, or the client is closed. From Go 1.20 on, context.Cause
// returns the same as Err.
func (s *Session) Context() context.Context { return s.ctx }

// Err returns nil while the session lasts, and then an error that matches ErrLost and tells why.
func (s *Session) Err() error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.lastsLocked() {
		return nil
	}
	return fail(ErrLost, s.loss.cause, "%s", s.loss.reason)
}

// grace is the end of the TTL that is not relied on. Half of it covers clocks of different rates,
// and the rest is for holders to stop.
func (s *Session) grace() time.Duration { return s.client.ttl / 10 }

// lastsLocked reads the clock, so it is right at once after a pause.
func (s *Session) lastsLocked() bool {
	moment := now()
	if s.loss.reason == "" && moment-s.renewed >= s.client.ttl-s.grace() {
		kind, why := outage, ""
		if gap := moment - s.checked; s.refusal != nil {
			kind, why = denied, detail(s.refusal)
		} else if gap > s.client.ttl/3 {
			why = fmt.Sprintf("this process has not run for %v", gap.Round(time.Millisecond))
		} else {
			why = s.cluster.dialer.describe()
		}
		s.endLocked(kind, loss{"the session could not be renewed in time: " + why, s.refusal})
	}
	s.checked = moment
	return s.loss.reason == ""
}

// use postpones the idle timeout of the session, for ever if keep is set. The result is whether the
// session lasts.
func (s *Session) use(keep bool) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.used, s.isKept = now(), s.isKept || keep
	s.resumeTicksLocked()
	return s.lastsLocked()
}

func (s *Session) resumeTicksLocked() {
	if s.isResting {
		s.isResting = false
		s.timer.Reset(s.checkInterval())
	}
}

func (s *Session) checkInterval() time.Duration { return shorter(tick, s.grace()/4) }

func (s *Session) end(kind string, why loss) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.endLocked(kind, why)
}

func (s *Session) endLocked(kind string, why loss) {
	if s.loss.reason == "" {
		if s.loss, s.closeReason = why, kind+why.reason; len(s.closeReason) > reasonBytesMax {
			s.closeReason = strings.ToValidUTF8(s.closeReason[:reasonBytesMax], "")
		}
		s.cancel(fail(ErrLost, why.cause, "%s", why.reason))
		s.renewals.send()
		for _, lock := range s.requests {
			s.hadHolders = s.hadHolders || lock.token != 0
			lock.stopLocked(why)
		}
	}
}

func (s *Session) isEndedBy(reply any) bool {
	hasEnded := hasCode(reply, "NOSESSION")
	if hasEnded {
		s.end(outage, sessionOver)
	}
	return hasEnded
}

// supervise reads the clock for the holders while the session lasts, and then closes the session.
func (s *Session) supervise() {
	defer s.client.sessions.Done()
	defer close(s.closed)
	for s.checkClock() {
		select {
		case <-s.timer.C:
		case <-s.ctx.Done():
		}
	}
	s.timer.Stop()
	if s.hadHolders {
		pause(context.Background(), s.grace(), s.client.closing) // The holders have time to stop.
	}
	// After any other failure, the session ends with its TTL.
	_, _ = s.insist(s.cluster.ctx, nil, command{"SESSION.CLOSE", s.id, "REASON", s.closeReason})
}

// checkClock also sets the timer. While nothing relies on the session, it rests until a renewal.
func (s *Session) checkClock() (lasts bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, lock := range s.requests {
		lock.checkHoldLocked()
	}
	s.warnOfOwnLocksLocked()
	if len(s.requests) == 0 && s.hasOrphan {
		why := "the session was closed to free a lock that its user may not release"
		s.endLocked(denied, loss{reason: why})
	} else if len(s.requests) == 0 && !s.isKept && now()-s.used > s.client.idleMax {
		s.endLocked(shutdown, loss{reason: "the session held nothing"})
	} else if s.untilRenewalLocked() <= 0 {
		notify(s.renew)
	}
	delay := s.checkInterval()
	if s.isResting = len(s.requests) == 0 && !s.isKept; s.isResting {
		delay = longer(delay, shorter(s.untilRenewalLocked(), s.used+s.client.idleMax-now()))
	}
	s.timer.Reset(delay)
	return s.lastsLocked()
}

// insist repeats a command through any outage, until the context ends.
func (s *Session) insist(ctx context.Context, stream *connection, message command) (any, error) {
	for ; ; stream = nil {
		response, err := s.cluster.repeat(ctx, stream, func() []command { return []command{message} })
		reply := response.reply()
		if err == nil {
			err = errorOf(reply)
		}
		if isRejection(err) && s.ctx.Err() == nil {
			pause(ctx, rejectedDelay, nil) // The stream's connection may still renew the session.
		} else if !errors.Is(err, ErrUnavailable) || ctx.Err() != nil {
			return reply, err
		}
	}
}

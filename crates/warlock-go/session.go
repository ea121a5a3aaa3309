package warlock

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"
)

const sessionEnded = "the session has expired or was closed"

// Session keeps all locks and session keys of a client alive with one renewal.
type Session struct {
	client      *Client
	cluster     *cluster
	id, channel string
	ctx         context.Context
	cancel      context.CancelFunc
	doubt       chan struct{} // Rings when the cluster may know more than this process.

	// The mutex also guards the state of the session's locks. Methods whose names end in Locked
	// need it.
	mutex     sync.Mutex
	renewed   time.Time // When the last confirmed renewal was sent.
	used      time.Time
	loss      string
	serial    int64
	requests  map[string]*Lock // Holders and waiters, by owner.
	abandoned map[claim]bool

	isKept, isSubscribed bool
	isDeaf               bool // Whether the user may not receive lock events.
}

func newSession(client *Client, id string, sent time.Time) (*Session, error) {
	var random [16]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Session{
		client: client, cluster: client.cluster, id: id, ctx: ctx, cancel: cancel,
		channel: fmt.Sprintf("__session__:%x", random), doubt: make(chan struct{}, 1),
		renewed: sent, used: time.Now(), requests: map[string]*Lock{}, abandoned: map[claim]bool{},
	}, nil
}

// Set writes a key that is deleted when the session ends.
func (s *Session) Set(ctx context.Context, key, value string) error {
	if err := s.Err(); err != nil {
		return err
	}
	reply, err := s.client.lanes.call(ctx, command{"SET", key, value, "SESSION", s.id})
	if err != nil {
		return err
	}
	if s.isEndedBy(reply) {
		return s.Err()
	}
	return errorOf(reply)
}

// Context ends when the session is lost, or the client is closed.
func (s *Session) Context() context.Context { return s.ctx }

// Err returns nil while the session lasts, and then an error that matches ErrLost.
func (s *Session) Err() error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.lastsLocked() {
		return nil
	}
	return fail(ErrLost, nil, "%s", s.loss)
}

// grace is the end of the TTL that is not relied on. Half of it covers clocks of different rates,
// and the rest is for holders to stop.
func (s *Session) grace() time.Duration { return s.client.ttl / 10 }

// lastsLocked reads the clock, so it is right at once after a pause.
func (s *Session) lastsLocked() bool {
	if s.loss == "" && elapsed(s.renewed) >= s.client.ttl-s.grace() {
		s.endLocked("the session could not be renewed in time")
	}
	return s.loss == ""
}

// use delays the end for being idle, with keep for ever. It returns whether the session lasts.
func (s *Session) use(keep bool) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.used, s.isKept = time.Now(), s.isKept || keep
	return s.lastsLocked()
}

func (s *Session) end(reason string) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.endLocked(reason)
}

func (s *Session) endLocked(reason string) {
	if s.loss == "" {
		s.loss = reason
		s.cancel()
		for _, lock := range s.requests {
			lock.stopLocked(reason)
		}
	}
}

func (s *Session) isEndedBy(reply any) bool {
	hasEnded := isError(reply, "NOSESSION")
	if hasEnded {
		s.end(sessionEnded)
	}
	return hasEnded
}

// keep renews the session while it lasts, and then closes it. It waits for no other call.
func (s *Session) keep() {
	ttl, renewed := s.client.ttl, s.renewed
	for pause(s.ctx, shorter(lookEvery, ttl/3-elapsed(renewed)), nil) {
		if elapsed(renewed) < ttl/3 {
			continue
		}
		end := renewed.Add(ttl - s.grace())
		answer, err := s.cluster.repeat(s.ctx, end, command{"SESSION.RENEW", s.id})
		if s.isEndedBy(answer.reply) || err != nil || errorOf(answer.reply) != nil {
			pause(s.ctx, ttl/8, nil)
			continue
		}
		s.mutex.Lock()
		if s.lastsLocked() {
			s.renewed, renewed = answer.sent, answer.sent
		}
		s.mutex.Unlock()
	}
	// Holders that were told of the loss have time to stop.
	pause(context.Background(), s.grace(), s.client.closing)
	end := time.Now().Add(s.cluster.farewell())
	// After a failure, the session ends with its TTL.
	_, _ = s.cluster.repeat(context.Background(), end, command{"SESSION.CLOSE", s.id})
}

// watch reads the clock for the holders. It never waits for the network.
func (s *Session) watch() {
	for pause(s.ctx, shorter(lookEvery, s.grace()/4), nil) {
		s.mutex.Lock()
		s.lastsLocked()
		for _, lock := range s.requests {
			if lock.checkLocked(); lock.loss == overdue && time.Since(lock.stopped) > s.grace() {
				s.retireLocked(lock, true)
			}
		}
		if !s.isKept && len(s.requests) == 0 && time.Since(s.used) > s.client.idleMax {
			s.endLocked("the session held nothing")
		}
		s.mutex.Unlock()
	}
}

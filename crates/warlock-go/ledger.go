package warlock

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
)

// This file keeps a session's requests in agreement with the cluster. News comes by replies, by
// published events and by SESSION.INFO, in any order and more than once. Every request has an owner
// of its own, an owner has one grant at a time, and tokens grow. So the greatest token that was
// granted and the greatest that has ended say it all.

// The time between two comparisons with the cluster: with lock events, and without.
const auditEvery, pollEvery = 2 * time.Second, 100 * time.Millisecond

// A claim is a holder of a lock, or a waiter, whose token is 0.
type claim struct {
	name, owner string
	token       int64
}

// enter adds a request, with an owner that no other has had or will have.
func (s *Session) enter(terms terms) *Lock {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.serial++
	lock := newLock(s, terms, terms.label+"#"+s.id+"."+decimal(s.serial))
	s.requests[lock.owner] = lock
	if !s.lastsLocked() {
		lock.stopLocked(s.loss)
	} else if s.isDeaf || !s.isSubscribed {
		ring(s.doubt)
	}
	return lock
}

// retireLocked forgets a request. From now on, whatever the cluster has of it is given back.
func (s *Session) retireLocked(lock *Lock, isLeftBehind bool) {
	s.used = time.Now()
	if s.requests[lock.owner] != nil && isLeftBehind {
		s.abandoned[lock.claim()] = true
		ring(s.doubt)
	}
	delete(s.requests, lock.owner)
}

// giveUp ends a wait or a grant. It returns false if the grant had ended before.
func (s *Session) giveUp(ctx context.Context, claim claim) (bool, error) {
	if claim.token == 0 {
		reply, err := s.cluster.query(ctx, "LOCK.CANCEL", claim.name, claim.owner)
		if claim.token = integer(reply); claim.token == 0 {
			return true, err
		}
	}
	answer, err := s.cluster.call(ctx, command{"LOCK.RELEASE", claim.name, decimal(claim.token)})
	if err != nil {
		return true, err
	}
	if isError(answer.reply, "FENCED") {
		return answer.wasUnknown, nil // The attempt whose reply was lost may have ended it.
	}
	return true, errorOf(answer.reply)
}

// listen receives lock events from the node that serves the client's calls.
func (s *Session) listen() {
	for {
		link, err := s.cluster.connect(s.ctx, s.cluster.members.nodes()[0], s.cluster.patience)
		if err == nil {
			reply, err := link.exchange(command{"SUBSCRIBE", s.channel})
			if err == nil && errorOf(reply) == nil {
				s.hear(link)
			}
			link.Close()
			if isError(reply, "NOPERM") {
				s.noteDeafness()
				return
			}
		}
		if !pause(s.ctx, patienceMin, nil) {
			return
		}
	}
}

func (s *Session) hear(link *connection) {
	s.noteSubscription(true)
	defer s.noteSubscription(false)
	link.patience = math.MaxInt64
	link.interrupt = func() error {
		if members := s.cluster.members; !members.leadsTo(link, members.nodes()[0]) {
			return errors.New("the client has left the node")
		}
		return s.ctx.Err()
	}
	for s.ctx.Err() == nil {
		message, err := readReply(link.input, 0)
		if err != nil || len(list(message)) != 3 {
			return
		}
		if !s.noteEvent(strings.SplitN(text(list(message)[2]), " ", 4)) {
			ring(s.doubt)
		}
	}
}

func (s *Session) noteSubscription(isSubscribed bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.isSubscribed = isSubscribed
	ring(s.doubt)
}

func (s *Session) noteDeafness() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.isDeaf = true
	ring(s.doubt)
}

// noteEvent returns false if an event calls for a comparison with the cluster.
func (s *Session) noteEvent(words []string) bool {
	if len(words) != 4 {
		return false
	}
	token, _ := strconv.ParseInt(words[1], 10, 64) // A waiter that is withdrawn has none.
	s.mutex.Lock()
	defer s.mutex.Unlock()
	switch words[0] {
	case "granted":
		return s.noteClaimLocked(words[2], token)
	case "released", "expired", "forced", "withdrawn":
		if lock := s.requests[words[2]]; lock != nil {
			lock.noteEndLocked(token)
		}
		return true
	}
	return false
}

// noteClaimLocked returns whether somebody has a use for a claim.
func (s *Session) noteClaimLocked(owner string, token int64) bool {
	lock := s.requests[owner]
	if lock != nil && token > lock.granted {
		lock.granted = token
		ring(lock.news)
	}
	return lock != nil && (lock.token == 0 || token <= lock.token)
}

// audit finds what the events have not told, and gives back what nobody wants.
func (s *Session) audit() {
	for pause(s.ctx, pollEvery, nil) {
		if s.giveBack() != nil || s.compare() != nil {
			pause(s.ctx, s.cluster.patience, nil)
			continue
		}
		s.mutex.Lock()
		mustPoll := len(s.requests) > 0 && (s.isDeaf || !s.isSubscribed)
		s.mutex.Unlock()
		if !mustPoll {
			pause(s.ctx, auditEvery-pollEvery, s.doubt)
		}
	}
}

func (s *Session) compare() error {
	before := map[*Lock]int64{}
	s.mutex.Lock()
	for _, lock := range s.requests {
		before[lock] = lock.grantLocked()
	}
	s.mutex.Unlock()
	info, err := s.cluster.query(s.ctx, "SESSION.INFO", s.id)
	if s.isEndedBy(info) || err != nil {
		return err
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	found := map[string]int64{}
	for _, entry := range list(field(info, "locks")) {
		owner, token := text(field(entry, "owner")), integer(field(entry, "token"))
		found[owner] = token
		if names := list(field(entry, "names")); !s.noteClaimLocked(owner, token) && len(names) > 0 {
			if stray := (claim{text(names[0]), owner, token}); !s.abandoned[stray] {
				s.abandoned[stray] = true
				ring(s.doubt)
			}
		}
	}
	for lock, believed := range before {
		if token, isThere := found[lock.owner]; !isThere || believed != 0 && token != believed {
			lock.noteEndLocked(believed)
		}
	}
	return nil
}

func (s *Session) giveBack() error {
	s.mutex.Lock()
	var claims []claim
	for claim := range s.abandoned {
		claims = append(claims, claim)
	}
	s.mutex.Unlock()
	for _, claim := range claims {
		_, err := s.giveUp(s.ctx, claim)
		if err != nil && !errors.As(err, new(ServerError)) {
			return err
		}
		s.mutex.Lock()
		// The cluster ends a wait when it takes the right away, but not a grant.
		if claim.token == 0 || !errors.Is(err, ErrDenied) {
			delete(s.abandoned, claim) // If it is still there, the next comparison finds it.
		} else if len(s.requests) == 0 {
			s.endLocked("the session was closed to free a lock that its user may not release")
		}
		s.mutex.Unlock()
	}
	return nil
}

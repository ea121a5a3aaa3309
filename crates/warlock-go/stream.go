package warlock

import (
	"context"
	"fmt"
	"net"
	"time"
)

// A session has a connection of its own for its stream and its renewals, so no large value or slow
// script is queued in front of them. Only requests that are likely to queue share it.

const (
	// renewalIntervalMax limits how long a dead stream goes unnoticed under a long TTL.
	renewalIntervalMax = 10 * time.Second
	// doubtfulMax is how many of the latest requests with an unanswered attempt are remembered.
	doubtfulMax = 16384
)

// follow keeps a stream open while the session lasts.
func (s *Session) follow() {
	defer s.client.sessions.Done()
	dialer, silence := s.cluster.dialer, s.cluster.silence
	for s.ctx.Err() == nil {
		connection, err := dialer.connect(s.ctx, protocol{"3", s.handlePush})
		if err == nil {
			err = s.renewOn(connection, &silence)
			connection.close(net.ErrClosed)
			if s.ctx.Err() == nil {
				dialer.noteFailure(connection.endpoint, err)
			}
		}
		if isTimeout(err) {
			silence = longer(silence, shorter(2*silence, s.client.ttl/3)) // The cluster may be slow.
		}
		if !s.isEndedBy(err) && s.noteRefusal(err) {
			pause(s.ctx, s.cluster.silence, nil)
		}
	}
}

// noteRefusal records an error that is no outage as the cause of a later loss.
func (s *Session) noteRefusal(err error) (isRefusal bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	_, isReply := err.(ServerError)
	if s.refusal = nil; isRejection(err) || isReply && temporaryError([]any{err}) == nil {
		s.refusal = err
	}
	if s.refusal != nil && isReply && s.logTime == 0 {
		s.endLocked(denied, loss{"the session cannot be watched or renewed: " + detail(err), err})
	}
	return s.refusal != nil
}

// renewOn watches the session on one connection, and renews it there until an error.
func (s *Session) renewOn(connection *connection, silence *time.Duration) error {
	for isWatching, seesAll := false, false; ; isWatching = true {
		var commands []command
		if isInDoubt := s.isInDoubt(); isInDoubt && !seesAll {
			commands, seesAll = []command{{"SESSION.WATCH", s.id}}, true
		} else if !isWatching {
			commands = []command{{"SESSION.WATCH", s.id, "NOLOOP"}}
		} else if !s.isRenewalDue() {
			select {
			case <-s.renew:
				continue
			case <-connection.closed:
				return connection.failure()
			case <-s.ctx.Done():
				return s.ctx.Err()
			}
		}
		renewal := command{"SESSION.RENEW", s.id}
		if lowest := s.serials.lowestSerial(); lowest > 1 {
			renewal = append(renewal, "LOWEST", decimal(lowest)) // The cluster drops kept replies.
		}
		commands = append(commands, append(renewal, "WITHTIME"))
		sent := now()
		replies, _, err := s.cluster.dialer.roundTrip(s.ctx, connection, *silence, commands...)
		if err == nil {
			err = firstError(replies)
		}
		if err != nil {
			return err
		}
		if len(replies) > 1 {
			s.handleSnapshot(replies[0])
		}
		*silence = longer(s.cluster.silence, shorter(*silence, 2*(now()-sent)))
		s.noteRenewal(sent, integer(replies[len(replies)-1]), connection, *silence)
	}
}

func (s *Session) noteRenewal(sent instant, logTime int64, on *connection, silence time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.stream = nil; silence == s.cluster.silence {
		s.stream = on
	}
	if s.lastsLocked() { // A late reply revives nothing.
		s.renewed, s.logTime, s.refusal = sent, logTime, nil
		s.renewals.send()
	}
}

func (s *Session) isRenewalDue() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.untilRenewalLocked() <= 0
}

func (s *Session) untilRenewalLocked() time.Duration {
	if s.renewed < s.renewalWanted {
		return 0
	}
	return s.renewed + shorter(s.client.ttl/3, renewalIntervalMax) - now()
}

// requestRenewal causes a renewal to be sent after the instant that it returns.
func (s *Session) requestRenewal() instant {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.renewalWanted = now() + 1
	notify(s.renew)
	return s.renewalWanted
}

// awaitRenewal returns true once the session has ended, or a renewal sent since the instant has its
// reply. The stream has then reported all changes before that instant.
func (s *Session) awaitRenewal(ctx context.Context, since instant, timeout time.Duration) bool {
	for began := now(); ; {
		s.mutex.Lock()
		isDone := !s.lastsLocked() || s.logTime != 0 && s.renewed >= since
		renewed := s.renewals.next()
		s.mutex.Unlock()
		if isDone || !pause(ctx, timeout-(now()-began), renewed) {
			return isDone
		}
	}
}

func (s *Session) isInDoubt() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.doubtful) > 0
}

// noteDoubtLocked remembers a request with an unanswered attempt, which may arrive after the
// request has ended. From now on the stream also reports grants without a wait, to have them freed.
func (s *Session) noteDoubtLocked(lock *hold) {
	if lock.isDoubtful {
		return
	}
	if len(s.doubtfulOrder) == doubtfulMax {
		delete(s.doubtful, s.doubtfulOrder[0])
		s.doubtfulOrder = s.doubtfulOrder[1:]
	}
	lock.isDoubtful, s.doubtful[lock.owner] = true, lock.name()
	s.doubtfulOrder = append(s.doubtfulOrder, lock.owner)
	notify(s.renew)
}

// handleSnapshot takes the reply to SESSION.WATCH. Later pushes may precede it: tokens only grow.
func (s *Session) handleSnapshot(snapshot any) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	listed := map[string]int64{}
	for _, request := range list(field(snapshot, "requests")) {
		owner, token := text(element(request, 0)), integer(element(request, 1))
		if listed[owner] = token; token != 0 {
			s.handleGrantLocked(owner, token, integer(element(request, 2)), nil)
		}
	}
	for owner, lock := range s.requests {
		token, isListed := listed[owner]
		if token != 0 {
			lock.noteEndLocked(token-1, unknownEnd)
		} else {
			lock.noteEndLocked(integer(field(snapshot, "last-token")), unknownEnd)
		}
		if !isListed {
			lock.noteAbsenceLocked()
		}
	}
}

func (s *Session) handlePush(message push) {
	if len(message) < 9 || text(message[0]) != "session" || decimal(integer(message[1])) != s.id {
		return
	}
	event, owner, token := text(message[2]), text(message[3]), integer(message[4])
	cause, by, reason := text(message[6]), text(message[7]), text(message[8])
	s.mutex.Lock()
	defer s.mutex.Unlock()
	switch lock := s.requests[owner]; {
	case event == "over":
		s.endLocked(outage, lossOf(cause, by, reason))
	case event == "granted":
		s.handleGrantLocked(owner, token, integer(message[5]), element([]any(message), 9))
	case event == "ended" && lock != nil:
		lock.noteEndLocked(token, lossOf(cause, by, reason))
		lock.noteAbsenceLocked()
	case event == "withdrawn" && lock != nil:
		lock.isDone = lock.isDone || cause == "done"
		lock.noteAbsenceLocked()
	}
}

func (s *Session) handleGrantLocked(owner string, token, logTime int64, values any) {
	lock := s.requests[owner]
	if lock != nil && !lock.isAbandoned && (lock.token == 0 || token <= lock.token) {
		lock.noteGrantLocked(token, logTime, values)
	} else if name, ok := s.doubtful[owner]; ok {
		go s.giveBack(command{"LOCK.RELEASE", name, decimal(token), "SESSION", s.id})
	}
}

func lossOf(cause, by, reason string) loss {
	switch cause {
	case "forced":
		return loss{reason: fmt.Sprintf("it was forced by %q: %s", by, reason)}
	case "overdue":
		return overdue
	case "released":
		return releasedByToken
	case "session-expired":
		return loss{reason: "the session has expired"}
	case "session-closed":
		return loss{reason: "the session was closed"}
	}
	return loss{reason: "the cluster has ended it: " + cause}
}

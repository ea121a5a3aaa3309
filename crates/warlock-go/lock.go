package warlock

import (
	"context"
	"errors"
	"strings"
	"time"
)

var (
	brokenOff       = loss{reason: "its holder has failed"}
	overdue         = loss{reason: "it was held for longer than MaxHold"}
	releasedByToken = loss{reason: "somebody has released it with its token"}
	unknownEnd      = loss{reason: "it was forced or has expired while the client was not connected"}
)

// Lock is one grant of a lock. The client renews it until it is released or lost.
type Lock struct {
	session *Session
	options lockOptions
	owner   string
	ctx     context.Context
	changed chan struct{} // Wakes the waiter.
	route   *connection   // The stream if the request went there, so a cancellation follows it.
	settled int64         // The result of settledBelow before the request.

	// The session's mutex guards the rest. Replies and the stream tell of grants in any order, but
	// tokens only grow.
	token          int64          // The grant that the application has, or 0 while it waits.
	granted, ended int64          // The highest tokens that were granted, and that have ended.
	grantTime      int64          // The log time of the grant.
	values         map[string]any // What has come with the grant, and was not read yet.
	endCause       loss           // Why the highest token has ended.
	taken          instant
	mustRepeat     bool // Whether the request may be missing from the queue.
	isDoubtful     bool // Whether an attempt of the request had no reply.
	isAbandoned    bool // Whether the wait has ended without a grant.
	isStopped      bool
	isReleased     bool
	loss           loss
	cancels        []context.CancelFunc
}

// WithLock runs work under a lock, and then releases it, also after a panic. The context of work
// ends with ctx, when the lock is lost, and before the lock is freed.
//
// The result is the error of work. If the lock has not lasted, the error matches ErrLost.
func (c *Client) WithLock(
	ctx context.Context, name string, work func(context.Context, *Lock) error, options ...LockOption,
) error {
	lock, err := c.Lock(ctx, name, options...)
	if err != nil {
		return err
	}
	if err := lock.run(ctx, work); err != nil {
		return err
	}
	return lock.Release()
}

// run frees the lock unless work succeeds.
func (l *Lock) run(ctx context.Context, work func(context.Context, *Lock) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	l.session.mutex.Lock()
	if l.cancels = append(l.cancels, cancel); l.isStopped {
		cancel()
	}
	l.session.mutex.Unlock()
	hasReturned := false
	defer func() {
		if hasReturned && err == nil {
			return
		}
		why := l.release(brokenOff, l.session.client.answerTimeout)
		if err != nil && why.reason != "" && why != brokenOff && !errors.Is(err, ErrLost) {
			err = l.lost(loss{why.reason + ": " + detail(err), err})
		}
	}()
	if err = l.Err(); err == nil {
		err = work(ctx, l)
	}
	hasReturned = true
	return err
}

// Token is the fencing token. A later grant has a greater one.
func (l *Lock) Token() int64 { return l.token }

// Owner is what operators and other clients see of this holder.
func (l *Lock) Owner() string { return l.owner }

// Context ends when the lock is lost, and before it is freed. Err then tells why.
func (l *Lock) Context() context.Context { return l.ctx }

// Err returns nil while the lock is held, and then an error that matches ErrLost and tells why. Err
// reads the clock, so it is right at once after a pause of the process.
func (l *Lock) Err() error {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if l.checkLocked(); !l.isStopped {
		return nil
	} else if l.loss.reason == "" {
		return l.lost(loss{reason: "it was released"})
	}
	return l.lost(l.loss)
}

// Release frees the lock, and fails only if the lock has not lasted, with ErrLost. If no node
// answers within the client's timeout, the release goes on in the background. Further calls do
// nothing.
func (l *Lock) Release() error {
	if why := l.release(loss{}, forever); why.reason != "" {
		return l.lost(why)
	}
	return nil
}

// Do has the cluster execute a data command or a script exactly once, and only while the token
// holds the lock. An argument is a string, a []byte or a number.
func (l *Lock) Do(ctx context.Context, name string, arguments ...any) (Reply, error) {
	command, err := commandOf(name, arguments)
	if err != nil {
		return Reply{}, err
	}
	return l.do(ctx, command)
}

func (l *Lock) do(ctx context.Context, command command) (Reply, error) {
	s, err := l.session, l.Err()
	if err != nil {
		return Reply{}, err
	}
	reply, isKnown := l.takeValue(command)
	if isKnown && ctx.Err() == nil {
		return Reply{reply}, nil
	}
	guarded := command.inside("LOCK.GUARD", l.name(), decimal(l.token))
	if !s.client.isRead(command) {
		reply, err = s.execute(ctx, guarded)
	} else if err = s.settle(ctx); err == nil {
		reply, err = s.cluster.query(ctx, guarded...)
	}
	if err == nil {
		err = errorOf(reply)
	}
	if err == nil {
		return Reply{reply}, nil
	}
	// The command itself may be refused for another token. The stream tells whether the lock lasts.
	isFenced := hasCode(err, "FENCED")
	if isFenced {
		s.awaitRenewal(ctx, s.requestRenewal(), s.cluster.timeout)
	}
	if isFenced || errors.Is(err, ErrUnavailable) || err == context.Canceled {
		if lost := l.Err(); lost != nil {
			err = lost
		}
	}
	return Reply{}, err
}

// takeValue answers the first GET of a key whose value has come with the grant. A write through the
// lock, or any call with an unknown outcome, may have changed the values.
func (l *Lock) takeValue(command command) (value any, isKnown bool) {
	s := l.session
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if l.values == nil || !s.client.isRead(command) || !s.serials.areKnownFrom(l.settled) {
		l.values = nil
	} else if len(command) == 2 && strings.EqualFold(command[0], "GET") {
		value, isKnown = l.values[command[1]]
		delete(l.values, command[1])
	}
	return value, isKnown
}

// release frees the lock, and returns its loss. The holder of a lock that lasts is told why.
func (l *Lock) release(why loss, timeout time.Duration) loss {
	isFirst, before := l.beginRelease(why)
	if isFirst && !l.free(timeout) && before == why {
		return l.noteFenced()
	}
	return before
}

// beginRelease tells work that still runs, before the lock is freed.
func (l *Lock) beginRelease(why loss) (isFirst bool, _ loss) {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	l.checkLocked()
	l.stopLocked(why)
	isFirst, l.isReleased = !l.isReleased, true
	return isFirst, l.loss
}

// free sends the release, and returns false if the grant had ended before. Without an answer in
// time, the release goes on in the background.
func (l *Lock) free(timeout time.Duration) (hasLasted bool) {
	s := l.session
	release := command{"LOCK.RELEASE", l.name(), decimal(l.token), "SESSION", s.id}
	s.mutex.Lock()
	hasEnded := l.ended >= l.token
	if l.loss == overdue {
		release = append(release, "OVERDUE")
	}
	s.mutex.Unlock()
	if hasEnded {
		l.retire()
		return false
	}
	ctx := s.ctx
	if timeout != forever {
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		ctx = limited
	}
	response, err := s.cluster.send(ctx, release)
	if err == nil {
		err = errorOf(response.reply())
	}
	if s.isEndedBy(err) || hasCode(err, "FENCED") {
		if !response.wasUnknown {
			s.awaitRenewal(ctx, s.requestRenewal(), s.client.answerTimeout) // For the cause.
		}
		// An attempt whose reply was lost may have ended the grant, unless the stream knows better.
		why := l.retire()
		return response.wasUnknown && (why == loss{} || why == unknownEnd || why == releasedByToken)
	}
	if l.retire(); err != nil {
		go s.giveBack(release)
	}
	return true
}

// giveBack repeats a release until it has an answer, or the session ends.
func (s *Session) giveBack(release command) {
	if _, err := s.insist(s.ctx, nil, release); err != nil && !hasCode(err, "FENCED") {
		s.mutex.Lock()
		defer s.mutex.Unlock()
		s.hasOrphan = true
	}
}

// retire takes the request out of its session, and returns what the stream has said of its end.
func (l *Lock) retire() loss {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	l.retireLocked()
	if l.ended < l.token {
		return loss{}
	}
	return l.endCause
}

func (l *Lock) retireLocked() {
	s := l.session
	if s.used = now(); s.requests[l.owner] != nil {
		delete(s.requests, l.owner)
		if s.contenders[l.name()]--; s.contenders[l.name()] == 0 {
			delete(s.contenders, l.name())
		}
	}
}

// noteFenced records a loss that only the release or the commit has shown.
func (l *Lock) noteFenced() loss {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if l.loss = l.session.loss; l.ended >= l.token {
		l.loss = l.endCause
	} else if l.loss.reason == "" {
		l.loss = unknownEnd
	}
	return l.loss
}

// stopLocked sets the signal, which is never taken back. The loss is empty for a release.
func (l *Lock) stopLocked(why loss) {
	if !l.isStopped {
		l.isStopped, l.loss = true, why
		for _, cancel := range l.cancels {
			cancel()
		}
		notify(l.changed)
	}
}

func (l *Lock) checkLocked() {
	if l.session.lastsLocked() {
		l.checkHoldLocked()
	}
}

// checkHoldLocked counts the longest hold from the grant in the log, however late it was heard of.
func (l *Lock) checkHoldLocked() {
	if s := l.session; l.token != 0 && l.options.maxHold != forever {
		granted := s.renewed + time.Duration(l.grantTime-s.logTime)*time.Millisecond
		if now()-shorter(granted, l.taken) >= l.options.maxHold {
			l.stopLocked(overdue)
		}
	}
}

func (l *Lock) noteGrantLocked(token, logTime int64, values any) {
	if token > l.granted && l.token == 0 {
		l.granted, l.grantTime, l.values = token, logTime, mapOf(values)
		notify(l.changed)
	}
}

// noteEndLocked records that no token up to this one holds the lock for the request.
func (l *Lock) noteEndLocked(token int64, why loss) {
	if token > l.ended {
		l.ended, l.endCause = token, why
	}
	if l.token != 0 && l.token <= l.ended {
		l.stopLocked(l.endCause)
		l.retireLocked()
	}
}

func (l *Lock) noteAbsenceLocked() {
	l.mustRepeat = true
	notify(l.changed)
}

func (l *Lock) name() string { return l.options.names[0] }

func (l *Lock) lost(why loss) error {
	return fail(ErrLost, why.cause, "lock %q: %s", l.name(), why.reason)
}

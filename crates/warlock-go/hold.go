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
	released        = loss{reason: "it was released"}
	releasedByToken = loss{reason: "somebody has released it with its token"}
	unknownEnd      = loss{reason: "it was forced or has expired while the client was not connected"}
)

// A hold is what a session knows of one owner: first a request, and then its grant.
type hold struct {
	session *Session
	options lockOptions
	owner   string
	began   instant       // When the application has requested the lock.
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
	entries        []*Lock // Those that are not released. Only a reentrant lock has several.
	isDone         bool    // Whether the job of the request has succeeded elsewhere.
	wasExamined    bool    // Whether the warning of own locks has dealt with it.
	isReported     bool    // Whether the hook has heard of the grant, and not of its end.
}

// err returns nil while the lock is held. The check reads the clock.
func (h *hold) err() error {
	h.session.mutex.Lock()
	defer h.session.mutex.Unlock()
	return h.errLocked()
}

func (h *hold) errLocked() error {
	if h.checkLocked(); !h.isStopped {
		return nil
	} else if h.loss.reason == "" {
		return h.lost(released)
	}
	return h.lost(h.loss)
}

func (h *hold) do(ctx context.Context, command command) (Reply, error) {
	s, err := h.session, h.err()
	if err != nil {
		return Reply{}, err
	}
	reply, isKnown := h.takeValue(command)
	if isKnown && ctx.Err() == nil {
		return Reply{reply}, nil
	}
	guarded := command.inside("LOCK.GUARD", h.name(), decimal(h.token))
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
		if lost := h.err(); lost != nil {
			err = lost
		}
	}
	return Reply{}, err
}

// takeValue answers the first GET of a key whose value has come with the grant. A write through the
// lock, or any call with an unknown outcome, may have changed the values.
func (h *hold) takeValue(command command) (value any, isKnown bool) {
	s := h.session
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if h.values == nil || !s.client.isRead(command) || !s.serials.areKnownFrom(h.settled) {
		h.values = nil
	} else if len(command) == 2 && strings.EqualFold(command[0], "GET") {
		value, isKnown = h.values[command[1]]
		delete(h.values, command[1])
	}
	return value, isKnown
}

// release frees the lock, and returns its loss. If the lock is still held, its holder gets why as
// the cause.
func (h *hold) release(why loss, timeout time.Duration) loss {
	isFirst, before := h.beginRelease(why)
	if !isFirst {
		return before
	} else if !h.free(timeout) && before == why {
		before = h.noteFenced()
	}
	h.reportEnd(h.causeOf(before))
	return before
}

// beginRelease signals any work that still runs, before the lock is freed.
func (h *hold) beginRelease(why loss) (isFirst bool, _ loss) {
	h.session.mutex.Lock()
	defer h.session.mutex.Unlock()
	h.checkLocked()
	h.stopLocked(why)
	isFirst, h.isReleased = !h.isReleased, true
	return isFirst, h.loss
}

// free sends the release, and returns false if the grant had ended before. Without an answer in
// time, the release goes on in the background.
func (h *hold) free(timeout time.Duration) (hasLasted bool) {
	s := h.session
	release := command{"LOCK.RELEASE", h.name(), decimal(h.token), "SESSION", s.id}
	s.mutex.Lock()
	hasEnded := h.ended >= h.token
	if h.loss == overdue {
		release = append(release, "OVERDUE")
	}
	s.mutex.Unlock()
	if hasEnded {
		h.retire()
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
		why := h.retire()
		return response.wasUnknown && (why == loss{} || why == unknownEnd || why == releasedByToken)
	}
	if h.retire(); err != nil {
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
func (h *hold) retire() loss {
	h.session.mutex.Lock()
	defer h.session.mutex.Unlock()
	h.retireLocked()
	if h.ended < h.token {
		return loss{}
	}
	return h.endCause
}

func (h *hold) retireLocked() {
	s := h.session
	if s.used = now(); s.requests[h.owner] != nil {
		delete(s.requests, h.owner)
		if s.contenders[h.name()]--; s.contenders[h.name()] == 0 {
			delete(s.contenders, h.name())
		}
	}
}

// noteFenced records a loss that only the release or the commit has shown.
func (h *hold) noteFenced() loss {
	h.session.mutex.Lock()
	defer h.session.mutex.Unlock()
	if h.loss = h.session.loss; h.ended >= h.token {
		h.loss = h.endCause
	} else if h.loss.reason == "" {
		h.loss = unknownEnd
	}
	return h.loss
}

// stopLocked sets the signal, which is never taken back. The loss is empty for a release.
func (h *hold) stopLocked(why loss) {
	if !h.isStopped {
		h.isStopped, h.loss = true, why
		for _, entry := range h.entries {
			entry.signalLocked(why)
		}
		if cause := h.causeOf(why); cause != nil {
			h.reportEndLocked(cause)
		}
		notify(h.changed)
	}
}

func (h *hold) checkLocked() {
	if h.session.lastsLocked() {
		h.checkHoldLocked()
	}
}

// checkHoldLocked counts the longest hold from the grant in the log, however late the client has
// learned of the grant.
func (h *hold) checkHoldLocked() {
	if s := h.session; h.token != 0 && h.options.maxHold != forever {
		granted := s.renewed + time.Duration(h.grantTime-s.logTime)*time.Millisecond
		if now()-shorter(granted, h.taken) >= h.options.maxHold {
			h.stopLocked(overdue)
		}
	}
}

func (h *hold) noteGrantLocked(token, logTime int64, values any) {
	if token > h.granted && h.token == 0 {
		h.granted, h.grantTime, h.values = token, logTime, mapOf(values)
		notify(h.changed)
	} else if token == h.granted && h.token == 0 && h.values == nil {
		h.values = mapOf(values) // A snapshot, which has no values, has told of the grant first.
	}
}

// noteEndLocked records that no token up to this one holds the lock for the request.
func (h *hold) noteEndLocked(token int64, why loss) {
	if token > h.ended {
		h.ended, h.endCause = token, why
	}
	if h.token != 0 && h.token <= h.ended {
		h.stopLocked(h.endCause)
		h.retireLocked()
	}
}

func (h *hold) noteAbsenceLocked() {
	h.mustRepeat = true
	notify(h.changed)
}

// causeOf returns the error of a loss, and nil if the holder has given the lock back.
func (h *hold) causeOf(why loss) error {
	if why.reason == "" || why == brokenOff {
		return nil
	}
	return h.lost(why)
}

func (h *hold) name() string { return h.options.names[0] }

func (h *hold) lost(why loss) error {
	return fail(ErrLost, why.cause, "lock %q: %s", h.name(), why.reason)
}

package warlock

import (
	"context"
	"sync"
)

const (
	// serialWindow is how far the cluster lets a serial be ahead of the lowest one.
	serialWindow = 4096
	// callsMax limits the calls under way, so that their repeats cannot overload a slow cluster.
	callsMax = 128
)

// serials numbers the exactly-once calls of a session.
type serials struct {
	mutex     sync.Mutex
	next      int64
	lowest    int64          // The lowest serial that is still waited for, or next.
	finished  map[int64]bool // The serials above lowest that are not waited for.
	unknown   int64          // The highest serial that was given up with an unknown outcome.
	confirmed int64          // The cluster refuses all serials below this one.
	advanced  broadcast
}

// begin returns a new serial and the lowest one. If the window is full, it returns a channel that
// closes when the window moves.
func (s *serials) begin() (serial, lowest int64, full <-chan struct{}) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.next >= s.lowest+serialWindow {
		return 0, 0, s.advanced.next()
	}
	s.next++
	return s.next - 1, s.lowest, nil
}

func (s *serials) finish(serial int64, isUnknown bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if isUnknown && serial > s.unknown {
		s.unknown = serial
	}
	for s.finished[serial] = true; s.finished[s.lowest]; s.lowest++ {
		delete(s.finished, s.lowest)
		s.advanced.send()
	}
}

func (s *serials) lowestSerial() int64 {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.lowest
}

// unsettled returns the highest serial that was given up and can still take effect, or 0.
func (s *serials) unsettled() int64 {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.unknown < s.confirmed {
		return 0
	}
	return s.unknown
}

// pass returns the lowest serial once that is above the given one, and until then a channel.
func (s *serials) pass(serial int64) (lowest int64, advanced <-chan struct{}) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.lowest <= serial {
		return 0, s.advanced.next()
	}
	return s.lowest, nil
}

func (s *serials) confirm(lowest int64) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if lowest > s.confirmed {
		s.confirmed = lowest
	}
}

// areKnownFrom tells whether no call from this serial on was given up with an unknown outcome.
func (s *serials) areKnownFrom(serial int64) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.unknown < serial
}

// areSettled tells whether no call can take effect any more.
func (s *serials) areSettled() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.lowest == s.next && s.unknown < s.confirmed
}

// execute runs a command on the cluster exactly once. The reply may be an error.
func (s *Session) execute(ctx context.Context, inner command) (any, error) {
	outcome, err := s.call(ctx, func(serial, lowest string) command {
		return inner.inside("SESSION.CALL", s.id, serial, lowest, "0")
	})
	return element(outcome, 0), err
}

// call repeats a command with a serial until the cluster has decided it, and returns the array that
// tells the outcome. After any error but ErrUnknown, the command was not executed.
func (s *Session) call(
	ctx context.Context, build func(serial, lowest string) command,
) (any, error) {
	if err := s.settle(ctx); err != nil {
		return nil, err
	}
	// A call waits for its turn as long as others get answers.
	for !pause(ctx, s.cluster.timeout, s.turns) {
		if ctx.Err() != nil || now()-instant(s.answered.Load()) >= s.cluster.timeout {
			return nil, s.cluster.interruption(ctx)
		}
	}
	defer notify(s.turns)
	serial, lowest, full := s.serials.begin()
	for deadline := now() + s.cluster.timeout; full != nil; serial, lowest, full = s.serials.begin() {
		if !pause(ctx, deadline-now(), full) {
			return nil, s.cluster.interruption(ctx)
		}
	}
	// A later session waits only for the serials that were taken before this one ended.
	if err := s.Err(); err != nil {
		s.serials.finish(serial, false)
		return nil, err
	}
	response, err := s.cluster.send(ctx, build(decimal(serial), decimal(lowest)))
	if err == nil {
		s.answered.Store(int64(now()))
	}
	reply := response.reply()
	if s.isEndedBy(reply) {
		err = s.Err()
	} else if err == nil {
		err = errorOf(reply)
	}
	isUnknown := err != nil && (response.wasUnknown || hasCode(reply, "NOREPLY"))
	if s.serials.finish(serial, isUnknown); isUnknown {
		// The error must not match ErrUnavailable, which promises that nothing was executed.
		return nil, fail(ErrUnknown, ctx.Err(), "%s", detail(err))
	} else if err != nil {
		return nil, err
	}
	return reply, nil
}

// settledBelow returns a serial below which no call can take effect any more, or 0 if a call of an
// earlier session can.
func (s *Session) settledBelow() int64 {
	if s.predecessor != nil && !pause(s.ctx, 0, s.predecessor) {
		return 0
	}
	s.serials.mutex.Lock()
	defer s.serials.mutex.Unlock()
	return s.serials.confirmed
}

// settle makes sure that no call that was given up can take effect any more.
func (s *Session) settle(ctx context.Context) error {
	if s.predecessor != nil && !pause(ctx, s.cluster.timeout, s.predecessor) {
		return s.cluster.interruption(ctx)
	}
	serial := s.serials.unsettled()
	if serial == 0 {
		return nil
	}
	lowest, advanced := s.serials.pass(serial)
	for ; advanced != nil; lowest, advanced = s.serials.pass(serial) {
		if !pause(ctx, forever, advanced) { // The earlier calls have timeouts.
			return s.cluster.interruption(ctx)
		}
	}
	reply, err := s.cluster.query(ctx, "SESSION.RENEW", s.id, "LOWEST", decimal(lowest))
	if s.isEndedBy(reply) {
		return s.Err()
	} else if err == nil {
		s.serials.confirm(lowest)
	}
	return err
}

package warlock

import (
	"context"
	"errors"
	"sync"
	"time"
)

// laneLife is how long a lane takes new calls. The rest of its TTL is for their repeats.
const laneLife = 2 * time.Minute

// A lane is a session of the cluster, with its next serial.
type lane struct {
	session string
	serial  int64
	opened  time.Time
}

// lanes repeats calls until their outcome is known, and has each executed once.
//
// A call in progress has a lane to itself. A lane is used again only after a reply that proves that
// the serial was used. Otherwise it is closed before the next call, so a late attempt cannot
// overtake that call.
type lanes struct {
	cluster *cluster
	turns   turns

	mutex sync.Mutex
	idle  []lane
	spent map[string]bool
}

func newLanes(cluster *cluster) *lanes {
	return &lanes{cluster: cluster, turns: make(turns, callsMax), spent: map[string]bool{}}
}

// call returns the reply to one command, or to a transaction that ends with EXEC.
func (l *lanes) call(ctx context.Context, commands ...command) (any, error) {
	if err := l.turns.take(ctx); err != nil {
		return nil, err
	}
	defer l.turns.give()
	answer, err := l.send(ctx, commands)
	if !answer.wasUnknown && isError(answer.reply, finalUnknown+": the session is over") {
		// Somebody has closed the lane, and no attempt can have reached it before.
		l.spendIdle()
		answer, err = l.send(ctx, commands)
	}
	reply := answer.reply
	if err != nil && answer.wasUnknown {
		// It must not match ErrUnavailable, which promises that nothing was executed.
		return nil, fail(ErrUnknown, ctx.Err(), "%v", err)
	}
	// These leave the serial unused, so they say nothing about an earlier attempt.
	isRefused := isDenial(reply) ||
		isError(reply, "EXECABORT", "MISMATCH", "NOSCRIPT", "OOM", "SERIAL")
	if isError(reply, finalUnknown) || answer.wasUnknown && isRefused {
		return nil, fail(ErrUnknown, nil, "%v", reply)
	}
	return reply, err
}

// settle makes sure that no call that has failed can take effect any more.
func (l *lanes) settle(ctx context.Context) error {
	l.mutex.Lock()
	var sessions []string
	for session := range l.spent {
		sessions = append(sessions, session)
	}
	l.mutex.Unlock()
	for _, session := range sessions {
		reply, err := l.cluster.query(ctx, "SESSION.CLOSE", session)
		if err != nil && !isError(reply, "NOSESSION") {
			return err
		}
		l.mutex.Lock()
		delete(l.spent, session)
		l.mutex.Unlock()
	}
	return nil
}

func (l *lanes) close(ctx context.Context) {
	l.spendIdle()
	_ = l.settle(ctx) // What remains ends with its TTL.
}

func (l *lanes) send(ctx context.Context, commands []command) (answer, error) {
	// A lane that the user may not close must not stop all writes.
	if err := l.settle(ctx); err != nil && !errors.As(err, new(ServerError)) {
		return answer{}, err
	}
	lane, err := l.take(ctx)
	if err != nil {
		return answer{}, err
	}
	last := len(commands) - 1
	once := append(command{"SESSION.ONCE", lane.session, decimal(lane.serial)}, commands[last]...)
	answer, err := l.cluster.call(ctx, append(commands[:last:last], once)...)
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if err != nil || errorOf(answer.reply) != nil {
		l.spent[lane.session] = true
	} else {
		lane.serial++
		l.idle = append(l.idle, lane)
	}
	return answer, err
}

func (l *lanes) take(ctx context.Context) (lane, error) {
	l.mutex.Lock()
	for last := len(l.idle) - 1; last >= 0; last-- {
		found := l.idle[last]
		// An older one ends with its TTL.
		if l.idle = l.idle[:last]; elapsed(found.opened) < laneLife {
			l.mutex.Unlock()
			return found, nil
		}
	}
	l.mutex.Unlock()
	id, sent, err := l.cluster.openSession(ctx, laneLife+2*l.cluster.timeout, "once:"+l.cluster.name)
	return lane{id, 1, sent}, err
}

func (l *lanes) spendIdle() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, lane := range l.idle {
		l.spent[lane.session] = true
	}
	l.idle = nil
}

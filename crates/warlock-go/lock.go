package warlock

import (
	"context"
	"errors"
	"time"
)

// Lock is one grant of a lock, or one entry into a reentrant lock. The client renews the grant
// until it is released or lost.
type Lock struct {
	*hold
	ctx lockContext

	// The session's mutex guards the rest.
	cancel, cancelWork func(cause error)
	hasLeft            bool
}

func (h *hold) enterLocked() *Lock {
	l := &Lock{hold: h}
	signal, cancel := withCancelCause(context.Background())
	l.ctx, l.cancel = lockContext{signal, context.Background(), l}, cancel
	h.entries = append(h.entries, l)
	return l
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

// run leaves the lock unless work succeeds.
func (l *Lock) run(parent context.Context, work func(context.Context, *Lock) error) (err error) {
	ctx, cancel := withCancelCause(parent)
	l.session.mutex.Lock()
	if l.cancelWork, err = cancel, l.errLocked(); err != nil {
		cancel(err)
	}
	l.session.mutex.Unlock()
	hasReturned := false
	defer func() {
		if hasReturned && err == nil {
			return
		}
		why := l.leave(brokenOff, l.session.client.answerTimeout)
		if err != nil && why.reason != "" && why != brokenOff && !errors.Is(err, ErrLost) {
			err = l.lost(loss{why.reason + ": " + detail(err), err})
		}
	}()
	if err == nil {
		err = work(&lockContext{ctx, parent, l}, l)
	}
	hasReturned = true
	return err
}

// Token is the fencing token. A later grant has a greater one.
func (l *Lock) Token() int64 { return l.token }

// Owner is what operators and other clients see of this holder.
func (l *Lock) Owner() string { return l.owner }

// Context ends when the lock is lost, and before it is freed. Err then tells why. From Go 1.20 on,
// context.Cause also returns the error of a loss.
func (l *Lock) Context() context.Context { return &l.ctx }

// Err returns nil while the lock is held, and then an error that matches ErrLost and tells why. Err
// reads the clock, so it is right at once after a pause of the process.
func (l *Lock) Err() error {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if err := l.errLocked(); err != nil || !l.hasLeft {
		return err
	}
	return l.lost(released)
}

// Release frees the lock, and fails only if the lock has not lasted, with ErrLost. If no node
// answers within the client's timeout, the release goes on in the background. Further calls do
// nothing. A reentrant lock is freed with its last entry.
func (l *Lock) Release() error {
	if why := l.leave(loss{}, forever); why.reason != "" {
		return l.lost(why)
	}
	return nil
}

// Do has the cluster execute a data command or a script exactly once, and only while the token
// holds the lock. An argument is a string, a []byte or a number.
func (l *Lock) Do(ctx context.Context, name string, arguments ...any) (Reply, error) {
	command, err := commandOf(name, arguments)
	if err == nil {
		err = l.Err()
	}
	if err != nil {
		return Reply{}, err
	}
	return l.do(ctx, command)
}

// leave ends this entry, and with the last one the grant. The result is the loss of the lock.
func (l *Lock) leave(why loss, timeout time.Duration) loss {
	isLast, before := l.beginLeaving(why)
	if isLast {
		return l.release(why, timeout)
	}
	return before
}

func (l *Lock) beginLeaving(why loss) (isLast bool, before loss) {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if l.hasLeft {
		return false, l.loss
	}
	l.hasLeft = true
	if l.checkLocked(); len(l.entries) == 1 && !l.isReleased {
		l.stopLocked(why)
		return true, l.loss
	}
	l.signalLocked(why)
	for index, entry := range l.entries {
		if entry == l {
			l.entries = append(l.entries[:index], l.entries[index+1:]...)
			break
		}
	}
	if l.isReleased && l.loss.reason == "" {
		return false, released // The commit of a section has ended the grant.
	}
	return false, l.loss
}

// signalLocked ends the contexts of the entry. The loss is empty for a release.
func (l *Lock) signalLocked(why loss) {
	var cause error
	if why.reason != "" {
		cause = l.lost(why)
	}
	if l.cancel(cause); l.cancelWork != nil {
		l.cancelWork(cause)
	}
}

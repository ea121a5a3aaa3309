package warlock

import (
	"context"
	"errors"
	"time"
)

const (
	brokenOff = "its holder has failed"
	overdue   = "it was held for longer than MaxHold"
	revoked   = "it was force-released or has expired, or the user may not read its name"
)

// Lock is one grant of a lock. The client renews it until it is released or lost.
type Lock struct {
	session *Session
	terms   terms
	owner   string
	ctx     context.Context
	news    chan struct{} // Rings for the waiter.

	// The session's mutex guards the rest.
	token          int64 // The grant that the application has, or 0 while it waits.
	granted, ended int64 // The greatest tokens with such news.
	mustAsk        bool  // Whether the request may be missing from the queue.
	taken, stopped time.Time
	loss           string
	isReleased     bool
	cancels        []context.CancelFunc
}

func newLock(session *Session, terms terms, owner string) *Lock {
	ctx, cancel := context.WithCancel(context.Background())
	return &Lock{
		session: session, terms: terms, owner: owner, ctx: ctx,
		news: make(chan struct{}, 1), cancels: []context.CancelFunc{cancel},
	}
}

// WithLock runs work under a lock, and then releases it, also after a panic. The context of work
// ends with ctx, when the lock is lost, and before the lock is freed.
//
// It returns the error of work. If the lock has not lasted, the error matches ErrLost.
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
	if l.cancels = append(l.cancels, cancel); !l.stopped.IsZero() {
		cancel()
	}
	l.session.mutex.Unlock()
	hasReturned := false
	defer func() {
		if hasReturned && err == nil {
			return
		}
		loss := l.release(brokenOff, l.session.cluster.patience)
		if err != nil && loss != "" && loss != brokenOff && !errors.Is(err, ErrLost) {
			err = fail(ErrLost, err, "lock %q: %s: %v", l.terms.names[0], loss, err)
		}
	}()
	err = work(ctx, l)
	hasReturned = true
	return err
}

// Token is the fencing token. A later grant has a greater one.
func (l *Lock) Token() int64 { return l.token }

// Owner is what operators and other clients see of this holder.
func (l *Lock) Owner() string { return l.owner }

// Context ends when the lock is lost, and before it is freed. Err then tells why.
func (l *Lock) Context() context.Context { return l.ctx }

// Err returns nil while the lock is held, and then an error that matches ErrLost. It reads the
// clock, so it is right at once after a pause of the process.
func (l *Lock) Err() error {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if l.checkLocked(); l.stopped.IsZero() {
		return nil
	}
	if l.loss == "" {
		return l.lost("it was released")
	}
	return l.lost(l.loss)
}

// Release frees the lock. It fails only if the lock has not lasted, with ErrLost. If no node
// answers within the client's timeout, the release goes on in the background. Further calls do
// nothing.
func (l *Lock) Release() error {
	if loss := l.release("", forever); loss != "" {
		return l.lost(loss)
	}
	return nil
}

// Do has the cluster execute a data command or a script exactly once, and only while the token
// holds the lock. An argument is a string, a []byte or a number.
func (l *Lock) Do(ctx context.Context, name string, arguments ...any) (Reply, error) {
	words, err := commandOf(name, arguments)
	if err != nil {
		return Reply{}, err
	}
	return l.do(ctx, words)
}

func (l *Lock) do(ctx context.Context, words command) (Reply, error) {
	if err := l.Err(); err != nil {
		return Reply{}, err
	}
	var reply any
	var err error
	if lanes := l.session.client.lanes; !words.isRead() {
		reply, err = lanes.call(ctx, l.guard(words))
	} else if err = lanes.settle(ctx); err == nil {
		reply, err = l.session.cluster.query(ctx, l.guard(words)...)
	}
	// A command can also be refused for another token, which is its own affair.
	isFenced := isError(reply, "FENCED token "+decimal(l.token)+" ")
	if isFenced {
		l.stop(revoked)
	}
	if (isFenced || errors.Is(err, ErrUnavailable)) && l.Err() != nil {
		return Reply{}, l.Err()
	}
	if err == nil {
		err = errorOf(reply)
	}
	if err != nil {
		return Reply{}, err
	}
	return Reply{reply}, nil
}

func (l *Lock) guard(words command) command {
	return append(command{"LOCK.GUARD", l.terms.names[0], decimal(l.token)}, words...)
}

// release returns the loss, if there was one. The reason is for a lock that is still held.
func (l *Lock) release(reason string, timeout time.Duration) string {
	isFirst, loss := l.beginRelease(reason)
	if !isFirst {
		return loss
	}
	ctx, cancel := context.WithTimeout(l.session.ctx, timeout)
	defer cancel()
	if !l.giveUp(ctx, true) && (loss == "" || loss == brokenOff) {
		return l.noteRevocation()
	}
	return loss
}

// beginRelease tells work that still runs, before the lock is freed.
func (l *Lock) beginRelease(reason string) (isFirst bool, loss string) {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	l.checkLocked()
	l.stopLocked(reason)
	isFirst, l.isReleased = !l.isReleased, true
	return isFirst, l.loss
}

// noteRevocation records a loss that only the release has shown.
func (l *Lock) noteRevocation() string {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	l.loss = revoked
	return revoked
}

// giveUp ends the request, or leaves that to the session. It returns false if the cluster says that
// the grant had ended before.
func (l *Lock) giveUp(ctx context.Context, mayBeKnown bool) bool {
	s, hasLasted, err := l.session, true, error(nil)
	if mayBeKnown && s.Err() == nil {
		hasLasted, err = s.giveUp(ctx, l.claim())
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.retireLocked(l, err != nil)
	return hasLasted
}

func (l *Lock) stop(loss string) {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	l.stopLocked(loss)
}

// stopLocked sets the signal, which is never taken back. The loss is empty for a release.
func (l *Lock) stopLocked(loss string) {
	if l.stopped.IsZero() {
		l.stopped, l.loss = time.Now(), loss
		for _, cancel := range l.cancels {
			cancel()
		}
		ring(l.news)
	}
}

func (l *Lock) checkLocked() {
	if l.session.lastsLocked() && l.token != 0 && elapsed(l.taken) >= l.terms.maxHold {
		l.stopLocked(overdue)
	}
}

// noteEndLocked records that a grant has ended, or with the token 0 the wait.
func (l *Lock) noteEndLocked(token int64) {
	if token > l.ended {
		l.ended = token
	}
	if l.token != 0 && l.token <= l.ended {
		l.stopLocked(revoked)
	}
	l.mustAsk = true
	ring(l.news)
}

// grantLocked returns the token that holds for all that is known, or 0.
func (l *Lock) grantLocked() int64 {
	token := l.token
	if token == 0 {
		token = l.granted
	}
	if token <= l.ended {
		return 0
	}
	return token
}

func (l *Lock) claim() claim { return claim{l.terms.names[0], l.owner, l.token} }

func (l *Lock) lost(reason string) error {
	return fail(ErrLost, nil, "lock %q: %s", l.terms.names[0], reason)
}

package warlock

import (
	"context"
	"errors"
	"time"
)

// Lock waits in the queue of a lock, also through outages. The context limits only this wait, and
// the caller must release the lock.
//
// If the wait ends without the lock, the error is a *BusyError, or ErrUnavailable if no node
// answers. A cancelled context returns its own error. Leaving the queue may take a second more.
// If the context ends with a hold of the same lock, the error is ErrNested; see Reentrant.
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.acquire(ctx, c.lockOptions(name, options))
}

func (c *Client) acquire(ctx context.Context, options lockOptions) (*Lock, error) {
	if err := options.check(); err != nil {
		return nil, err
	}
	if entry, err := c.nest(ctx, options); entry != nil || err != nil {
		return entry, err
	}
	a := acquisition{client: c, began: time.Now(), asked: now(), options: options}
	if err := a.run(ctx); err != nil {
		return nil, a.fail(ctx, err)
	}
	return a.entry, nil
}

// TryLock is Lock with Wait(0).
func (c *Client) TryLock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.Lock(ctx, name, append(options[:len(options):len(options)], Wait(0))...)
}

// An acquisition is one call of Lock.
type acquisition struct {
	client   *Client
	options  lockOptions
	began    time.Time
	asked    instant
	lock     *hold
	entry    *Lock
	mayExist bool // Whether the cluster may have the request.
}

// run returns nil once the application has the grant, ErrBusy if the wait has ended, and errDone
// if its job is to be skipped.
func (a *acquisition) run(ctx context.Context) error {
	if a.options.wait != forever {
		limit := longer(a.options.wait, a.client.answerTimeout)
		limited, cancel := context.WithDeadline(ctx, a.began.Add(limit))
		defer cancel()
		ctx = limited
	}
	for wasQueued := false; ; {
		err := a.request(ctx)
		if err == nil && a.await(ctx) {
			return nil
		}
		isOver := ctx.Err() != nil || a.remaining(ctx) <= 0
		isAnswered := err == nil && a.lock.session.Err() == nil
		switch wasQueued = wasQueued || isAnswered; {
		case a.lock.isSkipped():
			return errDone
		case a.client.isClosed():
			return ErrClosed
		case errors.Is(ctx.Err(), context.Canceled):
			return ctx.Err()
		case err != nil && !errors.Is(err, ErrUnavailable):
			return err
		case isOver && isAnswered, ctx.Err() != nil && wasQueued && a.mayExist:
			return ErrBusy
		case ctx.Err() != nil:
			return a.client.cluster.interruption(ctx)
		}
	}
}

// remaining returns the time that is left of the wait, or forever.
func (a *acquisition) remaining(ctx context.Context) time.Duration {
	remaining := a.options.wait
	if remaining != forever {
		remaining -= time.Since(a.began)
	}
	if end, ok := ctx.Deadline(); ok {
		remaining = shorter(remaining, limitOf(time.Until(end)))
	}
	return remaining
}

// request sends the request, or repeats it. The owner keeps its token or its position.
func (a *acquisition) request(ctx context.Context) error {
	if err := a.register(ctx); err != nil {
		return err
	}
	lock, s := a.lock, a.lock.session
	// The longest hold is counted in log time, which the first renewal tells.
	if a.options.maxHold != forever && !s.awaitRenewal(ctx, 0, s.cluster.timeout) {
		return s.cluster.interruption(ctx)
	}
	s.mutex.Lock()
	lock.mustRepeat, lock.route = false, nil
	// A node delays a request that only queues, and the holder's reads must not wait behind that. A
	// short wait has a shorter timeout for a node than the stream has.
	if s.contenders[lock.name()] > 1 && a.remaining(ctx) > 2*s.cluster.silence {
		lock.route = s.stream
	}
	s.mutex.Unlock()
	build := func() []command { return []command{a.command(ctx)} }
	response, err := s.cluster.repeat(ctx, lock.route, build)
	reply := response.reply()
	isDone := text(reply) == "DONE"
	a.mayExist = a.mayExist || response.wasUnknown || reply != nil && errorOf(reply) == nil && !isDone
	hasEnded := s.isEndedBy(reply)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if response.wasUnknown {
		s.noteDoubtLocked(lock)
	}
	if err != nil || hasEnded {
		return err
	} else if isDone {
		lock.isDone = true
	} else if list(reply) != nil {
		lock.noteGrantLocked(integer(element(reply, 0)), integer(element(reply, 1)), element(reply, 2))
	} else {
		lock.noteGrantLocked(integer(reply), 0, nil)
	}
	return errorOf(reply)
}

// register enters the request into a session before it is sent, because a push may overtake the
// reply. A waiter whose session is lost has nothing to stop, so it queues again in a new one.
func (a *acquisition) register(ctx context.Context) error {
	if a.lock != nil {
		if old := a.lock.session; old.Err() == nil {
			return nil
		} else if errors.As(old.loss.cause, new(ServerError)) {
			return old.loss.cause // A new session would be refused in the same way.
		}
		a.lock, a.mayExist = nil, false
	}
	s, err := a.client.session(ctx, false)
	if err != nil {
		return err
	}
	settled := s.settledBelow()
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.owners++
	a.lock = &hold{
		session: s, options: a.options, owner: a.options.label + "#" + s.id + "." + decimal(s.owners),
		began: a.asked, changed: make(chan struct{}, 1), settled: settled,
	}
	a.entry = a.lock.enterLocked()
	s.requests[a.lock.owner] = a.lock
	s.contenders[a.lock.name()]++
	s.resumeTicksLocked()
	return nil
}

func (a *acquisition) command(ctx context.Context) command {
	o := a.options
	result := append(make(command, 0, 12), "LOCK.ACQUIRE", o.names[0], a.lock.owner)
	result = append(result, "SESSION", a.lock.session.id)
	if o.isShared {
		result = append(result, "SHARED")
	} else if o.permits != nil {
		result = append(result, "PERMITS", decimal(int64(*o.permits)))
	}
	if remaining := a.remaining(ctx); remaining == forever {
		result = append(result, "QUEUE", "0")
	} else if o.wait > 0 {
		result = append(result, "QUEUE", milliseconds(remaining))
	}
	if o.maxHold != forever {
		result = append(result, "HOLD", milliseconds(o.maxHold))
	}
	if o.period != 0 {
		result = append(result, "ONCE", milliseconds(o.period))
	}
	if len(o.reads) > 0 && a.lock.session.serials.areKnownFrom(a.lock.settled) {
		for _, key := range o.reads {
			result = append(result, "READ", key)
		}
	}
	if len(o.names) > 1 {
		result = append(append(result, "ALSO"), o.names[1:]...)
	}
	return result
}

// await returns true once the application has the grant. The result is false if the wait is over,
// the job is done, or the request must be repeated.
func (a *acquisition) await(ctx context.Context) bool {
	for lock, s := a.lock, a.lock.session; ; {
		s.mutex.Lock()
		isWanted, mustRepeat := s.lastsLocked() && !lock.isDone, lock.mustRepeat
		// A grant that is overdue already is reported as lost, and not requested again.
		isOverdue := lock.granted != 0 && lock.granted <= lock.ended && lock.endCause == overdue
		isGranted := isWanted && (lock.granted > lock.ended || isOverdue)
		if isGranted {
			lock.token, lock.taken = lock.granted, now()
			lock.wasExamined = false
			lock.reportGrantLocked()
			lock.checkHoldLocked()
		}
		if isGranted && isOverdue {
			lock.noteEndLocked(lock.token, overdue)
		}
		s.mutex.Unlock()
		if isGranted || !isWanted || mustRepeat {
			return isGranted
		}
		if remaining := a.remaining(ctx); remaining <= 0 || !pause(ctx, remaining, lock.changed) {
			return false
		}
	}
}

// fail takes the request back, and returns the error for the application. The wait has ended as
// busy only if the cluster confirms that.
func (a *acquisition) fail(ctx context.Context, err error) error {
	c := a.client
	cleanup, cancel := context.WithTimeout(c.cluster.ctx, c.answerTimeout)
	defer cancel()
	isWithdrawn := !a.mayExist
	if a.mayExist {
		withdrawn := make(chan struct{})
		go a.lock.withdraw(withdrawn)
		isWithdrawn = !errors.Is(err, ErrUnavailable) && pause(cleanup, forever, withdrawn)
	} else if a.lock != nil {
		a.lock.retire()
	}
	switch {
	case err == ErrBusy && a.lock.isSkipped():
		return errDone
	case err == ErrBusy && isWithdrawn:
		return c.describeBusy(cleanup, a.options.names, contextError(ctx))
	case c.isClosed():
		return ErrClosed
	case err == ErrBusy, errors.Is(err, ErrUnavailable):
		// The limit of Wait is no error of the caller's context.
		return fail(ErrUnavailable, contextError(ctx), "%s", c.cluster.dialer.describe())
	}
	return err
}

// withdraw cancels the request until it has an answer, and releases any grant. The channel closes
// once the cluster has answered.
func (h *hold) withdraw(done chan<- struct{}) {
	s := h.session
	s.mutex.Lock()
	h.isAbandoned = true
	s.mutex.Unlock()
	reply, err := s.insist(s.ctx, h.route, command{"LOCK.CANCEL", h.name(), h.owner})
	if token := integer(reply); token != 0 {
		s.giveBack(command{"LOCK.RELEASE", h.name(), decimal(token), "SESSION", s.id})
	} else if err == nil && h.options.period != 0 && !h.isSkipped() {
		// Only the stream tells whether the request has left the queue because its job is done.
		s.awaitRenewal(s.ctx, s.requestRenewal(), s.client.answerTimeout/2)
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	// When the cluster takes a right away, it ends the waits but not the grants.
	s.hasOrphan = s.hasOrphan || err != nil && (h.isDoubtful || h.granted > h.ended)
	if h.retireLocked(); err == nil || errorOf(reply) != nil {
		close(done)
	}
}

func (c *Client) describeBusy(ctx context.Context, names []string, cause error) error {
	for _, name := range names {
		if holder, _ := c.holderOf(ctx, name); holder != nil {
			age := time.Duration(integer(field(holder, "age"))) * time.Millisecond
			return &BusyError{name, text(field(holder, "owner")), age, cause}
		}
	}
	return &BusyError{Name: names[0], cause: cause}
}

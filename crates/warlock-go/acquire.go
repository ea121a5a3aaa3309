package warlock

import (
	"context"
	"errors"
	"math"
	"time"
)

const (
	namesMax     = 32
	nameBytesMax = 1024
	forever      = time.Duration(math.MaxInt64)
)

// terms is what is asked for.
type terms struct {
	names         []string
	label         string
	isShared      bool
	permits       *int
	wait, maxHold time.Duration
}

// LockOption is a setting of one acquisition.
type LockOption func(*terms)

// Shared takes a read lock, which excludes only other kinds of holders.
func Shared() LockOption { return func(t *terms) { t.isShared = true } }

// Permits takes one of so many permits of a semaphore.
func Permits(count int) LockOption { return func(t *terms) { t.permits = &count } }

// Also takes further names under the same token: all of them, or none.
func Also(names ...string) LockOption {
	return func(t *terms) {
		for _, name := range names {
			if indexOf(t.names, name) < 0 {
				t.names = append(t.names, name)
			}
		}
	}
}

// Wait limits the wait for the lock, but not the work under it. With 0, there is one try.
func Wait(limit time.Duration) LockOption { return func(t *terms) { t.wait = limit } }

// MaxHold makes the lock count as lost after so long. A tenth of the TTL later, it is freed.
func MaxHold(limit time.Duration) LockOption { return func(t *terms) { t.maxHold = limit } }

func (t terms) check() error {
	switch {
	case len(t.names) > namesMax:
		return invalid("a lock has at most %d names, not %d", namesMax, len(t.names))
	case t.permits != nil && t.isShared:
		return invalid("a lock is either shared or has permits: give only one of them")
	case t.permits != nil && (*t.permits < 1 || *t.permits > math.MaxInt32):
		return invalid("the permits must be from 1 to %d, not %d", math.MaxInt32, *t.permits)
	case t.maxHold <= 0:
		return invalid("the longest hold must be above 0, not %v", t.maxHold)
	}
	for _, name := range t.names {
		if name == "" || len(name) > nameBytesMax {
			return invalid("the name of a lock has 1 to %d bytes, not %d", nameBytesMax, len(name))
		}
	}
	return checkLabel("a candidate", t.label)
}

// Lock waits in the queue of a lock, also through outages. The context limits only this wait, and
// the caller must release the lock. If the wait ends without it, the error is a *BusyError.
// Leaving the queue and asking for the holder may take up to two seconds beyond the context.
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	terms := terms{names: []string{name}, label: c.cluster.name, wait: forever, maxHold: forever}
	for _, option := range options {
		option(&terms)
	}
	if err := terms.check(); err != nil {
		return nil, err
	}
	it := contender{client: c, terms: terms, began: time.Now()}
	err := it.acquire(ctx)
	if err == nil {
		return it.lock, nil
	}
	// The caller's context may have ended.
	cleanup, cancel := context.WithTimeout(context.Background(), c.cluster.patience)
	defer cancel()
	if it.lock != nil {
		it.lock.stop("")
		it.lock.giveUp(cleanup, it.mayBeKnown)
	}
	if errors.Is(err, ErrBusy) {
		return nil, c.describeBusy(cleanup, terms.names, ctx.Err())
	}
	return nil, err
}

// TryLock is Lock with Wait(0).
func (c *Client) TryLock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.Lock(ctx, name, append(options[:len(options):len(options)], Wait(0))...)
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

// holderOf returns the oldest holder of a lock, or nil.
func (c *Client) holderOf(ctx context.Context, name string) (any, error) {
	info, err := c.cluster.query(ctx, "LOCK.QUEUE", name, "LIMIT", "0", "1")
	if holders := list(field(info, "holders")); len(holders) > 0 {
		return holders[0], nil
	}
	return nil, err
}

// A contender is one acquisition, until it has the lock.
type contender struct {
	client     *Client
	terms      terms
	began      time.Time
	lock       *Lock
	wasBusy    bool // Whether the cluster has said that the lock is taken.
	mayBeKnown bool // Whether the cluster may have the request.
}

func (c *contender) acquire(ctx context.Context) error {
	for {
		err := c.ask(ctx)
		if err == nil && c.await(ctx) {
			return nil
		}
		isOver := ctx.Err() != nil || c.left() <= 0
		switch {
		case c.client.isClosed():
			return ErrClosed
		case err != nil && !errors.Is(err, ErrUnavailable):
			return err
		case isOver && c.wasBusy && (err == nil || ctx.Err() != nil):
			return ErrBusy
		case isOver && err != nil:
			return err
		}
	}
}

func (c *contender) left() time.Duration {
	if c.terms.wait <= 0 {
		return 0
	}
	return c.terms.wait - time.Since(c.began)
}

func (c *contender) ask(ctx context.Context) error {
	// A waiter whose session is lost has nothing to stop, so it joins the queue again.
	if c.lock == nil || c.lock.session.Err() != nil {
		session, err := c.client.session(ctx, false)
		if err != nil {
			return err
		}
		c.lock = session.enter(c.terms)
	}
	s := c.lock.session
	s.mutex.Lock()
	c.lock.mustAsk, c.mayBeKnown = false, true
	listens := !s.isDeaf
	s.mutex.Unlock()
	answer, err := s.cluster.call(ctx, c.request(listens))
	if listens && isError(answer.reply, "NOPERM") {
		answer, err = s.cluster.call(ctx, c.request(false))
		if err == nil && errorOf(answer.reply) == nil {
			s.noteDeafness()
		}
	}
	if err != nil || s.isEndedBy(answer.reply) {
		return err
	}
	token := integer(answer.reply)
	c.wasBusy, c.mayBeKnown = token == 0, answer.reply != nil || answer.wasUnknown
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.noteClaimLocked(c.lock.owner, token)
	return errorOf(answer.reply)
}

func (c *contender) request(listens bool) command {
	terms, session := c.terms, c.lock.session
	words := command{"LOCK.ACQUIRE", terms.names[0], c.lock.owner, "SESSION", session.id}
	if terms.isShared {
		words = append(words, "SHARED")
	}
	if terms.permits != nil {
		words = append(words, "PERMITS", decimal(int64(*terms.permits)))
	}
	if terms.wait > 0 {
		words = append(words, "QUEUE", "0")
	}
	if listens {
		words = append(words, "NOTIFY", session.channel)
	}
	if len(terms.names) > 1 {
		words = append(append(words, "ALSO"), terms.names[1:]...)
	}
	return words
}

// await waits for news, and returns whether the lock is held.
func (c *contender) await(ctx context.Context) bool {
	for lock, s := c.lock, c.lock.session; ; {
		s.mutex.Lock()
		lasts, mustAsk := s.lastsLocked(), lock.mustAsk
		if lasts {
			lock.token, lock.taken = lock.grantLocked(), time.Now()
		}
		s.mutex.Unlock()
		if lock.token != 0 {
			return true
		}
		if !lasts || mustAsk || c.left() <= 0 || !pause(ctx, c.left(), lock.news) {
			return false
		}
	}
}

package warlock

import (
	"context"
	"log"
)

// A lockContext ends before its lock is freed, and tells later requests of that lock.
type lockContext struct {
	context.Context
	parent context.Context
	lock   *Lock
}

type lockKey struct{}

func (c *lockContext) Value(key any) any {
	if key == (lockKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// Reentrant enters a lock again at once if the context comes from a hold of it: from the work of
// WithLock or WithSection, or from Lock.Context. The names and the mode must be the same. The
// entries share one grant, so goroutines that share the context do not exclude each other.
func Reentrant() LockOption { return func(o *lockOptions) { o.isReentrant = true } }

// nest compares a request with the holds that its context comes from. It returns a new entry into
// one of them, or an error, or neither if the request is for the cluster.
//
// A request whose context ends with a hold can never get that lock, in whichever goroutine it
// waits. A context with another Done channel may be detached, and outlast the hold.
func (c *Client) nest(ctx context.Context, o lockOptions) (*Lock, error) {
	var obstacle *Lock
	for inner, endsWithHold := ctx, true; ; {
		outer, _ := inner.Value(lockKey{}).(*lockContext)
		if outer == nil {
			break
		}
		endsWithHold = endsWithHold && inner.Done() == outer.Done()
		lock := outer.lock
		if inner = outer.parent; lock.session.client != c {
			continue
		} else if o.isReentrant && o.isSameLock(lock.options) {
			if entry, err := lock.reenter(ctx, o); entry != nil || err != nil {
				return entry, err
			}
		} else if endsWithHold && o.excludes(lock.options) && lock.Err() == nil {
			obstacle = lock
		}
	}
	if obstacle == nil || o.wait == 0 || ctx.Err() != nil {
		return nil, nil
	}
	var busy error // A wait with a limit would have ended as busy.
	if _, hasDeadline := ctx.Deadline(); hasDeadline || o.wait != forever {
		busy = &BusyError{o.commonName(obstacle.options), obstacle.owner, now() - obstacle.taken, nil}
	}
	advice := "release it first, or pass Reentrant() to Lock or WithLock with the same names and mode"
	return nil, fail(ErrNested, busy, "lock %q: %s", o.commonName(obstacle.options), advice)
}

// reenter returns neither an entry nor an error if this entry is released.
func (l *Lock) reenter(ctx context.Context, o lockOptions) (*Lock, error) {
	l.session.mutex.Lock()
	defer l.session.mutex.Unlock()
	if l.hasLeft || l.isReleased {
		return nil, nil
	} else if err := l.errLocked(); err != nil {
		return nil, err
	} else if o.maxHold < l.options.maxHold {
		return nil, invalid("give MaxHold to the outermost entry into lock %q", l.name())
	} else if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return l.enterLocked(), nil
}

// warnOfOwnLocksLocked reports a long wait for a lock that the client has held since before the
// request, once for each hold. Only the program knows whether the same goroutine has both.
func (s *Session) warnOfOwnLocksLocked() {
	var holders map[string][]*hold
	moment := now()
	for _, waiter := range s.requests {
		if waiter.granted != 0 || waiter.wasExamined || moment-waiter.began < s.client.ownWaitMax {
			continue
		}
		if waiter.wasExamined = true; holders == nil {
			holders = s.holdersLocked()
		}
		for _, name := range waiter.options.names {
			own, permits := holders[name], waiter.options.permits
			if len(own) == 0 || permits != nil && own[0].options.permits != nil && len(own) < *permits {
				continue
			}
			if holder := own[0]; holder.taken <= waiter.began && !holder.wasExamined {
				holder.wasExamined = true
				go log.Printf("warlock: this client waits for its own lock %q. If the holder is the "+
					"caller, release it first, or pass Reentrant() and the context of the hold", name)
			}
		}
	}
}

func (s *Session) holdersLocked() map[string][]*hold {
	holders := map[string][]*hold{}
	for _, it := range s.requests {
		if it.token != 0 && !it.isStopped {
			for _, name := range it.options.names {
				holders[name] = append(holders[name], it)
			}
		}
	}
	return holders
}

// commonName returns a name of both locks, or the empty string.
func (o lockOptions) commonName(other lockOptions) string {
	for _, name := range o.names {
		if contains(other.names, name) {
			return name
		}
	}
	return ""
}

// excludes tells whether the two locks can never be held together.
func (o lockOptions) excludes(other lockOptions) bool {
	areSemaphores := o.permits != nil && other.permits != nil && (*o.permits > 1 || *other.permits > 1)
	return !areSemaphores && !(o.isShared && other.isShared) && o.commonName(other) != ""
}

func (o lockOptions) isSameLock(other lockOptions) bool {
	for _, name := range o.names {
		if !contains(other.names, name) {
			return false
		}
	}
	hasSamePermits := o.permits == other.permits ||
		o.permits != nil && other.permits != nil && *o.permits == *other.permits
	return len(o.names) == len(other.names) && hasSamePermits && o.isShared == other.isShared &&
		o.label == other.label
}

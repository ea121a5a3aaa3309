package warlock

import (
	"context"
	"math"
	"math/rand"
	"time"
)

const (
	forever = time.Duration(math.MaxInt64)
	// tick is the longest time between two readings of the clock. Timers stop during sleep.
	tick = 100 * time.Millisecond
)

func longer(a, b time.Duration) time.Duration {
	if a > b {
		return a
	}
	return b
}

func shorter(a, b time.Duration) time.Duration { return -longer(-a, -b) }

// jitter returns a random time from half of the span to all of it.
func jitter(span time.Duration) time.Duration {
	return span - time.Duration(rand.Int63n(int64(span/2)+1))
}

// milliseconds rounds up, and returns at least 1.
func milliseconds(span time.Duration) string {
	return decimal((longer(span, 1) - 1).Milliseconds() + 1)
}

// pause waits until the span has passed, the context has ended or the channel delivers. The result
// tells whether the channel has delivered.
func pause(ctx context.Context, span time.Duration, wake <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	default:
	}
	var expired <-chan time.Time
	if span != forever {
		timer := time.NewTimer(span)
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-wake:
		return true
	case <-ctx.Done():
	case <-expired:
	}
	return false
}

// contextError is ctx.Err, but does not wait for the timer of a deadline that has passed.
func contextError(ctx context.Context) error {
	if end, ok := ctx.Deadline(); ok && ctx.Err() == nil && time.Until(end) <= 0 {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// notify wakes one reader of a buffered channel, now or at its next wait.
func notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// A broadcast wakes all goroutines that wait for a change. The owner's mutex guards it.
type broadcast struct{ channel chan struct{} }

func (b *broadcast) next() <-chan struct{} {
	if b.channel == nil {
		b.channel = make(chan struct{})
	}
	return b.channel
}

func (b *broadcast) send() {
	if b.channel != nil {
		close(b.channel)
		b.channel = nil
	}
}

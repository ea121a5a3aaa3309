package warlock

import (
	"context"
	"time"
)

// elapsed also counts the time in which the machine has slept, which only the date shows.
func elapsed(since time.Time) time.Duration {
	now := time.Now()
	return longer(now.Sub(since), now.Round(0).Sub(since.Round(0)))
}

func longer(a, b time.Duration) time.Duration {
	if a > b {
		return a
	}
	return b
}

func shorter(a, b time.Duration) time.Duration { return -longer(-a, -b) }

// pause waits for so long, or until it is woken. It returns whether the context still lasts.
func pause(ctx context.Context, span time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(span)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-wake:
	}
	return ctx.Err() == nil
}

// ring wakes the reader of a channel with room for one value, now or at its next wait.
func ring(bell chan<- struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

// turns admits as many goroutines at once as it has room for.
type turns chan struct{}

func (t turns) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fail(ErrUnavailable, ctx.Err(), "%v", ctx.Err())
	}
}

func (t turns) give() { <-t }

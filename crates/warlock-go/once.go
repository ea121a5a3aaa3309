package warlock

import (
	"context"
	"errors"
	"time"
)

const periodMax = 3650 * 24 * time.Hour

// errDone ends the acquisition of a job that has succeeded elsewhere.
var errDone = errors.New("warlock: the job is done")

// Once runs work as a section, unless a run that has succeeded was granted the lock less than the
// period ago. The result is true if this call has done the work and committed it.
//
// A caller waits for a run that is under way, and skips if that succeeds. If it fails or its
// process dies, one of the waiters runs. Choose a period that is shorter than the interval of the
// schedule. The lock must be exclusive, and have one name. The errors are those of WithSection.
func (c *Client) Once(
	ctx context.Context, name string, period time.Duration,
	work func(context.Context, *Section) error, options ...LockOption,
) (bool, error) {
	o := c.lockOptions(name, options)
	if period < time.Millisecond || period > periodMax {
		return false, invalid("the period must be from 1ms to ten years, not %v", period)
	} else if o.isShared || o.permits != nil || len(o.names) > 1 {
		return false, invalid("a job has one exclusive lock: leave out Shared, Permits and Also")
	}
	o.period = period
	lock, err := c.acquireForSection(ctx, o)
	if err == errDone {
		return false, nil
	} else if err == nil {
		err = lock.runSection(ctx, work)
	}
	return err == nil, err
}

// isSkipped tells whether the cluster has said that the job of the request is done.
func (h *hold) isSkipped() bool {
	if h == nil || h.options.period == 0 {
		return false
	}
	h.session.mutex.Lock()
	defer h.session.mutex.Unlock()
	return h.isDone
}

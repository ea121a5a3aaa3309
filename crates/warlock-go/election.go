package warlock

import (
	"context"
	"errors"
	"strings"
	"time"
)

const observeInterval = 250 * time.Millisecond

// Leader is the holder of an election's lock. The zero value stands for nobody.
type Leader struct {
	// Candidate is the name that the leader has campaigned under.
	Candidate string
	// Token is the fencing token of its lock.
	Token int64
}

// Candidate makes an acquisition a campaign in the election of the lock's name. Observers see this
// text, such as an address, while the lock is held.
func Candidate(name string) LockOption { return func(o *lockOptions) { o.label = name } }

// Leader returns who leads an election now.
func (c *Client) Leader(ctx context.Context, election string) (Leader, error) {
	holder, err := c.holderOf(ctx, election)
	owner := text(field(holder, "owner"))
	if end := strings.LastIndexByte(owner, '#'); end >= 0 {
		owner = owner[:end]
	}
	return Leader{owner, integer(field(holder, "token"))}, err
}

// Observe calls report with the leader of an election, and again after each change that it sees.
// Observe polls four times a second, and outlasts outages. The result is the first other error: of
// report, of the context, or of the cluster.
func (c *Client) Observe(ctx context.Context, election string, report func(Leader) error) error {
	for last := (Leader{Token: -1}); ctx.Err() == nil; pause(ctx, observeInterval, nil) {
		leader, err := c.Leader(ctx, election)
		if errors.Is(err, ErrUnavailable) {
			continue
		} else if err == nil && leader != last {
			last, err = leader, report(leader)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// holderOf returns the oldest holder of a lock, or nil.
func (c *Client) holderOf(ctx context.Context, name string) (any, error) {
	info, err := c.cluster.query(ctx, "LOCK.QUEUE", name, "LIMIT", "0", "1")
	return element(field(info, "holders"), 0), err
}

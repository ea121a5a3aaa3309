package warlock

import (
	"context"
	"strings"
	"time"
)

const observeEvery = 250 * time.Millisecond

// Leader is the holder of an election's lock. The zero value stands for nobody.
type Leader struct {
	// Candidate is the name that the leader has campaigned under.
	Candidate string
	// Token is the fencing token of its lock.
	Token int64
}

// Candidate makes an acquisition a campaign in the election of the lock's name. Observers see this
// text, such as an address, while the lock is held.
func Candidate(name string) LockOption { return func(t *terms) { t.label = name } }

// Leader returns who leads an election now.
func (c *Client) Leader(ctx context.Context, election string) (Leader, error) {
	holder, err := c.holderOf(ctx, election)
	owner := text(field(holder, "owner"))
	if end := strings.LastIndexByte(owner, '#'); end >= 0 {
		owner = owner[:end]
	}
	return Leader{owner, integer(field(holder, "token"))}, err
}

// Observe calls tell with the leader of an election, and again after each change that it sees. It
// asks four times a second, and returns the first error: that of tell, of the context, or of a
// question.
func (c *Client) Observe(ctx context.Context, election string, tell func(Leader) error) error {
	for told := (Leader{Token: -1}); ctx.Err() == nil; pause(ctx, observeEvery, nil) {
		leader, err := c.Leader(ctx, election)
		if err == nil && leader != told {
			told, err = leader, tell(leader)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

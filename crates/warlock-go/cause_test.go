//go:build go1.20

package warlock

import (
	"context"
	"strings"
	"testing"
)

func TestAContextHasTheCauseOfALoss(t *testing.T) {
	client, name := start(t)
	expect(t, client.WithLock(background, name, func(ctx context.Context, lock *Lock) error {
		query(client, "LOCK.FORCE", name, "a test")
		for _, it := range []context.Context{ctx, lock.Context()} {
			<-it.Done()
			expect(t, context.Cause(it), ErrLost)
			equal(t, strings.Contains(context.Cause(it).Error(), "a test"), true)
		}
		return nil
	}), ErrLost)
	lock, session := must(client.Lock(background, name)), must(client.Session(background))
	expect(t, lock.Release(), nil)
	equal(t, context.Cause(lock.Context()), context.Canceled)
	client.Close()
	expect(t, context.Cause(session.Context()), ErrLost)
}
